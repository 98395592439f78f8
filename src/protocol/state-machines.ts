/**
 * Defines the table of state machines, the rules for changing it, and the payloads of the
 * kinds of record that belong to state machines.
 *
 * A state machine (§2) is a name in the table. Its replicas are clients that apply its commands in
 * log order, and its snapshots are stored in the log itself (thesis §5.4.1):
 *
 *     create  command  command  chunk  command  chunk  snapshot  command
 *       |                 |                               |
 *       ID                S                               E
 *
 * The chunks hold the state after index S. The snapshot record at index E declares them complete.
 * A new replica therefore needs every entry after S, and no earlier entry.
 *
 * Nodes maintain the table, but never apply commands or load chunks. The rules are in this folder
 * because nodes and replicas must reach the same conclusions from the same records.
 */

import { isClusterName } from "../base/limits.ts";
import {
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
import type { LogIndex, WallMs } from "../base/types.ts";
import { readU16, readU32, readU64, writeU16, writeU64 } from "./bytes.ts";

/** The version of a new state machine, and of a definition that does not state one. */
export const FIRST_VERSION = 1;

/** The highest version of a state machine. A version must fit into 2 bytes of a prefix. */
export const MAX_VERSION = 65_535;

/** The maximum number of state machines in a cluster. */
export const MAX_STATE_MACHINES = 16;

/** The name of the key-value store's state machine, which other programs must not use. */
export const RESERVED_NAME = "kv";

/** Names a state machine in a message: `state machine "sum"`, or "the key-value store". */
export function formatStateMachine(name: string): string {
  return name === RESERVED_NAME ? "the key-value store" : `state machine "${name}"`;
}

/** Reports whether a value is a valid state machine name. The rule is that for cluster names. */
export function isStateMachineName(value: unknown): value is string {
  return isClusterName(value);
}

/** The schema for a string that {@link isStateMachineName} accepts. */
export const stateMachineName = transform(
  rawText(32),
  (name) => (isStateMachineName(name) ? name : undefined),
  (name) => name,
);

/** The schema for the ID of a state machine, which is the index of its create record. */
export const stateMachineId = integer(1, Number.MAX_SAFE_INTEGER);

/** The schema for the version of a state machine. */
export const stateMachineVersion = integer(FIRST_VERSION, MAX_VERSION);

const rowFields = {
  name: stateMachineName,
  /** The index of the create record. If a name is deleted and created again, it gets a new ID. */
  id: stateMachineId,
  /** The version of the state machine. A replica with a lower version cannot run. */
  version: stateMachineVersion,
  /** The latest snapshot, or null if replicas still start from the initial state. */
  snapshot: nullable(
    struct({
      /** The index of the last entry that the snapshot includes (S). */
      lastIncludedIndex: uint,
      /** The index of the snapshot record (E). */
      recordIndex: uint,
      /** The random ID that the snapshot's chunks carry. */
      attemptId: uint,
      /** The total size of the chunks' contents, in bytes. */
      bytes: uint,
      /** The timestamp of the snapshot record, in milliseconds since the Unix epoch. */
      timeMs: uint,
    }),
  ),
};
/** The schema of a row. */
export const stateMachineRow = struct(rowFields);
/** One row of the table of state machines. */
export type StateMachineRow = ValueOf<typeof stateMachineRow>;

/** The schema of a row as the leader reports it. Later releases may add fields at the end. */
export const stateMachineStatus = struct(
  {
    ...rowFields,
    /** The size of the log that cannot be trimmed until there is a newer snapshot, in bytes. */
    retainedBytes: uint,
  },
  true,
);
/** A state machine, its latest snapshot, and the amount of log that it retains. */
export type StateMachineStatus = ValueOf<typeof stateMachineStatus>;

/** The schema of the table, as stored in a segment header. */
export const stateMachineTable = struct({
  /** The state machines, oldest first. */
  rows: list(stateMachineRow, MAX_STATE_MACHINES),
  /** The index of the last record that deleted a state machine, or 0 if there is none. */
  lastDeleteIndex: uint,
});
/** The table of state machines. It is immutable, so every change creates a new table. */
export type StateMachineTable = ValueOf<typeof stateMachineTable>;

/** The table of a log in which no state machine has ever been created. */
export const NO_STATE_MACHINES: StateMachineTable = { rows: [], lastDeleteIndex: 0 };

/** Returns the ID of the key-value store's state machine, or null if the table has none. */
export function reservedIdOf({ rows }: StateMachineTable): LogIndex | null {
  return rows.find(({ name }) => name === RESERVED_NAME)?.id ?? null;
}

/** The schema of the payload of a create, snapshot, delete or upgrade record. */
export const stateMachineChange = variants({
  create: [0, { name: stateMachineName }],
  snapshot: [
    1,
    {
      id: stateMachineId,
      attemptId: uint,
      lastIncludedIndex: uint,
      bytes: uint,
      version: stateMachineVersion,
    },
  ],
  delete: [2, { id: stateMachineId }],
  upgrade: [3, { id: stateMachineId, version: stateMachineVersion }],
});
/** A change to the table of state machines. */
export type StateMachineChange = ValueOf<typeof stateMachineChange>;

/**
 * Returns the index after which a new replica starts to read the log (S). The leader never trims
 * a later entry.
 */
export function lastIncludedIndexOf({ id, snapshot }: StateMachineRow): LogIndex {
  return snapshot?.lastIncludedIndex ?? id;
}

/** Returns the index up to which a new replica must read the log before it has a state (E). */
export function loadedIndexOf({ id, snapshot }: StateMachineRow): LogIndex {
  return snapshot?.recordIndex ?? id;
}

/**
 * Returns the reason why no replica can start from a log, or null if the log has all that a replica
 * needs. Such a state machine is called incomplete. The leader never trims that far, but a log can
 * begin too late if it comes from a partial backup, or from a follower that was still catching up.
 *
 * The end of the log does not matter, because a table only ever learns of a snapshot from the
 * snapshot record itself. That includes the table of a backup (`seedTable`).
 *
 * @param row - A row of the table at the end of the log.
 * @param firstIndex - The index of the log's oldest readable entry.
 */
export function incompleteReasonOf(row: StateMachineRow, firstIndex: LogIndex): string | null {
  if (firstIndex <= lastIncludedIndexOf(row) + 1) return null;
  return `the log begins at index ${firstIndex}, and has no snapshot that includes all earlier commands`;
}

/**
 * Returns the first table of a backup that lacks the start of the log, so that applying the records
 * from `index` on reproduces `laterRows`.
 *
 * A state machine that was created from `index` on is left out, because its own record adds it. The
 * added rows have no snapshot, because the record of every usable snapshot is still to come. The
 * table is therefore true wherever the backup ends, even if that is before the latest snapshot.
 * The same holds for the version, which that record also sets.
 *
 * @param laterRows - The cluster's table at some time after `index` was committed.
 */
export function seedTable(
  laterRows: readonly StateMachineRow[],
  index: LogIndex,
): StateMachineTable {
  const rows = laterRows
    .filter(({ id }) => id < index)
    .map(({ name, id }) => ({ name, id, snapshot: null, version: FIRST_VERSION }));
  return { ...NO_STATE_MACHINES, rows };
}

/**
 * Returns the table after the record at `index`, or the same object if the record has no effect.
 *
 * A snapshot record has an effect only if it is newer than the current snapshot, because the log
 * may already be trimmed up to the current one. It must not claim entries that follow the record,
 * because those entries could then be trimmed although no snapshot includes them.
 *
 * The version never decreases. After an upgrade, the snapshot of an older version has no effect, so
 * all replicas of the new version derive their states from the same snapshot.
 */
export function applyStateMachineChange(
  table: StateMachineTable,
  change: StateMachineChange,
  index: LogIndex,
  timeMs: WallMs,
): StateMachineTable {
  const { rows } = table;
  if (change.type === "create") {
    const { name } = change;
    if (rows.length >= MAX_STATE_MACHINES || rows.some((row) => row.name === name)) return table;
    return {
      ...table,
      rows: [...rows, { name, id: index, snapshot: null, version: FIRST_VERSION }],
    };
  }
  const row = rows.find(({ id }) => id === change.id);
  if (row === undefined) return table;
  if (change.type === "delete")
    return { rows: rows.filter((other) => other !== row), lastDeleteIndex: index };
  const { version } = change;
  const withRow = (changed: StateMachineRow): StateMachineTable => ({
    ...table,
    rows: rows.map((other) => (other === row ? changed : other)),
  });
  if (change.type === "upgrade")
    return version > row.version ? withRow({ ...row, version }) : table;
  if (version < row.version) return table;
  const { lastIncludedIndex, attemptId, bytes } = change;
  if (lastIncludedIndex <= lastIncludedIndexOf(row) || lastIncludedIndex >= index) return table;
  const snapshot = { lastIncludedIndex, recordIndex: index, attemptId, bytes, timeMs };
  return withRow({ ...row, snapshot, version });
}

/**
 * The size of the prefix with which the payload of every command and chunk begins. The prefix
 * consists of four big-endian integers of 8, 8, 2 and 6 bytes.
 */
export const PREFIX_BYTES = 24;

/** The fields that precede the content of a command or chunk. Each is below 2^53. */
export interface PayloadPrefix {
  /** The ID of the state machine. Replicas ignore payloads with any other ID than their own. */
  readonly id: LogIndex;
  /** The random ID of the replica that proposed the command, or of the snapshot attempt. */
  readonly senderId: number;
  /** The version of the sender's definition. */
  readonly version: number;
  /** The position of the payload among those with the same `senderId`, counted from 0. */
  readonly counter: number;
}

/** Encodes the payload of a command or chunk in a new buffer. */
export function encodePrefixed(prefix: PayloadPrefix, content: Uint8Array): Uint8Array {
  // On Node.js, a small `Buffer` comes from a pool and costs far less than a `Uint8Array`.
  const bytes = Buffer.allocUnsafe(PREFIX_BYTES + content.length);
  writeU64(bytes, 0, prefix.id);
  writeU64(bytes, 8, prefix.senderId);
  writeU64(bytes, 16, prefix.counter);
  // The counter has 6 bytes, so the version overwrites the first 2 of the 8 that were just written.
  writeU16(bytes, 16, prefix.version);
  bytes.set(content, PREFIX_BYTES);
  return bytes;
}

/**
 * Decodes the prefix of the command or chunk that lies between the offsets `from` and `to`.
 * Returns null if the payload is too short or has version 0. It then belongs to no state machine.
 */
export function readPrefix(bytes: Uint8Array, from: number, to: number): PayloadPrefix | null {
  if (to - from < PREFIX_BYTES || readU16(bytes, from + 16) < FIRST_VERSION) return null;
  return {
    id: readU64(bytes, from),
    senderId: readU64(bytes, from + 8),
    version: readU16(bytes, from + 16),
    counter: readU16(bytes, from + 18) * 2 ** 32 + readU32(bytes, from + 20),
  };
}

/** The first byte of MessagePack's ext 8. The next two values are ext 16 and ext 32. */
const EXT_8 = 0xc7;
/** The extension type of msgpackr for typed arrays, and the code that follows it. */
const TYPED_ARRAY = 0x74;
const UINT8_ARRAY = 1;

/** Encodes a `Uint8Array` exactly as msgpackr does, in a new buffer. */
function encodeByteArray(content: Uint8Array): Uint8Array {
  const length = content.length + 1;
  const width = length < 0x100 ? 1 : length < 0x1_0000 ? 2 : 4;
  const bytes = Buffer.allocUnsafe(2 + width + length);
  bytes[0] = EXT_8 + (width >> 1);
  for (let i = 1; i <= width; i++) bytes[i] = length >>> (8 * (width - i));
  bytes[width + 1] = TYPED_ARRAY;
  bytes[width + 2] = UINT8_ARRAY;
  bytes.set(content, width + 3);
  return bytes;
}

/**
 * Encodes the payload for a result of the store's `encodeCommand`. The store does not use the
 * sender and the counter, because the session of a record already identifies its commands.
 */
export function encodeStorePayload(id: LogIndex, command: Uint8Array): Uint8Array {
  const prefix = { id, senderId: 0, version: FIRST_VERSION, counter: 0 };
  return encodePrefixed(prefix, encodeByteArray(command));
}

/** Returns the content of a `Uint8Array` in msgpackr's encoding, or null for any other value. */
export function byteArrayIn(value: Uint8Array): Uint8Array | null {
  const start = byteArrayStart(value, 0, value.length);
  return start === null ? null : value.subarray(start);
}

/**
 * Returns the offset of the content of the `Uint8Array` that is encoded between the offsets `from`
 * and `to`, or null if these bytes are anything else.
 */
export function byteArrayStart(bytes: Uint8Array, from: number, to: number): number | null {
  const first = bytes[from] ?? 0;
  if (first < EXT_8 || first > EXT_8 + 2) return null;
  const typeOffset = from + 1 + (1 << (first - EXT_8));
  if (bytes[typeOffset] !== TYPED_ARRAY || bytes[typeOffset + 1] !== UINT8_ARRAY) return null;
  let length = 0;
  for (let i = from + 1; i < typeOffset; i++) length = length * 0x100 + bytes[i]!;
  return length > 0 && typeOffset + 1 + length === to ? typeOffset + 2 : null;
}
