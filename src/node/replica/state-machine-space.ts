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
import type { RetentionUnset } from "../../protocol/status-report.ts";
import type { LogStore } from "../../storage/log/store.ts";

/** The size limit of a log that holds only state machines, if the disk is large enough. */
const DEFAULT_LIMIT_BYTES = 256e6;
/** The largest share of the log's disk space that the default size limit uses. */
const DEFAULT_LIMIT_FRACTION = 0.25;
/**
 * The log size from which a node warns that the log grows without a limit, as a share of the
 * default size limit. That default is turned off once the log has a user entry or a consumer.
 */
const WARNING_FRACTION = 0.25;
const MEGABYTE = 1e6;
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

type Log = Pick<LogStore, "state" | "closedSegments" | "recordBytes" | "firstReadableIndex">;

/** Reports whether the log has ever had a state machine, so that it may contain commands. */
export function hasHadStateMachine({ rows, lastDeleteIndex }: StateMachineTable): boolean {
  return rows.length > 0 || lastDeleteIndex > 0;
}

/**
 * Returns the state machine that needs the oldest entries, which is the one with the lowest S.
 * Returns undefined if there is no state machine.
 */
export function oldestStateMachine({ rows }: StateMachineTable): StateMachineRow | undefined {
  return rows.toSorted((a, b) => lastIncludedIndexOf(a) - lastIncludedIndexOf(b))[0];
}

/**
 * Returns the disk space that only snapshots may use, in bytes. It is 0 without a state machine.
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
 * Returns why the default size limit does not apply to a log that has had a state machine and has
 * no retention policy. Returns null if the limit applies.
 *
 * The answer covers the whole log, including uncommitted entries, and a trim deletes only committed
 * entries. A user entry that arrives later therefore follows everything that the limit deletes.
 */
export function defaultLimitObstacle(log: Log): RetentionUnset["cause"] | null {
  if (log.state.summary.lastClientIndex >= log.firstReadableIndex) return "user entry";
  return hasConsumer(log) ? "consumer" : null;
}

function hasConsumer({ state }: Log): boolean {
  return [...state.leases.active].some(({ offset }) => offset !== null);
}

/**
 * Describes a log whose state machines will fill the disk, because a user entry or a consumer has
 * turned the default size limit off. Returns undefined for any other log, and for a small one.
 *
 * A trim deletes the start of the log, so it cannot delete commands and spare earlier user entries.
 * Only the operator can decide between them.
 *
 * @param availableBytes - The number of bytes by which the log can still grow, or Infinity.
 */
export function findRetentionUnset(log: Log, availableBytes: number): RetentionUnset | undefined {
  const { retention, stateMachines, lastClientIndex } = log.state.summary;
  const oldest = oldestStateMachine(stateMachines);
  if (retention.index > 0 || oldest === undefined) return undefined;
  const megabytes = Math.max(1, Math.floor(defaultLimitBytes(log, availableBytes) / MEGABYTE));
  const suggestedLimitBytes = megabytes * MEGABYTE;
  if (log.recordBytes < WARNING_FRACTION * suggestedLimitBytes) return undefined;
  const cause = defaultLimitObstacle(log);
  if (cause === null) return undefined;
  const canTrim = !hasConsumer(log) && lastClientIndex <= lastIncludedIndexOf(oldest);
  const trimBefore = canTrim ? lastClientIndex + 1 : null;
  return { cause, logBytes: log.recordBytes, suggestedLimitBytes, trimBefore };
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

/** Returns the size of the segments that begin after S, a lower bound for the log after S. */
function bytesAfter(row: StateMachineRow, { closedSegments, recordBytes }: Log): number {
  const index = lastIncludedIndexOf(row);
  if (index > (closedSegments.at(-1)?.lastIndex ?? 0)) return 0;
  return closedSegments
    .filter(({ firstIndex }) => firstIndex <= index)
    .reduce((bytes, segment) => bytes - segment.recordBytes, recordBytes);
}
