/**
 * Defines how the key-value store affects the size of the log: the space that stays free for its
 * snapshots, the default size limit, and when another snapshot is worth its cost. Performs no I/O.
 *
 * The store releases log only by first appending a snapshot, so the disk must never be
 * completely full. On a small disk, the space that the log can use is divided like this:
 *
 *     0           1/4         1/3             1/2                                  1
 *     |------------|-----------|---------------|------------- headroom ------------|
 *                  default     the leader asks  only snapshots
 *                  size limit  for a snapshot   are accepted
 *
 * On a large disk, the headroom and the default size limit stop at fixed sizes.
 */

import type { LogIndex } from "../../base/types.ts";
import type { StoreRetention } from "../../diagnostics/request-failures.ts";
import { incompleteReasonOf, isStoreUsed, lastIncludedIndexOf } from "../../formats/store-log.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";

/** The size of the newest part of the log, which is not cleaned, if the disk is large enough. */
const DEFAULT_LIMIT_BYTES = 256e6;
/** The largest share of the log's disk space that the default size limit uses. */
const DEFAULT_LIMIT_FRACTION = 0.25;
/** The space that a cleaning must free, as a multiple of the size of its copies. */
export const MIN_CLEANING_FACTOR = 2;
/** The same on a disk that is filling up. */
const MIN_URGENT_CLEANING_FACTOR = 1.25;
/** The part of the headroom that does not depend on earlier snapshots. It covers the first one. */
const BASE_HEADROOM_BYTES = 128e6;
/** The share of that part that the save of a state machine leaves for deletions and new files. */
const SAVE_MARGIN_FRACTION = 0.25;
/** The size of a request of a save that is too small to matter to the store's next snapshot. */
const MAX_SMALL_SAVE_BYTES = 65_536;
/**
 * The factor by which the store can grow between two snapshots. Its service writes one once the
 * commands are four times as large as the last, and all of those commands may add to the store.
 */
const MAX_STATE_GROWTH = 5;
/** Twice the growth of the log after which the service writes the snapshot of a small store. */
const OVERDUE_MARGIN_BYTES = 32e6;
/** The allowance for the headers of chunks, as a multiple of the size of their contents. */
const CHUNK_OVERHEAD_FACTOR = 1.1;
/** The smallest amount of log whose release justifies a snapshot on a nearly full disk. */
const MIN_GAIN_BYTES = 65_536;
/** The bounds of the wait for a snapshot. A running service begins to write within about 20 s. */
const MIN_GRACE_MS = 60_000;
const MAX_GRACE_MS = 600_000;
/** The speed at which a slow service writes a snapshot, which is 5 MB/s. */
const SLOW_BYTES_PER_MS = 5_000;

type Log = Pick<DiskLog, "state" | "closedSegments" | "recordBytes" | "copiedBytes">;
/** The parts of a log that tell how much of it the store and the user entries take. */
export type SizedLog = Log & Pick<DiskLog, "clientBytes">;

/** Describes the part of the log that the store keeps from being trimmed. Null if it is unused. */
export function storeRetentionOf(
  log: Log & Pick<DiskLog, "firstReadableIndex">,
): StoreRetention | null {
  const { store } = log.state.summary;
  if (!isStoreUsed(store)) return null;
  const index = lastIncludedIndexOf(store);
  const neededBytes = bytesFrom(index + 1, log);
  return {
    firstIndex: index + 1,
    retainedBytes: Math.max(0, neededBytes - copiedBytesAfterSnapshot(log)),
    isIncomplete: incompleteReasonOf(store, log.firstReadableIndex) !== null,
  };
}

/** Returns the size of the records that stay on disk after a trim before `firstEntry`. */
export function bytesFrom(firstEntry: LogIndex, log: Log): number {
  return log.closedSegments
    .filter(({ lastIndex }) => lastIndex < firstEntry)
    .reduce((bytes, { recordBytes }) => bytes - recordBytes, log.recordBytes);
}

/** Returns the part of {@link bytesFrom} that is in user entries. Copies do not count. */
export function clientBytesFrom(firstEntry: LogIndex, log: SizedLog): number {
  return log.closedSegments
    .filter(({ lastIndex }) => lastIndex < firstEntry)
    .reduce((bytes, { clientBytes }) => bytes - clientBytes, log.clientBytes);
}

/**
 * Returns the disk space that only snapshots, the copies of a cleaning and the commands that shrink
 * the key-value store may use, in bytes. It is 0 while the store is unused.
 *
 * The headroom is enough for a new snapshot. It never exceeds the size of the log, because the
 * log contains the whole store, and so it takes at most half of a small disk.
 */
export function snapshotHeadroomBytes(log: Pick<Log, "state" | "recordBytes">): number {
  if (!isStoreUsed(log.state.summary.store)) return 0;
  return Math.min(log.recordBytes, BASE_HEADROOM_BYTES + MAX_STATE_GROWTH * snapshotBytesOf(log));
}

