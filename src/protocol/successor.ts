/**
 * Defines how a successor cluster continues the log of its predecessor. A successor is a cluster
 * that `raft restore` or `raft recover` creates from the log of another cluster.
 *
 *     predecessor's records    successor's first record    successor's entries
 *     1 ... 931,077            931,078 ... 1,000,000,000   1,000,000,001 ...
 *
 * The successor's first record is a configuration with a single voter. It skips a large range of
 * indexes and terms, because the predecessor may have continued beyond the inherited log. An index
 * or fencing token that the predecessor gave to a client therefore never gets a second meaning. The
 * record also resets the retention policy. storage/directory/successor-record.ts appends it.
 */

import type { BootstrapRecord, LogIndex } from "../base/types.ts";
import { logIdOf } from "./cluster-id.ts";

/**
 * Returns the index of the first new entry in a cluster whose inherited log ends at `index`. The
 * result is one more than the next multiple of 1,000,000,000.
 */
export function successorStartIndex(index: LogIndex): LogIndex {
  return (Math.floor(index / 1_000_000_000) + 1) * 1_000_000_000 + 1;
}

/** Returns the ranges of indexes that restores and recoveries have skipped, oldest first. */
export function indexGaps(
  predecessor: BootstrapRecord["predecessor"],
): readonly { readonly from: LogIndex; readonly to: LogIndex }[] {
  const ends = predecessor === null ? [] : [...predecessor.earlierIndexes, predecessor.index];
  return ends.map((end) => ({ from: end + 1, to: successorStartIndex(end) - 1 }));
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
  return other.predecessor === null || predecessor.earlierIndexes.includes(other.predecessor.index);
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
