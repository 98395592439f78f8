/**
 * Defines how state machines affect the size of the log: the space that stays free for their
 * snapshots, the default size limit, and when another snapshot is worth its cost. Performs no I/O.
 *
 * A state machine releases log only by first appending a snapshot, so the disk must never be
 * completely full. On a small disk, the space that the log can use is divided like this:
 *
 *     0           1/4         1/3             1/2                                  1
 *     |------------|-----------|---------------|------------- headroom ------------|
 *                  default     the leader asks  only snapshots
 *                  size limit  for a snapshot   are accepted
 *
 * On a large disk, the headroom and the default size limit stop at fixed sizes.
 */

import {
  lastIncludedIndexOf,
  type StateMachineRow,
  type StateMachineTable,
} from "../../protocol/state-machines.ts";
import type { LogStore } from "../../storage/log/store.ts";

/** The size of the newest part of the log, which is not cleaned, if the disk is large enough. */
const DEFAULT_LIMIT_BYTES = 256e6;
/** The largest share of the log's disk space that the default size limit uses. */
const DEFAULT_LIMIT_FRACTION = 0.25;
/** The space that a cleaning must free, as a multiple of the size of its copies. */
export const MIN_CLEANING_FACTOR = 2;
/** The same on a disk that is filling up. */
const MIN_URGENT_CLEANING_FACTOR = 1.25;
/** The part of the headroom that does not depend on earlier snapshots. It covers the first ones. */
const BASE_HEADROOM_BYTES = 128e6;
/**
 * The factor by which a state can grow between two snapshots. A replica writes a snapshot once the
 * commands are four times as large as the last one, and all of those commands may add to the state.
 */
const MAX_STATE_GROWTH = 5;
/** Twice the growth of the log after which a replica writes the snapshot of a small state. */
const OVERDUE_MARGIN_BYTES = 32e6;
/** The allowance for the headers of chunks, as a multiple of the size of their contents. */
const CHUNK_OVERHEAD_FACTOR = 1.1;
/** The smallest amount of log whose release justifies a snapshot on a nearly full disk. */
const MIN_GAIN_BYTES = 65_536;
/** The bounds of the wait for a snapshot. A running replica begins to write within about 20 s. */
const MIN_GRACE_MS = 60_000;
const MAX_GRACE_MS = 600_000;
/** The speed at which a slow replica writes a snapshot, which is 5 MB/s. */
const SLOW_BYTES_PER_MS = 5_000;

type Log = Pick<LogStore, "state" | "closedSegments" | "recordBytes" | "copiedBytes">;

/**
 * Returns the state machine that needs the oldest entries, which is the one with the lowest S.
 * Returns undefined if there is no state machine.
 */
export function oldestStateMachine({ rows }: StateMachineTable): StateMachineRow | undefined {
  return rows.toSorted((a, b) => lastIncludedIndexOf(a) - lastIncludedIndexOf(b))[0];
}

/**
 * Returns the disk space that only snapshots, the copies of a cleaning and the commands that shrink
 * the key-value store may use, in bytes. It is 0 without a state machine.
 *
 * The headroom is enough for a new snapshot of every state machine. It never exceeds the size of
 * the log, because the log contains every state, and so it takes at most half of a small disk.
 */
export function snapshotHeadroomBytes(log: Pick<Log, "state" | "recordBytes">): number {
  const table = log.state.summary.stateMachines;
  if (table.rows.length === 0) return 0;
  return Math.min(log.recordBytes, BASE_HEADROOM_BYTES + MAX_STATE_GROWTH * snapshotBytesOf(table));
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
export function snapshotGraceMs(logBytes: number): number {
  return Math.min(Math.max(logBytes / SLOW_BYTES_PER_MS, MIN_GRACE_MS), MAX_GRACE_MS);
}

/** Reports whether a state machine retains so much log that a running replica would have acted. */
export function isSnapshotOverdue(row: StateMachineRow, log: Log): boolean {
  const snapshotBytes = snapshotBytesOf(log.state.summary.stateMachines);
  return bytesAfter(row, log) > MAX_STATE_GROWTH * snapshotBytes + OVERDUE_MARGIN_BYTES;
}

/**
 * Reports whether the log would become smaller if every state machine wrote a new snapshot. This is
 * false directly after they have done so, which keeps replicas from writing snapshots in a loop.
 */
export function wouldSnapshotsShrinkLog(oldest: StateMachineRow, log: Log): boolean {
  const snapshotBytes = snapshotBytesOf(log.state.summary.stateMachines);
  return bytesAfter(oldest, log) > CHUNK_OVERHEAD_FACTOR * snapshotBytes + MIN_GAIN_BYTES;
}

function snapshotBytesOf({ rows }: StateMachineTable): number {
  return rows.reduce((sum, { snapshot }) => sum + (snapshot?.bytes ?? 0), 0);
}

/**
 * Returns the size of the segments that begin after S, without the copies that are still needed. It
 * is a lower bound for the log that a new snapshot releases.
 */
function bytesAfter(row: StateMachineRow, log: Log): number {
  const { closedSegments } = log;
  const index = lastIncludedIndexOf(row);
  const recordBytes = log.recordBytes - copiedBytesAfter(row, log);
  if (index > (closedSegments.at(-1)?.lastIndex ?? 0)) return 0;
  return closedSegments
    .filter(({ firstIndex }) => firstIndex <= index)
    .reduce((bytes, segment) => bytes - segment.recordBytes, recordBytes);
}

/** Returns the size of the copies after S that are still needed. No snapshot releases them. */
export function copiedBytesAfter(row: StateMachineRow, log: Log): number {
  return log.state.summary.cleaning.index > lastIncludedIndexOf(row) ? log.copiedBytes : 0;
}