/**
 * Returns the free space that a request needs if it saves a part of a state machine's snapshot in
 * the headroom. The store's own snapshot must still fit afterward, and includes what was saved.
 *
 * A node does not know the size of the store. It uses the size of the latest snapshot and of the
 * commands since, which is too high if those commands have replaced keys.
 *
 * The store may have just used its part of the headroom. If its latest snapshot allows trimming
 * half of the log, it needs no further one, so a small request must leave only the margin.
 */
export function minFreeBytesForSave(log: SizedLog, requestBytes: number): number {
  const first = lastIncludedIndexOf(log.state.summary.store) + 1;
  const userBytes = clientBytesFrom(first, log) + copiedBytesAfterSnapshot(log);
  const storeBytes = Math.max(bytesFrom(first, log) - userBytes, snapshotBytesOf(log));
  const marginBytes = SAVE_MARGIN_FRACTION * Math.min(log.recordBytes, BASE_HEADROOM_BYTES);
  const isReleased = bytesFrom(first, log) <= log.recordBytes / 2;
  if (isReleased && requestBytes <= MAX_SMALL_SAVE_BYTES) return requestBytes + marginBytes;
  return requestBytes + CHUNK_OVERHEAD_FACTOR * (storeBytes + requestBytes) + marginBytes;
}

/**
 * Returns the disk space that a new snapshot can count on, in bytes. Commands may fill half of a
 * small disk while the snapshot is being written.
 *
 * @param availableBytes - The number of bytes by which the log can still grow, or Infinity.
 */
export function snapshotRoomBytes(log: Pick<Log, "recordBytes">, availableBytes: number): number {
  return Math.min(availableBytes, Math.floor((log.recordBytes + availableBytes) / 2));
}

/**
 * Reports whether a cleaning is worth its cost. The ratio limits the writes of all cleanings to the
 * size of the entries that they delete, and leaves a log alone that is mostly user entries.
 *
 * @param freedBytes - The size of the segments that the cleaning deletes.
 * @param copyBytes - The size of the user entries that it must copy.
 * @param spareBytes - The number of bytes by which the log can grow before it reaches the headroom.
 */
export function isWorthCleaning(
  freedBytes: number,
  copyBytes: number,
  spareBytes: number,
): boolean {
  // A small gain is better than a full disk.
  const factor = isCleaningUrgent(copyBytes, spareBytes)
    ? MIN_URGENT_CLEANING_FACTOR
    : MIN_CLEANING_FACTOR;
  return freedBytes > factor * copyBytes;
}

/** Reports whether copies might soon no longer fit. See {@link isWorthCleaning} for the sizes. */
export function isCleaningUrgent(copyBytes: number, spareBytes: number): boolean {
  return Math.max(spareBytes, 0) < 2 * copyBytes;
}

/**
 * Returns the default size limit in bytes.
 *
 * @param availableBytes - The number of bytes by which the log can still grow, or Infinity.
 */
export function defaultLimitBytes(log: Log, availableBytes: number): number {
  const shareBytes = DEFAULT_LIMIT_FRACTION * (log.recordBytes + availableBytes);
  return Math.min(DEFAULT_LIMIT_BYTES, Math.ceil(shareBytes));
}

/**
 * Returns the time for which the leader waits for a snapshot before it warns the operator. The
 * state may be as large as the log, and a snapshot of gigabytes takes minutes.
 */
export function snapshotTimeoutMs(logBytes: number): number {
  return Math.min(Math.max(logBytes / SLOW_BYTES_PER_MS, MIN_GRACE_MS), MAX_GRACE_MS);
}

/** Reports whether the store retains so much log that a running service would have acted. */
export function isSnapshotOverdue(log: Log): boolean {
  return bytesAfterSnapshot(log) > MAX_STATE_GROWTH * snapshotBytesOf(log) + OVERDUE_MARGIN_BYTES;
}

/**
 * Reports whether the log would become smaller if the store wrote a new snapshot. This is false
 * directly after it has done so, which keeps a service from writing snapshots in a loop.
 */
export function wouldSnapshotShrinkLog(log: Log): boolean {
  return bytesAfterSnapshot(log) > CHUNK_OVERHEAD_FACTOR * snapshotBytesOf(log) + MIN_GAIN_BYTES;
}

function snapshotBytesOf({ state }: Pick<Log, "state">): number {
  return state.summary.store.snapshot?.bytes ?? 0;
}

/**
 * Returns the size of the segments that begin after S, without the copies that are still needed. It
 * is a lower bound for the log that a new snapshot releases.
 */
function bytesAfterSnapshot(log: Log): number {
  const { closedSegments } = log;
  const { store } = log.state.summary;
  const index = lastIncludedIndexOf(store);
  const recordBytes = log.recordBytes - copiedBytesAfterSnapshot(log);
  if (!isStoreUsed(store) || index > (closedSegments.at(-1)?.lastIndex ?? 0)) return 0;
  return closedSegments
    .filter(({ firstIndex }) => firstIndex <= index)
    .reduce((bytes, segment) => bytes - segment.recordBytes, recordBytes);
}

/** Returns the size of the copies after S that are still needed. No snapshot releases them. */
function copiedBytesAfterSnapshot({ state, copiedBytes }: Log): number {
  const { cleaning, store } = state.summary;
  return cleaning.index > lastIncludedIndexOf(store) ? copiedBytes : 0;
}
