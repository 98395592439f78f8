/**
 * Encodes and decodes control commands. A control command is the payload of an internal entry that
 * changes the cluster's own state, such as its membership or its retention policy. Each command
 * is stored in a record of its own.
 */

import { writeId } from "../base/ids.ts";
import { MAX_ENTRY_BYTES } from "../base/limits.ts";
import {
  bytes as byteString,
  decode,
  encode,
  integer,
  nullable,
  struct,
  u32,
  uint,
} from "../base/schema.ts";
import type { RetentionPolicy, LogIndex, Predecessor } from "../base/types.ts";
import type { Member } from "../raft/types.ts";
import { writeU16 } from "./bytes.ts";
import { type Cleaning, cleaningPayload } from "./cleaning.ts";
import { FIRST_FORMAT, isSupportedFormat, unsupportedFormatReason } from "./format.ts";
import {
  encodeRangePayload,
  RECORD_KIND,
  type RecordKind,
  payloadsOf,
  rangeContentOf,
} from "./record.ts";
import { type RevocationChange, revocationChange } from "./revocations.ts";
import { retentionPolicy, members } from "./schemas.ts";
import { clearPayload, snapshotPayload, type StoreControl } from "./store-log.ts";

/** A decoded control command. The kind of the record determines which fields are set. */
export interface ControlCommand extends StoreControl {
  /** The new list of members. */
  readonly members?: readonly Member[];
  /** The index before which all entries are deleted. */
  readonly firstEntry?: LogIndex;
  /** An upper bound for the index of the last user entry before `firstEntry`. */
  readonly lastClientIndex?: LogIndex;
  /** The deletion of all but the user entries before an index. */
  readonly cleaning?: Cleaning;
  /** The new retention policy. */
  readonly retention?: RetentionPolicy;
  /** The format version that is required to read the log after this entry. */
  readonly format?: number;
  /** The last index of a backup that has just been completed. */
  readonly backedUpTo?: LogIndex;
  /** A change to the list of revoked certificates. */
  readonly revocationChange?: RevocationChange;
}

/** The command of a record for which {@link hasControlCommand} is false. */
export const NO_COMMAND: ControlCommand = {};

/** Reports whether nodes interpret the payload of records of a kind. */
export function hasControlCommand(kind: RecordKind): boolean {
  return (
    kind !== RECORD_KIND.client &&
    kind !== RECORD_KIND.noop &&
    kind !== RECORD_KIND.command &&
    kind !== RECORD_KIND.chunk &&
    kind !== RECORD_KIND.copy &&
    kind !== RECORD_KIND.placeholder
  );
}

/**
 * Returns the control command in the record at `offset`.
 *
 * @returns The command, or a string with the reason why this executable cannot process the log
 *   beyond this record. The payload is then either malformed or requires a newer release.
 */
export function readControlCommand(
  kind: RecordKind,
  bytes: Uint8Array,
  offset: number,
): ControlCommand | string {
  if (!hasControlCommand(kind)) return NO_COMMAND;
  const payload = payloadsOf(bytes, offset)?.[0];
  const command = payload === undefined ? null : decodeControlCommand(kind, payload);
  if (command === null) return "an internal entry cannot be decoded";
  const { format = FIRST_FORMAT } = command;
  return isSupportedFormat(format) ? command : unsupportedFormatReason(format);
}

/**
 * Reports whether the record at `offset` raises the log to a format version that this executable
 * cannot read. This distinguishes the two reasons for which `readControlCommand` fails.
 */
export function raisesToUnsupportedFormat(
  kind: RecordKind,
  bytes: Uint8Array,
  offset: number,
): boolean {
  const payload = kind === RECORD_KIND.format ? payloadsOf(bytes, offset)?.[0] : undefined;
  const format = payload && decodeControlCommand(kind, payload)?.format;
  return format !== undefined && !isSupportedFormat(format);
}

/**
 * Decodes the payload of an internal entry, and returns null if it is malformed. Unlike
 * `readControlCommand`, this function accepts any format version, so it is suitable for display.
 */
