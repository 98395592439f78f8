/** Purpose. */

import { writeId } from "../base/ids.ts";
import { decode, encode, integer, struct, u32 } from "../base/schema.ts";
import type { RetentionPolicy, LogIndex } from "../base/types.ts";
import type { Member } from "../raft/types.ts";
import { writeU16 } from "./bytes.ts";
import { FIRST_FORMAT, isSupportedFormat, unsupportedFormatReason } from "./format.ts";
import { type LeaseChange, leaseChange } from "./leases.ts";
import { RECORD_KIND, type RecordKind, payloadsOf } from "./record.ts";
import { retentionPolicy, members } from "./schemas.ts";

// ---------------------------------------------------------------------------------------------
// What the cluster says to itself: one payload a record.

/** What a record decides for all members; one of a client, and a no-op, decide nothing. */
export interface ControlCommand {
  readonly members?: readonly Member[];
  /** Entries below are gone. */
  readonly firstEntry?: LogIndex;
  readonly retention?: RetentionPolicy;
  /** What becomes of a name, if it counts for anything (replicated-state.ts). */
  readonly change?: LeaseChange;
  /** What follows may be of that one (format.ts). */
  readonly format?: number;
}

export const NO_COMMAND: ControlCommand = {};

/** Of the record at `offset`, which is of that kind. A string is the reason why a node cannot go on
 *  behind it. */
export function readControlCommand(
  kind: RecordKind,
  bytes: Uint8Array,
  offset: number,
): ControlCommand | string {
  if (kind === RECORD_KIND.user || kind === RECORD_KIND.noop) return NO_COMMAND;
  const payload = payloadsOf(bytes, offset)?.[0];
  const command = payload === undefined ? null : decodeControlCommand(kind, payload);
  if (command === null) return "an internal entry cannot be decoded";
  const { format = FIRST_FORMAT } = command;
  return isSupportedFormat(format) ? command : unsupportedFormatReason(format);
}

/** Reports whether the record at `offset` raises the log to a format that this version cannot
 *  read. This distinguishes the two reasons for which `readControlCommand` fails. */
export function raisesToUnsupportedFormat(
  kind: RecordKind,
  bytes: Uint8Array,
  offset: number,
): boolean {
  const payload = kind === RECORD_KIND.format ? payloadsOf(bytes, offset)?.[0] : undefined;
  const format = payload && decodeControlCommand(kind, payload)?.format;
  return format !== undefined && !isSupportedFormat(format);
}

/** The same of its payload, for whoever only shows it; null when that is malformed. */
export function decodeControlCommand(kind: RecordKind, payload: Uint8Array): ControlCommand | null {
  if (kind === RECORD_KIND.configuration) {
    const members = decodeMembers(payload);
    return members === null ? null : { members };
  }
  if (kind === RECORD_KIND.trim) {
    const trim = decode(trimPayload, payload);
    return typeof trim === "string" ? null : trim;
  }
  if (kind === RECORD_KIND.retention) {
    const policy = decode(retentionPolicy, payload);
    return typeof policy === "string" ? null : { retention: policy };
  }
  if (kind === RECORD_KIND.format) {
    const format = decode(formatPayload, payload);
    return typeof format === "string" ? null : format;
  }
  const change = decode(leaseChange, payload);
  return typeof change === "string" || RECORD_KIND[change.type] !== kind ? null : { change };
}

const trimPayload = struct({ firstEntry: integer(1, Number.MAX_SAFE_INTEGER) });
const formatPayload = struct({ format: u32 });

/** The payload of a trim record: entries below `firstEntry` are gone once it is committed. */
export function encodeTrim(firstEntry: LogIndex): Uint8Array {
  return encode(trimPayload, { firstEntry });
}

/** The payload of a record behind which the log may be of that format. */
export function encodeFormat(format: number): Uint8Array {
  return encode(formatPayload, { format });
}

/** The payload of a keep record. */
export function encodeRetention(policy: RetentionPolicy): Uint8Array {
  return encode(retentionPolicy, policy);
}

const MEMBER_BYTES = 23;

const ROLE_CODES = { voter: 0, learner: 1, joining: 2 } as const;

/** The payload of a configuration record: MessagePack `[[id, incarnation, role], ...]`. */
export function encodeMembers(members: readonly Member[]): Uint8Array {
  const bytes = new Uint8Array(3 + members.length * MEMBER_BYTES);
  bytes[0] = 0xdc;
  writeU16(bytes, 1, members.length);
  let offset = 3;
  for (const member of members) {
    bytes[offset] = 0x93;
    bytes[offset + 1] = 0xcd;
    writeU16(bytes, offset + 2, member.id);
    bytes[offset + 4] = 0xc4;
    bytes[offset + 5] = 0x10;
    writeId(bytes, offset + 6, member.incarnation);
    bytes[offset + 22] = ROLE_CODES[member.role];
    offset += MEMBER_BYTES;
  }
  return bytes;
}

/** Reads such a payload, whose ids rise; null when it is anything else. */
export function decodeMembers(bytes: Uint8Array): readonly Member[] | null {
  const decoded = decode(members, bytes);
  const isSorted =
    typeof decoded !== "string" &&
    decoded.every(({ id }, at) => at === 0 || id > decoded[at - 1]!.id);
  return isSorted ? decoded : null;
}
