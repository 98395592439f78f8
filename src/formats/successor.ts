/**
 * Defines how a successor cluster continues the log of its predecessor. A successor is a cluster
 * that `raft restore` or `raft recover` creates from the log of another cluster.
 *
 *     predecessor's records    successor's first record    successor's entries
 *     1 ... 931,077            931,078 ... G (the gap)     G + 1 ...
 *
 * The successor's first record is a configuration with a single voter. It skips a large range of
 * indexes and terms, because the predecessor may have continued beyond the inherited log. An index
 * that the predecessor gave to a client therefore never gets a second meaning. The
 * record also resets the retention policy. storage/recovery/successor-record.ts appends it.
 *
 * G comes from the clock, because two restores of one backup share no other state. It grows faster
 * than a log does, so it also exceeds the indexes of every earlier successor.
 *
 * The revisions of the key-value store jump for the same reason, and to the same moment. They grow
 * more slowly with the clock, because some clients of etcd write numbers with only 14 digits.
 */

import type { BootstrapRecord, IndexGap, LogIndex, Predecessor, WallMs } from "../base/types.ts";
import { logIdOf } from "./cluster-id.ts";

/**
 * The rate at which the end of a new gap grows with the clock. A cluster would have to average more
 * than 4 million entries per second since its restore to overtake the next restore. A higher rate
 * would reach 2^53 sooner.
 */
const INDEXES_PER_MS = 4_000;
/**
 * The rate at which the revision after a jump grows with the clock. A store would have to average
 * 50,000 revisions per second to overtake the next restore. Revisions stay below 10^14 until 2083.
 */
const REVISIONS_PER_MS = 50;
/** The time that corresponds to index 0 and revision 0. */
const MIN_CLOCK_MS = Date.UTC(2020, 0);
/** The last time from which a gap is derived. It leaves over 10^14 indexes below 2^53. */
const MAX_CLOCK_MS = Date.UTC(2090, 0);
/** The approximate length of a gap if the clock is unusable. */
const CLOCKLESS_GAP_INDEXES = 1_000_000_000;
/** The number of revisions that the store skips if the clock gives no higher revision. */
export const CLOCKLESS_GAP_REVISIONS = 1_000_000_000;

/**
 * Returns the last index of the gap of a successor that is created at `nowMs`.
 *
 * @param lastIndex - The highest index that the predecessor is known to have used.
 * @returns Null if the clock is too early to skip any index after `lastIndex`, or is after 2089.
 */
export function gapEndFromClock(lastIndex: LogIndex, nowMs: WallMs): LogIndex | null {
  const end = Math.floor(nowMs - MIN_CLOCK_MS) * INDEXES_PER_MS;
  return end <= lastIndex + 1 || nowMs >= MAX_CLOCK_MS ? null : end;
}

/**
 * Returns the last index of the gap after `lastIndex` if the clock is unusable. The result is a
 * round number, and skips at least half a billion indexes. Two restores of one backup get the same
 * result, which is why the commands use it only with `--ignore-clock`.
 */
export function gapEndWithoutClock(lastIndex: LogIndex): LogIndex {
  return (Math.round(lastIndex / CLOCKLESS_GAP_INDEXES) + 1) * CLOCKLESS_GAP_INDEXES;
}

/** Returns the revision that corresponds to a time. It is 0 before 2020. */
export function revisionFromClock(timeMs: WallMs): number {
  return Math.max(0, Math.floor(timeMs - MIN_CLOCK_MS)) * REVISIONS_PER_MS;
}

/**
 * Returns the revision that corresponds to the time at which a successor was created, or 0 if the
 * clock was unusable. The time is that of the gap, because the commands have checked that clock.
 */
export function successorRevision({ clockMs }: Pick<Predecessor, "clockMs">): number {
  return clockMs === null ? 0 : revisionFromClock(clockMs);
}

/**
 * Returns the revision at which a store begins that was still unused when a successor was created.
 * It grows with the end of the gap, even if the clock was unusable.
 */
export function firstRevisionAfterGap({
  gapEnd,
  clockMs,
}: Pick<Predecessor, "gapEnd" | "clockMs">): number {
  if (clockMs !== null) return revisionFromClock(clockMs);
  return Math.floor(gapEnd / INDEXES_PER_MS) * REVISIONS_PER_MS + CLOCKLESS_GAP_REVISIONS;
}

/** Returns the index of the first new entry in a restored or recovered cluster. */
export function successorStartIndex(predecessor: Predecessor): LogIndex {
  return predecessor.gapEnd + 1;
}

/** Returns the ranges of indexes that restores and recoveries have skipped, oldest first. */
export function indexGaps(predecessor: Predecessor | null): readonly IndexGap[] {
  if (predecessor === null) return [];
  return [...predecessor.earlierGaps, { from: predecessor.index + 1, to: predecessor.gapEnd }];
}

/**
 * Counts the entries in the index range (`after`, `to`], without indexes that a restore skipped.
 */
export function countEntriesBetween(
  predecessor: BootstrapRecord["predecessor"],
  after: LogIndex,
  to: LogIndex,
): number {
  const gaps = indexGaps(predecessor);
  const missing = gaps.map((gap) => Math.min(to, gap.to) - Math.max(after, gap.from - 1));
  return missing.reduce((entries, count) => entries - Math.max(0, count), to - after);
}

/**
 * Reports whether the first cluster was restored or recovered from `other`, directly or through
 * intermediate clusters. Two clusters that were restored from the same log are unrelated.
 */
export function isSuccessorOf(
  { cluster, predecessor }: BootstrapRecord,
  other: BootstrapRecord,
): boolean {
  if (predecessor === null || cluster !== other.cluster || predecessor.clusterId !== logIdOf(other))
    return false;
  const otherGap = indexGaps(other.predecessor).at(-1);
  if (otherGap === undefined) return true;
  // Two restores of one backup differ only in where their gaps end.
  return predecessor.earlierGaps.some(
    ({ from, to }) => from === otherGap.from && to === otherGap.to,
  );
}

/** Returns 0 if `first` was restored or recovered from `second`, 1 for the reverse, else null. */
export function whichIsSuccessor(
  first: BootstrapRecord | null,
  second: BootstrapRecord | null,
): 0 | 1 | null {
  if (first === null || second === null) return null;
  if (isSuccessorOf(first, second)) return 0;
  return isSuccessorOf(second, first) ? 1 : null;
}
