/**
 * Computes from the segments' metadata where a retention policy cuts the log, and where the
 * key-value store stops that cut. A *trim point* is the first index that a trim retains.
 */

import type { LogIndex, RetentionPolicy, WallMs } from "../../base/types.ts";
import { isStoreUsed, lastIncludedIndexOf } from "../../formats/store-log.ts";
import type { Core } from "../../raft/core.ts";
import type { TrimState } from "../../storage/state/retention.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";
import type { ClosedSegment } from "../../storage/types.ts";
import { lastClientIndexNear } from "./user-entry-search.ts";

/** The minimum size of expired internal records that justifies a trim by itself. */
const MIN_INTERNAL_TRIM_BYTES = 65_536;

/**
 * Returns the first index that the size limit of a policy retains. The copies of a cleaning hold
 * the oldest entries, so they go first, although the log stores them after newer entries.
 */
export function firstRetainedBySize(
  policy: RetentionPolicy,
  log: DiskLog,
  core: Pick<Core, "commitIndex">,
): LogIndex {
  const share = (log.recordBytes - (policy.bytes ?? Infinity)) / log.state.summary.cleaning.bytes;
  if (log.firstRetainedIndex === log.firstReadableIndex || share >= 1)
    return Math.max(firstRetainedBySegment(policy, log, core, null), log.firstRetainedIndex);
  const list = log.copies.list ?? [];
  return Math.max(list[Math.floor(share * list.length)]?.firstIndex ?? 0, log.firstRetainedIndex);
}

/**
 * Returns the index after the segments that have expired entirely, or 0 if they contain only a few
 * internal entries. Each trim creates an entry and a segment that later expire too, so an idle log
 * would otherwise never stop writing.
 */
export function endOfExpiredSegments(
  policy: RetentionPolicy,
  log: DiskLog,
  core: Pick<Core, "commitIndex">,
  wallMs: WallMs,
): LogIndex {
  const end = firstRetainedBySegment(policy, log, core, wallMs);
  const expired = log.closedSegments.filter(({ lastIndex }) => lastIndex < end);
  const isWorthTrimming =
    expired.some(({ firstIndex, lastClientIndex }) => lastClientIndex >= firstIndex) ||
    expired.reduce((sum, { recordBytes }) => sum + recordBytes, 0) >= MIN_INTERNAL_TRIM_BYTES;
  return isWorthTrimming ? end : 0;
}

/**
 * Returns the first index that a retention policy retains if only whole segments are deleted.
 *
 * Segments are deleted oldest first. A segment is deleted if the remaining records still reach the
 * size limit, or if all its records are older than the age limit. Only committed entries are
 * deleted. The last committed entry is retained, unless its segment is too old and still stores
 * trimmed entries.
 *
 * @param wallMs - The current time, or null to ignore the age limit.
 */
export function firstRetainedBySegment(
  { bytes, ageMs }: RetentionPolicy,
  {
    closedSegments,
    recordBytes,
    state: { summary },
  }: Pick<DiskLog, "recordBytes"> & {
    readonly closedSegments: readonly Omit<ClosedSegment, "lastChecksum" | "clientBytes">[];
    readonly state: { readonly summary: { readonly trim: Pick<TrimState, "firstEntry"> } };
  },
  { commitIndex }: Pick<Core, "commitIndex">,
  wallMs: WallMs | null,
): LogIndex {
  let { firstEntry } = summary.trim;
  let remainingBytes = recordBytes;
  for (const { firstIndex, lastIndex, recordBytes: segmentBytes, newestTimeMs } of closedSegments) {
    remainingBytes -= segmentBytes;
    if (lastIndex < firstEntry) continue;
    const isOverSizeLimit = bytes !== null && remainingBytes >= bytes;
    const isTooOld = ageMs !== null && wallMs !== null && newestTimeMs + ageMs < wallMs;
    const mayBeLast = isTooOld && firstIndex < summary.trim.firstEntry;
    const lastDeletable = mayBeLast ? commitIndex : commitIndex - 1;
    if (lastIndex > lastDeletable || !(isOverSizeLimit || isTooOld)) break;
    firstEntry = lastIndex + 1;
  }
  return firstEntry;
}

/**
 * Returns the highest trim point that the store allows. That is S + 1
 * (formats/store-log.ts), the start of the log if the store is incomplete, or Infinity if
 * the store has never been used.
 */
export function firstNeededByStore(log: Pick<DiskLog, "state" | "firstReadableIndex">): LogIndex {
  const { store } = log.state.summary;
  if (!isStoreUsed(store)) return Infinity;
  return Math.max(lastIncludedIndexOf(store) + 1, log.firstReadableIndex);
}

/** Moves a trim point back so that the store loses no entry that it needs. */
export function stopAtStore(firstEntry: LogIndex, log: DiskLog): LogIndex {
  return stopAt(firstNeededByStore(log), firstEntry, log);
}

/** Moves a trim point back so that it retains the entries from `firstNeeded` on. */
export function stopAt(firstNeeded: LogIndex, firstEntry: LogIndex, log: DiskLog): LogIndex {
  if (firstEntry <= firstNeeded) return firstEntry;
  if (lastClientIndexNear(firstNeeded, log) < firstNeeded) return firstNeeded;
  // Stop at the end of a segment, where the log knows whether a backup misses anything. This costs
  // no disk space, because only whole segments are deleted.
  const last = log.closedSegments.findLast(({ lastIndex }) => lastIndex < firstNeeded);
  // The needed entries may begin within the cleaned range.
  return Math.min(firstNeeded, Math.max((last?.lastIndex ?? 0) + 1, log.firstReadableIndex));
}
