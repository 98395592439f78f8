/** Names that a cluster keeps for its users: locks, readers of the log with their places, and jobs
 *  that run once. What a row of that table says, what may be said of one, and the bytes of both:
 *  the same in records, in segment heads and on the wire. Pure. */

import {
  choice,
  transform,
  uint,
  decode,
  encode,
  bool,
  id16,
  integer,
  type Schema,
  nullable,
  rawText,
  struct,
  u32,
  type ValueOf,
  variants,
} from "../base/schema.ts";
import { printable } from "../base/text.ts";

/** A table that is full has to fit into the head of a segment. */
const MAX_NAME_BYTES = 64;
const MAX_USER_HOST_BYTES = 40;
/** T, unless somebody wants it longer, ms. */
export const DEFAULT_TTL_MS = 5_000;
export const MAX_TTL_MS = 600_000;

/** The key of a run-once job is remembered until this many other jobs have ended after it. */
export const MAX_FINISHED_JOBS = 10_000;

/**
 * The outcome that the leader records for an unfinished job to make room for a new one. It is an
 * ordinary `done` record, so nodes of every release apply it alike. Clients never report this
 * duration.
 */
export const UNKNOWN_OUTCOME = { exit: 255, tookMs: 2 ** 32 - 1 } as const;

/** Reports whether the leader has ended this job without knowing its outcome. */
export function hasUnknownOutcome({ done }: Lease): boolean {
  return done?.exit === UNKNOWN_OUTCOME.exit && done.tookMs === UNKNOWN_OUTCOME.tookMs;
}

const UTF8 = new TextEncoder();

export const LEASE_NAME_RULE =
  "the name of a lock, job or consumer must be 1 to 64 bytes long, without control characters";

/** Whether something may have that name. */
export function isLeaseName(text: string): boolean {
  return text !== "" && isPrintable(text, MAX_NAME_BYTES);
}

/** "ana@lab-07", as much of it as a row has room for. */
export function truncateUserHost(userHost: string): string {
  const bytes = UTF8.encode(printable(userHost)).subarray(0, MAX_USER_HOST_BYTES);
  // What is left of a character that was cut goes, too.
  return new TextDecoder().decode(bytes, { stream: true });
}

function isPrintable(text: string, maxBytes: number): boolean {
  return UTF8.encode(text).length <= maxBytes && text.isWellFormed() && printable(text) === text;
}

function validatedText(maxBytes: number, isValid: (text: string) => boolean): Schema<string> {
  return transform(
    rawText(maxBytes),
    (text) => (isValid(text) ? text : undefined),
    (text) => text,
  );
}

const name = validatedText(MAX_NAME_BYTES, isLeaseName);
const kind = choice("lock", "once", "consumer");
export type LeaseKind = ValueOf<typeof kind>;

/** The index of the claim by which somebody has a name: it rises with each. */
const token = integer(1, Number.MAX_SAFE_INTEGER);

const holder = struct({
  /** 16 random bytes of a process, as 32 hex digits: not of a person, nor of a machine. */
  process: id16,
  userHost: validatedText(MAX_USER_HOST_BYTES, (text) => isPrintable(text, MAX_USER_HOST_BYTES)),
});
/** T: nobody else gets the name before its holder was silent for so long. */
const ttlMs = integer(DEFAULT_TTL_MS, MAX_TTL_MS);
/** Of the command: 128 and more for a signal. */
const exit = integer(0, 255);
const tookMs = u32;

const row = struct({
  name,
  /** reader: a lock with a position; once: a job, which nobody gets a second time. */
  kind,
  /** Null: nobody runs this reader. Of a job that is done: who did it. */
  holder: nullable(holder),
  ttlMs,
  /** Of the last claim. */
  token,
  /** Of a reader: entries up to it are done. */
  offset: nullable(uint),
  /** When it was claimed, or since when nobody runs this reader: the leader's wall clock. */
  sinceMs: uint,
  /** Of a job that is done. */
  done: nullable(struct({ exit, tookMs })),
  /** What only the leader can tell of a name that somebody has; null in the log. */
  live: nullable(
    struct({
      /** Since it was last asked by the holder, or since its election, ms. */
      lastContactMs: uint,
      /** How many others wait for the name, in the list of all. */
      waiting: uint,
    }),
  ),
});
export type Lease = ValueOf<typeof row>;

