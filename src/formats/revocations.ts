/**
 * Defines the list of revoked client certificates, and the entries that change it. The list is part
 * of the replicated state. The nodes only store it, and the TLS ports enforce it.
 */

import {
  bool,
  integer,
  list,
  nullable,
  rawText,
  struct,
  transform,
  uint,
  type ValueOf,
  variants,
} from "../base/schema.ts";
import type { WallMs } from "../base/types.ts";
import type { RecordHeader } from "./record.ts";

/** The capacity of the list. Every segment header has a copy of it, of up to 153 kB. */
export const MAX_REVOCATIONS = 1_000;
/** The number of hexadecimal digits in the longest serial number (RFC 5280 §4.1.2.2). */
export const MAX_SERIAL_DIGITS = 40;
/** The length of the longest common name (RFC 5280, appendix A). */
export const MAX_NAME_CHARACTERS = 64;
/**
 * The time after its expiry from which a certificate may make room in a full list. A server whose
 * clock is behind by less than this rejects the certificate as expired.
 */
export const EXPIRY_MARGIN_MS = 30 * 86_400_000;

const HEX = /^[\dA-F]+$/;

function matching(pattern: RegExp, maxCharacters: number) {
  const read = (text: string) => (pattern.test(text) ? text : undefined);
  return transform(rawText(maxCharacters), read, (text) => text);
}

const certificateFields = {
  /** The serial number in uppercase hexadecimal digits, two for each of its significant bytes. */
  serial: matching(HEX, MAX_SERIAL_DIGITS),
  /** A hash of the issuer's name, or null to revoke this serial number of every CA. */
  issuer: nullable(matching(HEX, 16)),
  /** The common name in printable ASCII, or null if it is unknown. */
  name: nullable(matching(/^[ -~]+$/, MAX_NAME_CHARACTERS)),
  /** The end of the validity, or null if it is unknown. */
  expiresMs: nullable(integer(0, Date.UTC(10_000, 0))),
};
const certificate = struct(certificateFields);
/** What is known about a certificate that is to be revoked. */
export type CertificateSummary = ValueOf<typeof certificate>;

const revocation = struct({
  ...certificateFields,
  /** The index and the timestamp of the entry that revoked the certificate. */
  index: uint,
  timeMs: uint,
});
/** One revoked certificate. */
export type Revocation = ValueOf<typeof revocation>;

/** The schema of {@link LogPoint}. */
export const logPoint = struct({ term: uint, index: uint });
/** The term and the index of an entry, which identify the whole log up to that entry (§5.3). */
export type LogPoint = ValueOf<typeof logPoint>;

/** The schema of {@link RevocationList}. */
export const revocationList = struct({
  /** The latest revocation entry, or zeros if there has been none. */
  version: logPoint,
  /** The revoked certificates, in the order of their revocation. */
  rows: list(revocation, MAX_REVOCATIONS),
});
/** The revoked certificates at one point in the log. */
export type RevocationList = ValueOf<typeof revocationList>;

/** The list of a new cluster. */
export const NO_REVOCATIONS: RevocationList = { version: { term: 0, index: 0 }, rows: [] };

/** The schema of {@link RevocationChange}. */
export const revocationChange = variants({
  revoke: [0, { certificate }],
  /** Removes a row. It names the row's index, so a delayed copy cannot undo a later revocation. */
  undo: [1, { index: uint }],
});
/** The payload of a revocation entry. */
export type RevocationChange = ValueOf<typeof revocationChange>;

/** Returns the row that revokes a certificate, or undefined if there is none. */
export function findRevocation(
  { rows }: RevocationList,
  { serial, issuer }: Pick<CertificateSummary, "serial" | "issuer">,
): Revocation | undefined {
  return rows.find((row) => row.serial === serial && (row.issuer ?? issuer) === issuer);
}

/** Returns the list after a revocation entry. A change that is not possible alters no row. */
export function applyRevocationChange(
  before: RevocationList,
  change: RevocationChange,
  { firstIndex: index, term, timeMs }: Pick<RecordHeader, "firstIndex" | "term" | "timeMs">,
): RevocationList {
  const version = { term, index };
  if (change.type === "undo")
    return { version, rows: before.rows.filter((row) => row.index !== change.index) };
  const isNew = findRevocation(before, change.certificate) === undefined;
  const kept = isNew ? makeRoom(before, timeMs) : null;
  const rows = kept === null ? before.rows : [...kept, { ...change.certificate, index, timeMs }];
  return { version, rows };
}

/**
 * Returns the rows that remain if one is added at `nowMs`, or null if there is no room. Only a full
 * list loses a row, and only one, so a clock that jumps ahead cannot empty the list.
 */
export function makeRoom({ rows }: RevocationList, nowMs: WallMs): readonly Revocation[] | null {
  if (rows.length < MAX_REVOCATIONS) return rows;
  const expiries = rows.map(({ expiresMs }) => expiresMs ?? Infinity);
  const earliestMs = Math.min(...expiries);
  if (nowMs - earliestMs < EXPIRY_MARGIN_MS) return null;
  return rows.toSpliced(expiries.indexOf(earliestMs), 1);
}

/** Returns the changes after which the list `from` revokes the same certificates as `to`. */
export function changesBetween(
  from: RevocationList,
  to: RevocationList,
): readonly RevocationChange[] {
  const missingIn = ({ rows }: RevocationList, others: readonly Revocation[]) => {
    const indexes = new Set(rows.map(({ index }) => index));
    return others.filter(({ index }) => !indexes.has(index));
  };
  return [
    ...missingIn(to, from.rows).map(({ index }) => ({ type: "undo", index }) as const),
    ...missingIn(from, to.rows).map((row) => ({ type: "revoke", certificate: row }) as const),
  ];
}

/**
 * Reports whether a log that ends with entry `a` is at least as up to date as one that ends with
 * `b` (§5.4.1). It then has every entry of the other log that is committed.
 */
export function isUpToDate(a: LogPoint, b: LogPoint): boolean {
  return a.term === b.term ? a.index >= b.index : a.term > b.term;
}

/** The fields of the response to a `revocations` request. */
export const revocationReportFields = {
  /** The last entry of the log from which the list comes. */
  logEnd: logPoint,
  /** True if that is the log of a leader. */
  isFromLeader: bool,
  /** The list, or null if it has the version that the request has named. */
  list: nullable(revocationList),
};
/** The list of revoked certificates according to one node's log. */
export interface RevocationReport {
  readonly logEnd: LogPoint;
  readonly isFromLeader: boolean;
  readonly list: RevocationList | null;
}
