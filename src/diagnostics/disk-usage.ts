/**
 * Diagnoses disks that are full or will soon be full, and decides whether a size limit for the log
 * would help. Both nodes and clients use these functions. Performs no I/O.
 */

import { diskReserveBytes } from "../base/limits.ts";
import type { RetentionPolicy, WallMs } from "../base/types.ts";
import type { ClosedSegment } from "../storage/types.ts";
import type { Diagnostic } from "./diagnostics.ts";
import { DAY_MS, HOUR_MS } from "./durations.ts";
import type { PeerName } from "./format.ts";

/** The rate at which a log grows is that of so long. */
const GROWTH_WINDOW_MS = 7 * DAY_MS;
/** A disk that is full later than that is no news. */
const WARNING_HORIZON_MS = 30 * DAY_MS;

/** The disk of a node's data. */
export interface DiskUsage {
  readonly freeBytes: number;
  /** Used or not; 0: nobody can tell. */
  readonly diskBytes: number;
  /** Of the log's records. */
  readonly logBytes: number;
  /** Until the node has no room, if the log goes on like that; null: not foreseeable. */
  readonly fullInMs: number | null;
}

type PeerDiskUsage = DiskUsage & { readonly peer: PeerName };

/** Nodes without room, together where the same cure helps them. */
export function diagnoseFullDisks(full: readonly PeerDiskUsage[]): readonly Diagnostic[] {
  const canTrimmingHelp = (usage: DiskUsage): boolean => suggestSizeLimit(usage) !== null;
  const groups = [full.filter(canTrimmingHelp), full.filter((usage) => !canTrimmingHelp(usage))];
  return groups.flatMap((usages): Diagnostic | readonly Diagnostic[] => {
    const [first] = usages;
    if (first === undefined) return [];
    const limits = usages.flatMap((usage) => suggestSizeLimit(usage) ?? []);
    return {
      type: "disk full",
      peers: usages.map(({ peer }) => peer),
      freeBytes: Math.max(
        ...usages.map((usage) => Math.max(usage.freeBytes, diskReserveBytes(usage.diskBytes))),
      ),
      logBytes: first.logBytes,
      diskBytes: first.diskBytes,
      suggestedLimitBytes: limits.length === 0 ? null : Math.min(...limits),
    };
  });
}

/** The disk that is full first, if that is soon. */
export function diagnoseFillingDisk(usages: readonly PeerDiskUsage[]): readonly Diagnostic[] {
  const [first] = usages.toSorted((a, b) => (a.fullInMs ?? Infinity) - (b.fullInMs ?? Infinity));
  const leftMs = first?.fullInMs ?? Infinity;
  if (first === undefined || leftMs > WARNING_HORIZON_MS) return [];
  const { peer, logBytes } = first;
  return [
    {
      type: "disk filling",
      peer,
      logBytes,
      fullInMs: leftMs,
      suggestedLimitBytes: suggestSizeLimit(first),
    },
  ];
}

/** How much of the log to keep, as a person types it, so that twice the reserve is free and a
 *  quarter of the log has gone; null: the log is too small a part of what fills the disk. */
function suggestSizeLimit({ freeBytes, diskBytes, logBytes }: DiskUsage): number | null {
  const limitBytes = Math.min(
    0.75 * logBytes,
    logBytes + freeBytes - 2 * diskReserveBytes(diskBytes),
  );
  if (diskBytes === 0 || limitBytes < 0.25 * logBytes || limitBytes < 1e6) return null;
  // Rounded down to one digit.
  return Number(String(Math.floor(limitBytes)).replaceAll(/\B\d/g, "0"));
}

/** When a log that goes on growing as it did has taken `availableBytes` more; null: its rule ends that
 *  before, or too little is known of it. */
export function estimateTimeUntilFull(
  availableBytes: number,
  logBytes: number,
  policy: RetentionPolicy,
  closedSegments: readonly ClosedSegment[],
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
