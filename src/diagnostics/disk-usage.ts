/**
 * Diagnoses disks that are full or will soon be full, and decides whether a size limit for the log
 * would help. Both nodes and clients use these functions. Performs no I/O.
 */

import { diskReserveBytes } from "../base/limits.ts";
import type { RetentionPolicy, WallMs } from "../base/types.ts";
import type { ClosedSegment } from "../storage/types.ts";
import type { Diagnostic } from "./diagnostics.ts";
import type { DiskRemedy } from "./disk-remedies.ts";
import { DAY_MS, HOUR_MS } from "./durations.ts";
import type { PeerName } from "./format.ts";
import { type DiskFullDiagnostic, neededFreeBytes } from "./messages/storage.ts";
import type { StoreRetention } from "./request-failures.ts";

/** The recent period over which the growth rate of the log is measured. */
const GROWTH_WINDOW_MS = 7 * DAY_MS;
/**
 * The time horizon of the warning about a filling disk. A disk that will last longer is not
 * reported.
 */
const WARNING_HORIZON_MS = 30 * DAY_MS;
/** The largest share of the log that a suggested size limit retains. */
export const MAX_RETAINED_FRACTION = 0.75;
/** The share of the log's space that may go to the new files that a node creates after a trim. */
const PREALLOCATED_FRACTION = 0.1;

/** The usage of the disk that holds a node's data directory. */
export interface DiskUsage {
  readonly freeBytes: number;
  /** The total capacity of the disk, or 0 if it is not known. */
  readonly diskBytes: number;
  /** The total size of the records in the log. */
  readonly logBytes: number;
  /**
   * The estimated time until the node runs out of space at the log's current growth rate. Null if
   * no estimate is possible.
   */
  readonly fullInMs: number | null;
  /** The effect of the key-value store on the disk space. Undefined if it has never been used. */
  readonly store?:
    | {
        /** The free space that only snapshots may use. */
        readonly headroomBytes: number;
        /** The size that the log can reach before the leader trims or cleans it. */
        readonly limitBytes: number;
        /** The part of the log that the store needs. */
        readonly retention: StoreRetention;
      }
    | undefined;
}

interface PeerDiskUsage extends DiskUsage {
  readonly peer: PeerName;
  /** The node's own advice, if it has found that a size limit would not free its disk. */
  readonly remedy?: DiskRemedy | undefined;
  /** True if the node counts as full only because it lacks the headroom that the leader needs. */
  readonly acceptsEntries?: boolean | undefined;
}

/**
 * Returns diagnostics for the nodes whose disks are full. It groups the nodes by whether trimming
 * the log would free enough space, and by whether a disk quota is the likely cause. The largest
 * group comes first, because a quorum is more likely to depend on it.
 *
 * @param stateMachine - The name of a state machine that stops the trims, so that no policy helps.
 */
export function diagnoseFullDisks(
  full: readonly PeerDiskUsage[],
  stateMachine?: string,
): readonly Diagnostic[] {
  const canTrimmingHelp = (usage: PeerDiskUsage): boolean =>
    usage.remedy === undefined
      ? suggestSizeLimit(usage) !== null
      : usage.remedy.subcommand !== null;
  const groups = [
    full.filter(canTrimmingHelp),
    full.filter((usage) => !canTrimmingHelp(usage)),
  ].flatMap((group) => [
    group.filter((usage) => !isQuotaLikely(usage)),
    group.filter(isQuotaLikely),
  ]);
  groups.sort((a, b) => b.length - a.length);
  return groups.flatMap((usages): Diagnostic | readonly Diagnostic[] => {
    const [first] = usages;
    if (first === undefined) return [];
    const limits = usages.flatMap((usage) => suggestSizeLimit(usage) ?? []);
    // The remedy of the node with the least space is enough for the others too.
    const [remedy] = usages
      .toSorted((a, b) => writableLogBytes(a) - writableLogBytes(b))
      .flatMap((usage) => usage.remedy ?? []);
    return {
      type: "disk full",
      peers: usages.map(({ peer }) => peer),
      freeBytes: Math.max(
        ...usages.map((usage) => Math.max(usage.freeBytes, diskReserveBytes(usage.diskBytes))),
      ),
      logBytes: first.logBytes,
      diskBytes: first.diskBytes,
      ...(isQuotaLikely(first) && { isQuotaLikely: true }),
      ...chooseRemedies(first, limits.length === 0 ? null : Math.min(...limits)),
      ...(stateMachine !== undefined && { suggestedLimitBytes: null, stateMachine }),
      ...(remedy !== undefined && { suggestedLimitBytes: null, remedy }),
    };
  });
}

/** Reports whether the disk of a full node has enough free space, so that another limit applies. */
function isQuotaLikely({ freeBytes, diskBytes, store, acceptsEntries }: PeerDiskUsage): boolean {
  return !acceptsEntries && freeBytes > neededFreeBytes(diskBytes, store?.headroomBytes);
}

