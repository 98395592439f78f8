/**
 * Finds out what would free a full disk. Performs no I/O.
 *
 * The usual advice is a size limit, which diagnostics/disk-usage.ts derives from a few totals. Only
 * a node knows its segments, and so can tell whether that limit would free any of them.
 */

import type { LogIndex } from "../../base/types.ts";
import {
  CLEANING_REMEDY,
  type DiskRemedy,
  NO_FILE_REMEDY,
  noSpaceRemedy,
  SMALL_LOG_REMEDY,
  STORE_SNAPSHOT_REMEDY,
  trimRemedy,
  unlockRemedy,
} from "../../diagnostics/disk-remedies.ts";
import {
  type DiskUsage,
  MAX_RETAINED_FRACTION,
  maxRetainedBytes,
  suggestSizeLimit,
  writableLogBytes,
} from "../../diagnostics/disk-usage.ts";
import type { StateMachineRetention } from "../../diagnostics/request-failures.ts";
import type { Core } from "../../raft/core.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";
import { canCopy, cleaningLimitBytes, planCleaning, userBytesOf } from "./cleaning-plan.ts";
import { bytesFrom, clientBytesFrom, MIN_CLEANING_FACTOR } from "./store-space.ts";
import { firstNeededByStore, firstRetainedBySize } from "./trim-points.ts";

/** The state of a member whose disk is full. */
export interface FullDisk {
  readonly core: Core;
  readonly log: DiskLog;
  readonly usage: DiskUsage;
  /** The part of the log that the oldest head retains, or null if there is no head. */
  readonly head: StateMachineRetention | null;
  /** The space that a quorum has left for snapshots, copies and deletions. */
  readonly quorumBytes: number;
  /** Whether a cleaning by this node is about to free space. A follower cannot know of one. */
  readonly isFreeingSpace: boolean;
}

/** The facts that replace the advice to set a size limit. Without any, that advice stands. */
export interface FullDiskFindings {
  /** The state machine that keeps the disk full. */
  readonly stateMachine?: StateMachineRetention;
  readonly remedy?: DiskRemedy;
}

/** Returns the next step toward a writable disk. Steps that delete nothing come first. */
export function examineFullDisk(disk: FullDisk): FullDiskFindings {
  const { log, usage, head, quorumBytes } = disk;
  if (usage.diskBytes === 0 || usage.store?.retention.isIncomplete === true) return {};
  // The copies fill the disk only for a moment, which would mislead all of the checks below.
  if (disk.isFreeingSpace) return { remedy: CLEANING_REMEDY };
  const freesEnough = (firstEntry: LogIndex): boolean =>
    retainedBytesFrom(firstEntry, disk) <= maxRetainedBytes(usage);
  if (!freesEnough(Infinity)) return { remedy: SMALL_LOG_REMEDY };
  if (!log.acceptsEntries && usage.freeBytes < log.limits.minSegmentBytes)
    return { remedy: NO_FILE_REMEDY };
  const limitBytes = suggestSizeLimit(usage);
  const needsTrim = limitBytes === null || !isLimitAdvisable(limitBytes, disk);

  // If a quorum continues without this member, it does not learn of newer snapshots. If one is in
  // the way, the leader refuses the trim, or warns once the log is far beyond the limit.
  if (!log.acceptsEntries && quorumBytes > 0)
    return needsTrim ? { remedy: chooseTrim(Infinity, disk) } : {};

  if (isCleaningDue(disk)) return { remedy: CLEANING_REMEDY };
  if (head !== null && !freesEnough(head.firstIndex)) {
    // A size limit still trims up to the head, and cleans the rest if that has few user entries.
    const { userBytes } = head;
    if (needsTrim || MIN_CLEANING_FACTOR * userBytes > limitBytes || !fitsCopies(userBytes, disk))
      return examineStateMachine(head, disk);
  }
  if (!freesEnough(firstNeededByStore(log)))
    return { remedy: quorumBytes > 0 ? STORE_SNAPSHOT_REMEDY : noSpaceRemedy(null) };
  const firstNeeded = Math.min(firstNeededByStore(log), head?.firstIndex ?? Infinity);
  return needsTrim ? { remedy: chooseTrim(firstNeeded, disk) } : {};
}

