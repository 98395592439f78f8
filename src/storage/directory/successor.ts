/** A cluster that was founded on the log of another one, its *child*.
 *
 *      the parent's records, as they are     one record of the child      what it adds
 *      1 ........................ 931,077    931,078 .. 1,000,000,000     1,000,000,001 ...
 *
 *  That record, the child's only voter as a configuration, covers a gap of indexes and begins a
 *  term far above: so no index, token or request that the parent's clients were told of can mean
 *  something else here, however far the parent went on. What the parent had decided about keeping
 *  its log ends there. */

import type { BootstrapRecord, LogIndex, Term, WallMs } from "../../base/types.ts";
import { CorruptionError } from "../../os/disk.ts";
import { encodeMembers } from "../../protocol/control-command.ts";
import { encodePayloads, encodeRecord, NO_CLIENT, RECORD_KIND } from "../../protocol/record.ts";
import type { LogStore } from "../log/store.ts";
import { initialStateOf, logIdOf } from "./cluster-id.ts";

/** The child's first term is so far above the parent's last. */
const SUCCESSOR_TERM_GAP = 1_000;

/** Where the own entries of a child begin whose parent's log ended at `index`: behind a multiple of
 *  a thousand million. */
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

/** How many entries there are behind `after`, up to `to`: none has an index of a gap. */
export function countEntriesBetween(
  predecessor: BootstrapRecord["predecessor"],
  after: LogIndex,
  to: LogIndex,
): number {
  const gaps = indexGaps(predecessor);
  const missing = gaps.map((gap) => Math.min(to, gap.to) - Math.max(after, gap.from - 1));
  return missing.reduce((entries, count) => entries - Math.max(0, count), to - after);
}

/** Whether a cluster was founded on what another one had added to its log, be it by way of a third.
 *  Two that were founded on the same are none of each other's. */
export function isSuccessorOf(
  { cluster, predecessor }: BootstrapRecord,
  other: BootstrapRecord,
): boolean {
  if (predecessor === null || cluster !== other.cluster || predecessor.clusterId !== logIdOf(other))
    return false;
  return other.predecessor === null || predecessor.earlierIndexes.includes(other.predecessor.index);
}

/** Which of two clusters is a child of the other; null: neither. */
export function whichIsSuccessor(
  first: BootstrapRecord | null,
  second: BootstrapRecord | null,
): 0 | 1 | null {
  if (first === null || second === null) return null;
  if (isSuccessorOf(first, second)) return 0;
  return isSuccessorOf(second, first) ? 1 : null;
}

/** Appends a child's first record where its founder has none yet. `term`: that of the hard state;
 *  `timeMs`: of the newest record. Throws StorageDamage where the parent's log is not whole. */
export function maybeAppendSuccessorRecord(
  log: LogStore,
  bootstrapRecord: BootstrapRecord,
  term: Term,
  timeMs: WallMs,
): void {
  const { predecessor } = bootstrapRecord;
  if (predecessor === null || log.lastIndex > predecessor.index) return;
  if (log.lastChecksum !== predecessor.checksum) {
    const reason = `the log ends at index ${log.lastIndex}, but entries up to ${predecessor.index} had been synced to disk`;
    throw new CorruptionError(reason, log.activeSegmentName, 0);
  }
  const { members = [] } = initialStateOf(bootstrapRecord).configurations[0] ?? {};
  const fields = {
    firstIndex: predecessor.index + 1,
    term: Math.max(term, predecessor.term) + SUCCESSOR_TERM_GAP,
    kind: RECORD_KIND.configuration,
    timeMs,
    clientId: NO_CLIENT,
    firstSequence: successorStartIndex(predecessor.index) - 1,
  };
  log.append(encodeRecord(fields, encodePayloads([encodeMembers(members)]), predecessor.checksum));
}
