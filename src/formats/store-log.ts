/**
 * Defines the records of the key-value store, and what a node knows about the store from them.
 *
 * The store is the cluster's state machine (§2). Each node's store service applies its commands in
 * log order, and its snapshots are stored in the log itself (thesis §5.4.1):
 *
 *     command  command  chunk  command  chunk  snapshot  command
 *                 |                               |
 *                 S                               E
 *
 * The chunks hold the state after index S. The snapshot record at index E declares them complete.
 * A new service therefore needs every entry after S, and no earlier entry. A clear record acts as
 * the snapshot of an empty store, whose S and E are both the index of that record.
 *
 * Nodes never apply commands or load chunks. The rules are in this folder because nodes and
 * services must reach the same conclusions from the same records.
 */

import { integer, nullable, struct, uint, type ValueOf } from "../base/schema.ts";
import type { LogIndex, Predecessor } from "../base/types.ts";
import { readU32, readU64, writeU32, writeU64 } from "./bytes.ts";
import { EMPTY_REVISION } from "./kv/queries.ts";
import { RECORD_KIND, type RecordHeader } from "./record.ts";
import { firstRevisionAfterGap } from "./successor.ts";

const revision = integer(EMPTY_REVISION, Number.MAX_SAFE_INTEGER);

const snapshotFields = {
  /** The index of the last entry that the snapshot includes (S). */
  lastIncludedIndex: uint,
  /** The random ID that the snapshot's chunks carry. */
  attemptId: uint,
  /** The total size of the chunks' contents, in bytes. */
  bytes: uint,
  /** The revision of the store in the snapshot. */
  revision,
};
/** The schema of the payload of a snapshot record. */
export const snapshotPayload = struct(snapshotFields);
/** The declaration that all chunks of a snapshot are in the log. */
export type SnapshotDeclaration = ValueOf<typeof snapshotPayload>;

/** The schema of the payload of a clear record, which has the revision of the empty store. */
export const clearPayload = struct({ revision });

/** The schema of {@link StoreState}, as stored in a segment header. */
export const storeState = struct({
  /** The index of the store's first command, or 0 if the store has never been used. */
  firstCommandIndex: uint,
  /** The revision before that command. It is above 1 if the cluster was restored before. */
  firstRevision: revision,
  /** The latest clear record, with the revision of the empty store, or null if there is none. */
  clear: nullable(struct({ index: uint, timeMs: uint, revision })),
  /** The latest snapshot since that record, or null if a service starts from an empty store. */
  snapshot: nullable(
    struct({
      ...snapshotFields,
      /** The index of the snapshot record (E). */
      recordIndex: uint,
      /** The timestamp of the snapshot record, in milliseconds since the Unix epoch. */
      timeMs: uint,
    }),
  ),
});
/** Where in the log the store begins. It is immutable, so every change creates a new object. */
export type StoreState = ValueOf<typeof storeState>;

/** The store of a new cluster. */
export const UNUSED_STORE: StoreState = {
  firstCommandIndex: 0,
  firstRevision: EMPTY_REVISION,
  clear: null,
  snapshot: null,
};

/** Reports whether the store has ever had a command. Until then, it needs no part of the log. */
export function isStoreUsed({ firstCommandIndex }: StoreState): boolean {
  return firstCommandIndex > 0;
}

/**
 * Returns the index after which a new service starts to read the log (S). The leader never trims
 * a later entry of a store that has been used. The result is 0 for an unused store.
 */
export function lastIncludedIndexOf({ firstCommandIndex, clear, snapshot }: StoreState): LogIndex {
  return snapshot?.lastIncludedIndex ?? clear?.index ?? Math.max(0, firstCommandIndex - 1);
}

/** Returns the index up to which a new service must read the log before it has a store (E). */
export function loadedIndexOf(store: StoreState): LogIndex {
  return store.snapshot?.recordIndex ?? lastIncludedIndexOf(store);
}

/** Returns the revision that the store has at index S. */
export function startRevisionOf({ firstRevision, clear, snapshot }: StoreState): number {
  return snapshot?.revision ?? clear?.revision ?? firstRevision;
}

/**
 * Returns the reason why the store cannot be loaded from a log, or null if the log has all that a
 * service needs. Such a store is called incomplete. The leader never trims that far, but a log can
 * begin too late if it comes from a partial backup, or from a follower that was still catching up.
 *
 * The end of the log does not matter, because a state only ever learns of a snapshot from the
 * snapshot record itself. That includes the state of a backup (`seedStoreState`).
 *
 * @param store - The state at the end of the log.
 * @param firstIndex - The index of the log's oldest readable entry.
 */
