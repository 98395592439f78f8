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
const TERMS = 1_000;

/** Where the own entries of a child begin whose parent's log ended at `index`: behind a multiple of
 *  a thousand million. */
export function successorStartIndex(index: LogIndex): LogIndex {
  return (Math.floor(index / 1_000_000_000) + 1) * 1_000_000_000 + 1;
}

/** Returns the ranges of indexes that restores and recoveries have skipped, oldest first. */
export function indexGaps(
  parent: BootstrapRecord["predecessor"],
): readonly { readonly from: LogIndex; readonly to: LogIndex }[] {
  const ends = parent === null ? [] : [...parent.earlierIndexes, parent.index];
  return ends.map((end) => ({ from: end + 1, to: successorStartIndex(end) - 1 }));
}

/** How many entries there are behind `after`, up to `to`: none has an index of a gap. */
export function countEntriesBetween(
  parent: BootstrapRecord["predecessor"],
  after: LogIndex,
  to: LogIndex,
): number {
  const gaps = indexGaps(parent);
  const missing = gaps.map((gap) => Math.min(to, gap.to) - Math.max(after, gap.from - 1));
  return missing.reduce((entries, count) => entries - Math.max(0, count), to - after);
}

/** Whether a cluster was founded on what another one had added to its log, be it by way of a third.
 *  Two that were founded on the same are none of each other's. */
export function isSuccessorOf(
  { cluster, predecessor: parent }: BootstrapRecord,
  of: BootstrapRecord,
): boolean {
  if (parent === null || cluster !== of.cluster || parent.clusterId !== logIdOf(of)) return false;
  return of.predecessor === null || parent.earlierIndexes.includes(of.predecessor.index);
}

/** Which of two clusters is a child of the other; null: neither. */
export function whichIsSuccessor(
  one: BootstrapRecord | null,
  two: BootstrapRecord | null,
): 0 | 1 | null {
  if (one === null || two === null) return null;
  if (isSuccessorOf(one, two)) return 0;
  return isSuccessorOf(two, one) ? 1 : null;
}

/** Appends a child's first record where its founder has none yet. `term`: that of the hard state;
 *  `timeMs`: of the newest record. Throws StorageDamage where the parent's log is not whole. */
export function maybeAppendSuccessorRecord(
  log: LogStore,
  founding: BootstrapRecord,
  term: Term,
  timeMs: WallMs,
): void {
  const { predecessor: parent } = founding;
  if (parent === null || log.lastIndex > parent.index) return;
  if (log.lastChecksum !== parent.checksum) {
    const reason = `the log ends at index ${log.lastIndex}, but entries up to ${parent.index} had been synced to disk`;
    throw new CorruptionError(reason, log.activeSegmentName, 0);
  }
  const { members = [] } = initialStateOf(founding).configurations[0] ?? {};
  const head = {
    firstIndex: parent.index + 1,
    term: Math.max(term, parent.term) + TERMS,
    kind: RECORD_KIND.configuration,
    timeMs,
    clientId: NO_CLIENT,
    firstSequence: successorStartIndex(parent.index) - 1,
  };
  log.append(encodeRecord(head, encodePayloads([encodeMembers(members)]), parent.checksum));
}
