/**
 * Finds out what would free a full disk. Performs no I/O.
 *
 * The usual advice is a size limit, which diagnostics/disk-usage.ts derives from a few totals. Only
 * a node knows its segments, and so can tell whether that limit would free any of them.
 */

import type { LogIndex } from "../../base/types.ts";
import {
  type DiskRemedy,
  noSpaceRemedy,
  SMALL_LOG_REMEDY,
  STORE_SNAPSHOT_REMEDY,
  trimRemedy,
  unlockRemedy,
} from "../../diagnostics/disk-remedies.ts";
import {
  type DiskUsage,
  maxRetainedBytes,
  suggestSizeLimit,
  targetLogBytes,
  writableLogBytes,
} from "../../diagnostics/disk-usage.ts";
import type { StateMachineRetention } from "../../diagnostics/request-failures.ts";
import type { Core } from "../../raft/core.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";
import { userBytesOf } from "./cleaning-plan.ts";
import { MAX_RESERVED_BYTES } from "./log-cleaner.ts";
import { bytesFrom, clientBytesFrom, MIN_CLEANING_FACTOR } from "./store-space.ts";
import { firstNeededByStore, firstRetainedBySize } from "./trim-points.ts";

/** The state of a member whose disk is full. */
export interface FullDisk {
  readonly core: Pick<Core, "commitIndex">;
  readonly log: DiskLog;
  readonly usage: DiskUsage;
  /** The part of the log that the oldest head retains, or null if there is no head. */
  readonly head: StateMachineRetention | null;
  /** The space that a quorum has left for snapshots, copies and deletions. */
  readonly quorumBytes: number;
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
  const limitBytes = suggestSizeLimit(usage);
  if (limitBytes === null || usage.store?.retention.isIncomplete === true) return {};
  const freesEnough = (firstEntry: LogIndex): boolean =>
    bytesFrom(firstEntry, log) <= maxRetainedBytes(usage);
  const needsTrim = !isLimitEffective(limitBytes, disk);

  if (head !== null && !freesEnough(head.firstIndex)) {
    // A size limit still trims up to the head, and cleans the rest if that has few user entries.
    const isCleaned =
      MIN_CLEANING_FACTOR * head.userBytes <= limitBytes && canCopy(head.userBytes, disk);
    if (needsTrim || !isCleaned) return examineStateMachine(head, disk);
  }
  if (usage.store !== undefined && !freesEnough(firstNeededByStore(log)))
    return { remedy: quorumBytes > 0 ? STORE_SNAPSHOT_REMEDY : noSpaceRemedy(null) };
  return needsTrim ? { remedy: chooseTrim(disk) } : {};
}

/** Chooses the smallest trim that reaches the target size, or the largest that snapshots allow. */
function chooseTrim({ core, log, usage, head }: FullDisk): DiskRemedy {
  const limit = Math.min(core.commitIndex, firstNeededByStore(log), head?.firstIndex ?? Infinity);
  let [before, retainedBytes] = [0, log.recordBytes];
  for (const { lastIndex, recordBytes } of log.closedSegments) {
    if (lastIndex >= limit || retainedBytes <= targetLogBytes(usage)) break;
    before = lastIndex + 1;
    retainedBytes -= recordBytes;
  }
  if (retainedBytes > maxRetainedBytes(usage)) return SMALL_LOG_REMEDY;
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
 * disk writable if no snapshot were in the way.
 */
function isLimitEffective(suggestedBytes: number, disk: FullDisk): boolean {
  const { core, log, usage } = disk;
  const policyBytes = log.state.summary.retention.policy.bytes;
  // The default size limit works by a cleaning.
  if (policyBytes === null && (usage.store?.limitBytes ?? Infinity) <= suggestedBytes)
    return canCopy(userBytesOf(log), disk);
  // A trim that ends within the cleaned range only hides copies, and deletes no segment.
  const policy = { bytes: Math.min(suggestedBytes, policyBytes ?? Infinity), ageMs: null };
  return bytesFrom(firstRetainedBySize(policy, log, core), log) < writableLogBytes(usage);
}

function canCopy(userBytes: number, { quorumBytes }: FullDisk): boolean {
  return userBytes <= Math.max(MAX_RESERVED_BYTES, quorumBytes);
}