export function incompleteReasonOf(store: StoreState, firstIndex: LogIndex): string | null {
  if (!isStoreUsed(store) || firstIndex <= lastIncludedIndexOf(store) + 1) return null;
  return `the log begins at index ${firstIndex}, and has no snapshot that includes all earlier commands`;
}

/**
 * Returns the first state of a backup that lacks the start of the log, so that applying the records
 * from `index` on reproduces `later`.
 *
 * Whatever happened from `index` on is left out, because its own record adds it. The result has no
 * snapshot, because the record of every usable snapshot is still to come. The state is therefore
 * true wherever the backup ends, even if that is before the latest snapshot.
 *
 * @param later - The cluster's state at some time after `index` was committed.
 */
export function seedStoreState(later: StoreState, index: LogIndex): StoreState {
  const { firstCommandIndex, firstRevision, clear } = later;
  return {
    firstCommandIndex: firstCommandIndex < index ? firstCommandIndex : 0,
    firstRevision,
    clear: clear !== null && clear.index < index ? clear : null,
    snapshot: null,
  };
}

/** The payloads that change a {@link StoreState}. The kind of the record says which is set. */
export interface StoreControl {
  /** The declaration of a complete snapshot. */
  readonly snapshot?: SnapshotDeclaration;
  /** The deletion of the store's contents, with the revision at which the empty store begins. */
  readonly clear?: ValueOf<typeof clearPayload>;
  /** The time from which a successor record's jump was derived. See `Predecessor.clockMs`. */
  readonly jump?: Pick<Predecessor, "clockMs">;
}

/**
 * Returns the state after a record, or the same object if the record has no effect.
 *
 * A snapshot record has an effect only if it is newer than the current snapshot or clear record,
 * because the log may already be trimmed up to that. It must not claim entries that follow the
 * record, because those entries could then be trimmed although no snapshot includes them.
 */
export function applyStoreRecord(
  store: StoreState,
  { kind, firstIndex: index, lastIndex, timeMs }: RecordHeader,
  { snapshot, clear, jump }: StoreControl,
): StoreState {
  if (!isStoreUsed(store)) {
    if (kind === RECORD_KIND.command) return { ...store, firstCommandIndex: index };
    // The previous cluster may have used the store in the lost part of the log. A store that is in
    // use skips those revisions itself, when its service applies this record.
    if (jump === undefined) return store;
    return { ...store, firstRevision: firstRevisionAfterGap({ gapEnd: lastIndex, ...jump }) };
  }
  if (clear !== undefined) return { ...store, clear: { index, timeMs, ...clear }, snapshot: null };
  if (snapshot === undefined) return store;
  const { lastIncludedIndex } = snapshot;
  if (lastIncludedIndex <= lastIncludedIndexOf(store) || lastIncludedIndex >= index) return store;
  return { ...store, snapshot: { ...snapshot, recordIndex: index, timeMs } };
}

/** The size of the attempt ID (8 bytes) and the counter (4 bytes) with which a chunk begins. */
const CHUNK_HEADER_BYTES = 12;

/** The payload of a chunk record. */
export interface SnapshotChunk {
  /** The random ID of the attempt to write the snapshot. It is below 2^53. */
  readonly attemptId: number;
  /** The position of the chunk in its snapshot, counted from 0. */
  readonly counter: number;
  readonly content: Uint8Array;
}

/** Encodes a chunk in a new buffer. */
export function encodeChunk({ attemptId, counter, content }: SnapshotChunk): Uint8Array {
  const bytes = new Uint8Array(CHUNK_HEADER_BYTES + content.length);
  writeU64(bytes, 0, attemptId);
  writeU32(bytes, 8, counter);
  bytes.set(content, CHUNK_HEADER_BYTES);
  return bytes;
}

/** Decodes a chunk, whose content is a view of `payload`. Returns null if it is too short. */
export function decodeChunk(payload: Uint8Array): SnapshotChunk | null {
  if (payload.length < CHUNK_HEADER_BYTES) return null;
  const content = payload.subarray(CHUNK_HEADER_BYTES);
  return { attemptId: readU64(payload, 0), counter: readU32(payload, 8), content };
}