export function decodeControlCommand(kind: RecordKind, payload: Uint8Array): ControlCommand | null {
  if (kind === RECORD_KIND.configuration) {
    const members = decodeMembers(payload);
    return members === null ? null : { members };
  }
  if (kind === RECORD_KIND.successor) {
    const content = decode(successorContent, rangeContentOf(payload));
    if (typeof content === "string") return null;
    const members = decodeMembers(content.members);
    return members === null ? null : { members, jump: { clockMs: content.clockMs } };
  }
  if (kind === RECORD_KIND.trim) {
    const trim = decode(trimPayload, payload);
    return typeof trim === "string" ? null : trim;
  }
  if (kind === RECORD_KIND.cleaning) {
    const cleaning = decode(cleaningPayload, payload);
    return typeof cleaning === "string" ? null : { cleaning };
  }
  if (kind === RECORD_KIND.retention) {
    const policy = decode(retentionPolicy, payload);
    return typeof policy === "string" ? null : { retention: policy };
  }
  if (kind === RECORD_KIND.format) {
    const format = decode(formatPayload, payload);
    return typeof format === "string" ? null : format;
  }
  if (kind === RECORD_KIND.backup) {
    const backup = decode(backupPayload, payload);
    return typeof backup === "string" ? null : backup;
  }
  if (kind === RECORD_KIND.revocation) {
    const change = decode(revocationChange, payload);
    return typeof change === "string" ? null : { revocationChange: change };
  }
  if (kind === RECORD_KIND.snapshot) {
    const snapshot = decode(snapshotPayload, payload);
    return typeof snapshot === "string" ? null : { snapshot };
  }
  if (kind === RECORD_KIND.clear) {
    const clear = decode(clearPayload, payload);
    return typeof clear === "string" ? null : { clear };
  }
  return null;
}

const trimPayload = struct({
  firstEntry: integer(1, Number.MAX_SAFE_INTEGER),
  lastClientIndex: uint,
});
const successorContent = struct({ clockMs: nullable(uint), members: byteString(MAX_ENTRY_BYTES) });
const formatPayload = struct({ format: u32 });
const backupPayload = struct({ backedUpTo: integer(1, Number.MAX_SAFE_INTEGER) });

/**
 * Encodes the command to delete all entries before `firstEntry`, which takes effect on commit.
 *
 * @param lastClientIndex - An upper bound for the index of the last user entry that is deleted.
 */
export function encodeTrim(firstEntry: LogIndex, lastClientIndex = firstEntry - 1): Uint8Array {
  return encode(trimPayload, { firstEntry, lastClientIndex });
}

/** Encodes the payload of the first record of a restored or recovered cluster. */
export function encodeSuccessor(
  { gapEnd, clockMs }: Pick<Predecessor, "gapEnd" | "clockMs">,
  members: readonly Member[],
): Uint8Array {
  const content = encode(successorContent, { clockMs, members: encodeMembers(members) });
  return encodeRangePayload(gapEnd, content);
}

/** Encodes the command to replace the old part of the log by its copies, once it is committed. */
export function encodeCleaning(cleaning: Cleaning): Uint8Array {
  return encode(cleaningPayload, cleaning);
}

/** Encodes the command that raises the log's format version for all later entries. */
export function encodeFormat(format: number): Uint8Array {
  return encode(formatPayload, { format });
}

/** Encodes the report that a complete backup has the entries up to the index `backedUpTo`. */
export function encodeBackup(backedUpTo: LogIndex): Uint8Array {
  return encode(backupPayload, { backedUpTo });
}

/** Encodes a change to the list of revoked certificates. */
export function encodeRevocation(change: RevocationChange): Uint8Array {
  return encode(revocationChange, change);
}

/** Encodes the command that sets the retention policy. */
export function encodeRetention(policy: RetentionPolicy): Uint8Array {
  return encode(retentionPolicy, policy);
}

const MEMBER_BYTES = 23;

const ROLE_CODES = { voter: 0, learner: 1, joining: 2 } as const;

/** Encodes a configuration as the MessagePack array `[[id, incarnation, role], ...]`. */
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

/** Decodes a configuration. Returns null if it is malformed or not sorted by node ID. */
export function decodeMembers(bytes: Uint8Array): readonly Member[] | null {
  const decoded = decode(members, bytes);
  const isSorted =
    typeof decoded !== "string" &&
    decoded.every(({ id }, at) => at === 0 || id > decoded[at - 1]!.id);
  return isSorted ? decoded : null;
}
