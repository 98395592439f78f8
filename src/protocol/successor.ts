/**
 * Defines how a successor cluster continues the log of its predecessor. A successor is a cluster
 * that `raft restore` or `raft recover` creates from the log of another cluster.
 *
 *     predecessor's records    successor's first record    successor's entries
 *     1 ... 931,077            931,078 ... G (the gap)     G + 1 ...
 *
 * The successor's first record is a configuration with a single voter. It skips a large range of
 * indexes and terms, because the predecessor may have continued beyond the inherited log. An index
 * or fencing token that the predecessor gave to a client therefore never gets a second meaning. The
 * record also resets the retention policy. storage/directory/successor-record.ts appends it.
 *
 * G comes from the clock, because two restores of one backup share no other state. It grows faster
 * than a log does, so it also exceeds the indexes of every earlier successor.
 */

import type { BootstrapRecord, LogIndex, Predecessor, WallMs } from "../base/types.ts";
import { logIdOf } from "./cluster-id.ts";
import { MAX_EARLIER_INDEXES } from "./schemas.ts";

/**
 * The rate at which the end of a new gap grows with the clock. A cluster would have to average more
 * than 4 million entries per second since its restore to overtake the next restore. A higher rate
 * would reach 2^53 sooner. The value is frozen, because bootstrap records use it as a unit.
 */
const INDEXES_PER_MS = 4_000;
/** The time that corresponds to index 0. */
const MIN_CLOCK_MS = Date.UTC(2020, 0);
/** The last time from which a gap is derived. It leaves over 10^14 indexes below `GAP_END_TAG`. */
const MAX_CLOCK_MS = Date.UTC(2090, 0);
/** A gap that does not come from the clock ends at the next multiple of this number. */
const DEFAULT_GAP_UNIT = 1_000_000_000;
/**
 * The offset that marks a value in `Predecessor.earlierIndexes` as the end of a gap. The ends have
 * no field of their own, because release 1.1.0 must be able to decode and hash a bootstrap record.
 */
const GAP_END_TAG = 9e15;

/** An inclusive range of indexes that a restore or recovery has skipped. */
export interface IndexGap {
  readonly from: LogIndex;
  readonly to: LogIndex;
}

/**
 * Returns the last index of the gap of a successor that is created at `nowMs`.
 *
 * @param lastIndex - The highest index that the predecessor is known to have used.
 * @returns Null if the clock is too early to skip any index after `lastIndex`, or is after 2089.
 */
export function gapEndFromClock(lastIndex: LogIndex, nowMs: WallMs): LogIndex | null {
  const end = Math.floor(nowMs - MIN_CLOCK_MS) * INDEXES_PER_MS;
  return end > lastIndex + 1 && nowMs < MAX_CLOCK_MS ? end : null;
}

/**
 * Returns the end of the gap after `lastIndex` if the clock is unusable. Releases up to 1.1.0
 * always chose this index.
 */
export function defaultGapEnd(lastIndex: LogIndex): LogIndex {
  return (Math.floor(lastIndex / DEFAULT_GAP_UNIT) + 1) * DEFAULT_GAP_UNIT;
}

/** Returns the index of the first new entry in a restored or recovered cluster. */
export function successorStartIndex(predecessor: Predecessor): LogIndex {
  return indexGaps(predecessor).at(-1)!.to + 1;
}

/**
 * Encodes gaps for a bootstrap record. Each gap becomes its tagged end, unless that is the default,
 * followed by the index before the gap. The oldest gaps are omitted if the list is too long.
 *
 * @param gaps - The gaps in the inherited log, oldest first, followed by the successor's own gap.
 */
export function encodeIndexGaps(
  gaps: readonly IndexGap[],
): Pick<Predecessor, "index" | "earlierIndexes"> {
  const values = gaps.flatMap(({ from, to }) =>
    to === defaultGapEnd(from - 1) ? [from - 1] : [GAP_END_TAG + to / INDEXES_PER_MS, from - 1],
  );
  const index = values.pop()!;
  if (values.length > MAX_EARLIER_INDEXES) return encodeIndexGaps(gaps.slice(1));
  return { index, earlierIndexes: values };
}

/** Returns the ranges of indexes that restores and recoveries have skipped, oldest first. */
export function indexGaps(predecessor: Predecessor | null): readonly IndexGap[] {
  const values = predecessor === null ? [] : [...predecessor.earlierIndexes, predecessor.index];
  return values.flatMap((value, position) => {
    if (value >= GAP_END_TAG && position < values.length - 1) return [];
    const taggedEnd = ((values[position - 1] ?? 0) - GAP_END_TAG) * INDEXES_PER_MS;
    return { from: value + 1, to: taggedEnd > 0 ? taggedEnd : defaultGapEnd(value) };
  });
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
  const inherited = indexGaps(predecessor).slice(0, -1);
  return inherited.some(({ from, to }) => from === otherGap.from && to === otherGap.to);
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