/** Returns the size below which the log must fall before a full disk accepts entries again. */
export function writableLogBytes({ freeBytes, diskBytes, logBytes, store }: DiskUsage): number {
  const usableBytes = logBytes + freeBytes - diskReserveBytes(diskBytes);
  // The headroom is never larger than the log, so half of the space always leaves enough of it.
  const fittingBytes = Math.max(usableBytes - (store?.headroomBytes ?? 0), usableBytes / 2);
  return (1 - PREALLOCATED_FRACTION) * Math.min(logBytes, fittingBytes);
}

/** Returns the largest size of the log after a trim that is worth its deletions, in bytes. */
export function maxRetainedBytes(usage: DiskUsage): number {
  return Math.min(MAX_RETAINED_FRACTION * usage.logBytes, writableLogBytes(usage));
}

/**
 * Decides whether the log needs a lower size limit, whether the store is in the way, or both.
 *
 * @param fittingBytes - A size limit that would free enough space, or null if there is none.
 */
function chooseRemedies(
  usage: DiskUsage,
  fittingBytes: number | null,
): Pick<DiskFullDiagnostic, "suggestedLimitBytes" | "headroomBytes" | "store"> {
  const { store } = usage;
  if (store === undefined) return { suggestedLimitBytes: fittingBytes };
  const { headroomBytes, limitBytes, retention } = store;
  if (fittingBytes === null) return { suggestedLimitBytes: null, headroomBytes };
  const targetBytes = Math.min(fittingBytes, limitBytes);
  // No limit deletes what the store retains. It would only cost the older user entries.
  const canTrim = retention.retainedBytes <= maxRetainedBytes(usage);
  return {
    suggestedLimitBytes: canTrim && targetBytes < limitBytes ? fittingBytes : null,
    headroomBytes,
    ...(retention.retainedBytes > targetBytes && { store: retention }),
  };
}

/**
 * Returns a diagnostic for the disk that will be full first, if that will happen within 30 days.
 *
 * @param stateMachine - As for {@link diagnoseFullDisks}.
 */
export function diagnoseFillingDisk(
  usages: readonly PeerDiskUsage[],
  stateMachine?: string,
): readonly Diagnostic[] {
  const [first] = usages.toSorted((a, b) => (a.fullInMs ?? Infinity) - (b.fullInMs ?? Infinity));
  const fullInMs = first?.fullInMs ?? Infinity;
  if (first === undefined || fullInMs > WARNING_HORIZON_MS) return [];
  const { peer, logBytes } = first;
  const fittingBytes = stateMachine === undefined ? suggestSizeLimit(first) : null;
  return [
    {
      type: "disk filling",
      peer,
      logBytes,
      fullInMs,
      suggestedLimitBytes: chooseRemedies(first, fittingBytes).suggestedLimitBytes,
    },
  ];
}

/**
 * Suggests a size limit for the log, in bytes, that trims at least a quarter of the log and leaves
 * twice the disk reserve and the headroom for snapshots free. Returns null if trimming would not
 * help, because the log is too small a part of what fills the disk.
 */
export function suggestSizeLimit({
  freeBytes,
  diskBytes,
  logBytes,
  store,
}: DiskUsage): number | null {
  const usableBytes = logBytes + freeBytes - 2 * diskReserveBytes(diskBytes);
  // The headroom shrinks with the log, so a third of the space always leaves enough of it.
  const fittingBytes = Math.max(usableBytes - (store?.headroomBytes ?? 0), usableBytes / 3);
  const limitBytes = Math.min(MAX_RETAINED_FRACTION * logBytes, fittingBytes);
  if (diskBytes === 0 || limitBytes < 0.25 * logBytes || limitBytes < 1e6) return null;
  // Round down to one significant digit, so that the limit is easy to type.
  return Number(String(Math.floor(limitBytes)).replaceAll(/\B\d/g, "0"));
}

/**
 * Estimates the time until the log has grown by another `availableBytes` at its recent growth rate.
 *
 * @param closedSegments - The log's finished segment files, oldest first.
 * @param wallMs - The current time.
 * @returns The time in milliseconds. Null if the retention policy stops the growth first, if the
 *   log is not growing, or if it has less than an hour of history.
 */
export function estimateTimeUntilFull(
  availableBytes: number,
  logBytes: number,
  policy: RetentionPolicy,
  closedSegments: readonly Pick<ClosedSegment, "firstIndex" | "recordBytes" | "newestTimeMs">[],
  wallMs: WallMs,
): number | null {
  const baseline =
    closedSegments.findLast((segment) => segment.newestTimeMs < wallMs - GROWTH_WINDOW_MS) ??
    closedSegments[0];
  const spanMs = wallMs - (baseline?.newestTimeMs ?? wallMs);
  if (baseline === undefined || spanMs < HOUR_MS) return null;
  const newerSegments = closedSegments.filter(({ firstIndex }) => firstIndex > baseline.firstIndex);
  const bytesPerMs = newerSegments.reduce((sum, { recordBytes }) => sum + recordBytes, 0) / spanMs;
  const maxLogBytes = Math.min(policy.bytes ?? Infinity, (policy.ageMs ?? Infinity) * bytesPerMs);
  if (bytesPerMs === 0 || maxLogBytes - logBytes <= availableBytes) return null;
  return availableBytes / bytesPerMs;
}
