/** The disk as the node sees it: one log, one hard state, one identity; and the files beneath. */

import type { ClusterId, Incarnation, LogIndex, MonotonicMs, WallMs } from "../base/types.ts";
import type { Disk, DiskError } from "../os/disk.ts";
import { MAX_SESSIONS } from "../state/session-table.ts";

export interface LogRead {
  /** Whole records, contiguous, ready for the wire. An alias of memory that may be used again
   *  after the second sync from now: who needs it beyond this turn copies it. */
  readonly bytes: Uint8Array;
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
  /** Chain of the entry before firstIndex. */
  readonly prevChecksum: number;
}

/** A part of the log that is written to no more: the log can begin with any of them. */
export interface ClosedSegment {
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
  /** The last user entry in it or before it, or 0 if there is none. */
  readonly lastClientIndex: LogIndex;
  /** Of its records. */
  readonly recordBytes: number;
  /** The largest time in it or before it. */
  readonly newestTimeMs: WallMs;
}

/** Why a range cannot be read: damage waits to be repaired. */
export interface CorruptRange {
  readonly from: LogIndex;
  readonly to: LogIndex;
}

export interface LogLimits {
  /** Of a short log; the segments of a longer one grow with it, up to the larger. */
  readonly minSegmentBytes: number;
  readonly maxSegmentBytes: number;
  /** Durable records that stay in memory, and of what pieces it is made. */
  readonly maxCacheBytes: number;
  readonly cachePageBytes: number;
  /** Clients remembered. */
  readonly maxSessions: number;
  /** Where a new log begins; those of tests may be as if older entries were gone. */
  readonly firstIndex?: LogIndex;
}

export const LOG_LIMITS: LogLimits = {
  minSegmentBytes: 4_194_304,
  maxSegmentBytes: 33_554_432,
  maxCacheBytes: 12_582_912,
  cachePageBytes: 524_288,
  maxSessions: MAX_SESSIONS,
};

/** What a segment is needed for: *own* is what the cluster says to itself, which may be what cures
 *  a full disk, with all in front of it; and a deletion makes room. */
export type SpacePurpose = "entries" | "own" | "deletion";

/** What a log is opened with. */
export interface LogOptions {
  readonly disk: Disk;
  readonly clusterId: ClusterId;
  /** This directory's; keeps other directories' batches from being taken for its own. */
  readonly incarnation: Incarnation;
  readonly limits: LogLimits;
  readonly nowMs: MonotonicMs;
  /** Times the syncs, for `syncs` only; without it that stays empty. */
  readonly clock?: () => MonotonicMs;
  /** Whether a segment may take so many bytes of the disk. Without it all may be taken. */
  readonly canAllocate?: (bytes: number, purpose: SpacePurpose) => boolean;
  /** Called once when a write or a sync failed: the node must stop, nothing is tried again. */
  readonly onFatal: (error: DiskError) => void;
}