/** A lock and the token by which somebody has it. */
export const heldLock = struct({ name, token });
export type HeldLock = ValueOf<typeof heldLock>;

/** Whether that token has the name of the row. */
export function isHeldBy(row: Lease | undefined, token: number): row is Lease {
  return row?.token === token && row.holder !== null && row.done === null;
}

/** What users call each kind of name. */
export const KIND_NOUNS = { lock: "lock", once: "job", consumer: "consumer" } as const;

/** Returns the kind and the name as messages show them: `consumer "mailer"`. */
export function formatLease({ kind, name }: Pick<Lease, "kind" | "name">): string {
  return `${KIND_NOUNS[kind]} "${name}"`;
}

/** Says who holds a name now: `lock "vip" is held by ben@lab-08`. */
export function formatHolder(name: string, row: Lease | undefined): string {
  const subject = formatLease({ kind: row?.kind ?? "lock", name });
  return row?.holder ? `${subject} is held by ${row.holder.userHost}` : `${subject} has no holder`;
}

/** What may become of a row. The numbers are the kinds of the records that say so. */
const CHANGES = {
  acquire: [
    5,
    {
      name,
      kind,
      holder,
      ttlMs,
      /** Of a new reader; null: it begins behind its claim. */
      offset: nullable(uint),
      /** So much was committed when the name was seen to be free: a late copy of a claim that was
       *  given up since claims nothing. */
      afterIndex: uint,
    },
  ],
  /** `deletes`: what nobody holds, or a job that was begun, goes with all that is known of it. */
  release: [6, { name, token, deletes: bool }],
  done: [7, { name, token, exit, tookMs }],
  offset: [8, { name, token, offset: uint }],
} as const;

export const leaseChange = variants(CHANGES);
export type LeaseChange = ValueOf<typeof leaseChange>;

/** What clients ask for. */
export const leaseRequest = variants({
  /** How it is; null: all names. `token`: the asker's, who wants to keep it; 0: it has none. */
  get: [0, { name: nullable(name), token: uint }],
  /** The same for whoever wants what another has: answered when that token is given up, or after
   *  `waitMs`. It keeps nothing for anybody. */
  wait: [1, { name, token, waitMs: uint }],
  ...CHANGES,
});
export type LeaseRequest = ValueOf<typeof leaseRequest>;

/** Of rows that lie in a table: hardly any has changed when they are all written again. */
const encodedLeases = new WeakMap<Lease, Uint8Array>();

function encodeLease(value: Lease): Uint8Array {
  const cached = encodedLeases.get(value);
  if (cached !== undefined) return cached;
  const bytes = encode(row, value).slice();
  encodedLeases.set(value, bytes);
  return bytes;
}

/** One behind the other, each behind its length in 2 bytes. */
export function encodeLeases(leases: readonly Lease[]): Uint8Array {
  const parts = leases.map(encodeLease);
  const bytes = new Uint8Array(parts.reduce((sum, { length }) => sum + 2 + length, 0));
  let offset = 0;
  for (const part of parts) {
    bytes[offset] = part.length >>> 8;
    bytes[offset + 1] = part.length;
    bytes.set(part, offset + 2);
    offset += 2 + part.length;
  }
  return bytes;
}

/** Undefined: these bytes are something else. */
export function decodeLeases(bytes: Uint8Array): readonly Lease[] | undefined {
  const leases: Lease[] = [];
  for (let offset = 0; offset < bytes.length;) {
    const end = offset + 2 + bytes[offset]! * 256 + (bytes[offset + 1] ?? 0);
    const value = end > bytes.length ? "cut" : decode(row, bytes.subarray(offset + 2, end));
    if (typeof value === "string") return undefined;
    leases.push(value);
    offset = end;
  }
  return leases;
}
