/**
 * Decides which part of the log a cleaning should cover. Unless the retention policy has a size
 * limit, the default size limit applies. It deletes no user entry, so it leads to a cleaning
 * (log-cleaner.ts) instead of a trim. So does the policy's size limit while a state machine keeps
 * the log from being trimmed.
 */

import type { LogIndex } from "../../base/types.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";
import { type LogCleanerDependencies, MAX_RESERVED_BYTES } from "./log-cleaner.ts";
import {
  defaultLimitBytes,
  isCleaningUrgent,
  isWorthCleaning,
  snapshotHeadroomBytes,
} from "./store-space.ts";
import { firstRetainedBySegment } from "./trim-points.ts";

type Dependencies = Pick<LogCleanerDependencies, "core" | "log" | "diskQuorum">;

/** The space that a cleaning must leave beside a state machine, as a share of its copies. */
const SPARE_FRACTION = 1 / 3;
/** The limit of that space, which is enough for two log files. */
const MAX_SPARE_BYTES = 64e6;

/** A cleaning that is worth its cost. */
export interface CleaningPlan {
  /** The index after the segments that exceed the size limit. */
  readonly before: LogIndex;
  /** The estimated size of the user entries before that index. */
  readonly copyBytes: number;
}

/** Returns the size above which the log is cleaned, or null if the policy has a size limit. */
export function cleaningLimitBytes({ log, diskQuorum }: Dependencies): number | null {
  if (log.state.summary.retention.policy.bytes !== null) return null;
  return defaultLimitBytes(log, diskQuorum.availableBytes());
}

/**
 * Returns the size of the user entries in the copies, and in the closed segments from `from` on.
 */
export function userBytesOf({ closedSegments, copiedBytes }: DiskLog, from: LogIndex = 1): number {
  return closedSegments
    .filter(({ lastIndex }) => lastIndex >= from)
    .reduce((sum, { clientBytes }) => sum + clientBytes, copiedBytes);
}

/**
 * Reports whether the leader has the space to begin a cleaning.
 *
 * Copies that barely fit can fail for lack of a new log file, and have then used up the headroom.
 * A trim ends that state, unless a state machine must save first.
 *
 * @param hasHead - Whether the snapshot of a state machine limits the trims.
 */
export function canCopy(copyBytes: number, availableBytes: number, hasHead: boolean): boolean {
  const spareBytes = hasHead ? Math.min(SPARE_FRACTION * copyBytes, MAX_SPARE_BYTES) : 0;
  return copyBytes <= MAX_RESERVED_BYTES || copyBytes + spareBytes < availableBytes;
}

/**
 * Returns null if no segment exceeds the size limit, or if a cleaning would gain little.
 *
 * @param limitBytes - The size above which the log is cleaned, or null if it is trimmed instead.
 * @param limit - The highest index at which the cleaned range may end.
 * @param isEarly - True in a simulation that ignores the size limit and the gain.
 */
export function planCleaning(
  deps: Dependencies,
  limitBytes: number | null,
  limit: LogIndex,
  isEarly: boolean,
): CleaningPlan | null {
  const { core, log, diskQuorum } = deps;
  if (limitBytes === null && !isEarly) return null;
  const spareBytes = diskQuorum.availableBytes() - snapshotHeadroomBytes(log);
  // On a disk that user entries are filling, the newest commands must make room too.
  const bytes = isEarly || isCleaningUrgent(userBytesOf(log), spareBytes) ? 0 : limitBytes;
  const end = Math.min(firstRetainedBySegment({ bytes, ageMs: null }, log, core, null), limit);
  const old = log.closedSegments.filter(({ lastIndex }) => lastIndex < end);
  const before = (old.at(-1)?.lastIndex ?? 0) + 1;
  if (before <= log.firstReadableIndex) return null;
  let [freedBytes, copyBytes] = [0, log.copiedBytes];
  for (const { recordBytes, clientBytes, lastClientIndex } of old) {
    freedBytes += recordBytes;
    if (lastClientIndex >= log.firstReadableIndex) copyBytes += clientBytes;
  }
  const isWorthwhile = isEarly || isWorthCleaning(freedBytes, copyBytes, spareBytes);
  return isWorthwhile ? { before, copyBytes } : null;
}