/**
 * Returns the size that the log would have after a trim before `firstEntry`, in bytes.
 *
 * A stall can leave many records in a full member's memory. If a quorum continues without that
 * member, they count as little as the records that it has not received, because a further trim can
 * delete both.
 */
function retainedBytesFrom(firstEntry: LogIndex, { log, quorumBytes }: FullDisk): number {
  return bytesFrom(firstEntry, log) - (quorumBytes > 0 ? log.recordBytes - log.storedBytes : 0);
}

/** Chooses the smallest trim that leaves room for the log to grow, but not beyond `firstNeeded`. */
function chooseTrim(firstNeeded: LogIndex, disk: FullDisk): DiskRemedy {
  const { core, log, usage } = disk;
  const targetBytes = MAX_RETAINED_FRACTION * writableLogBytes(usage);
  let [before, retainedBytes] = [0, retainedBytesFrom(0, disk)];
  for (const { lastIndex, recordBytes } of log.closedSegments) {
    if (lastIndex >= Math.min(firstNeeded, core.commitIndex) || retainedBytes <= targetBytes) break;
    before = lastIndex + 1;
    retainedBytes -= recordBytes;
  }
  if (retainedBytes >= writableLogBytes(usage)) return SMALL_LOG_REMEDY;
  const userBytes = log.copiedBytes + log.clientBytes;
  return trimRemedy(before, userBytes - clientBytesFrom(before, log), userBytes);
}

function examineStateMachine(
  stateMachine: StateMachineRetention,
  { quorumBytes }: FullDisk,
): FullDiskFindings {
  const { name, isLocked } = stateMachine;
  if (quorumBytes === 0) return { stateMachine, remedy: noSpaceRemedy(name) };
  return isLocked ? { stateMachine, remedy: unlockRemedy(name) } : { stateMachine };
}

/**
 * Reports whether the suggested size limit, or a lower one that already applies, would make the
 * disk writable if no snapshot were in the way, and would delete about as much as users expect.
 */
function isLimitAdvisable(suggestedBytes: number, disk: FullDisk): boolean {
  const { core, log, usage } = disk;
  const policyBytes = log.state.summary.retention.policy.bytes;
  // The default size limit works by a cleaning.
  if (policyBytes === null && (usage.store?.limitBytes ?? Infinity) <= suggestedBytes)
    return fitsCopies(userBytesOf(log), disk);
  const bytes = Math.min(suggestedBytes, policyBytes ?? Infinity);
  const firstEntry = firstRetainedBySize({ bytes, ageMs: null }, log, core);
  // A trim that ends within the cleaned range only hides copies, and deletes no segment.
  if (retainedBytesFrom(firstEntry, disk) >= writableLogBytes(usage)) return false;
  if (bytes === policyBytes) return true;
  // If the log ends in snapshots or copies, a limit keeps those instead of the user entries.
  const expectedBytes = ((log.copiedBytes + log.clientBytes) * bytes) / log.recordBytes;
  return clientBytesFrom(firstEntry, log) >= expectedBytes / 2;
}

function isCleaningDue(disk: FullDisk): boolean {
  const { core, log, quorumBytes } = disk;
  const deps = { core, log, diskQuorum: { availableBytes: () => quorumBytes } };
  const plan = planCleaning(deps, cleaningLimitBytes(deps), firstNeededByStore(log), false);
  return plan !== null && fitsCopies(plan.copyBytes, disk);
}

function fitsCopies(userBytes: number, { quorumBytes, head }: FullDisk): boolean {
  return canCopy(userBytes, quorumBytes, head !== null);
}
