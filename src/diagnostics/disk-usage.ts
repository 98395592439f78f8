/**
 * Diagnoses disks that are full or will soon be full, and decides whether a size limit for the log
 * would help. Both nodes and clients use these functions. Performs no I/O.
 */

import { diskReserveBytes } from "../base/limits.ts";
import type { RetentionPolicy, WallMs } from "../base/types.ts";
import type { ClosedSegment } from "../storage/types.ts";
import type { Fact } from "./diagnostics.ts";
import { DAY_MS, HOUR_MS } from "./durations.ts";
import type { PeerName } from "./format.ts";

/** The rate at which a log grows is that of so long. */
const LATELY_MS = 7 * DAY_MS;
/** A disk that is full later than that is no news. */
const SOON_MS = 30 * DAY_MS;

/** The disk of a node's data. */
export interface DiskUse {
  readonly freeBytes: number;
  /** Used or not; 0: nobody can tell. */
  readonly diskBytes: number;
  /** Of the log's records. */
  readonly logBytes: number;
  /** Until the node has no room, if the log goes on like that; null: not foreseeable. */
  readonly fullInMs: number | null;
}

type NamedUse = DiskUse & { readonly peer: PeerName };

/** Nodes without room, together where the same cure helps them. */
export function fullDisks(full: readonly NamedUse[]): readonly Fact[] {
  const isHelped = (use: DiskUse): boolean => keepBytes(use) !== null;
  const groups = [full.filter(isHelped), full.filter((use) => !isHelped(use))];
  return groups.flatMap((uses): Fact | readonly Fact[] => {
    const [first] = uses;
    if (first === undefined) return [];
    const advice = uses.flatMap((use) => keepBytes(use) ?? []);
    return {
      type: "disk full",
      peers: uses.map(({ peer }) => peer),
      leftBytes: Math.max(
        ...uses.map((use) => Math.max(use.freeBytes, diskReserveBytes(use.diskBytes))),
      ),
      logBytes: first.logBytes,
      diskBytes: first.diskBytes,
      keepBytes: advice.length === 0 ? null : Math.min(...advice),
    };
  });
}

/** The disk that is full first, if that is soon. */
export function fillingDisk(uses: readonly NamedUse[]): readonly Fact[] {
  const [first] = uses.toSorted((a, b) => (a.fullInMs ?? Infinity) - (b.fullInMs ?? Infinity));
  const leftMs = first?.fullInMs ?? Infinity;
  if (first === undefined || leftMs > SOON_MS) return [];
  const { peer, logBytes } = first;
  return [{ type: "disk fills", peer, logBytes, leftMs, keepBytes: keepBytes(first) }];
}

/** How much of the log to keep, as a person types it, so that twice the reserve is free and a
 *  quarter of the log has gone; null: the log is too small a part of what fills the disk. */
function keepBytes({ freeBytes, diskBytes, logBytes }: DiskUse): number | null {
  const most = Math.min(0.75 * logBytes, logBytes + freeBytes - 2 * diskReserveBytes(diskBytes));
  if (diskBytes === 0 || most < 0.25 * logBytes || most < 1e6) return null;
  // Rounded down to one digit.
  return Number(String(Math.floor(most)).replaceAll(/\B\d/g, "0"));
}

/** When a log that goes on growing as it did has taken `roomBytes` more; null: its rule ends that
 *  before, or too little is known of it. */
export function fullInMs(
  roomBytes: number,
  logBytes: number,
  rule: RetentionPolicy,
  closed: readonly ClosedSegment[],
  wallMs: WallMs,
): number | null {
  const from = closed.findLast((one) => one.newestTimeMs < wallMs - LATELY_MS) ?? closed[0];
  const spanMs = wallMs - (from?.newestTimeMs ?? wallMs);
  if (from === undefined || spanMs < HOUR_MS) return null;
  const later = closed.filter(({ firstIndex }) => firstIndex > from.firstIndex);
  const bytesPerMs = later.reduce((sum, { recordBytes }) => sum + recordBytes, 0) / spanMs;
  const mostBytes = Math.min(rule.bytes ?? Infinity, (rule.ageMs ?? Infinity) * bytesPerMs);
  if (bytesPerMs === 0 || mostBytes - logBytes <= roomBytes) return null;
  return roomBytes / bytesPerMs;
}
