/** The options, limits and result types that the log shares with its callers. */

import type { ClusterId, Incarnation, LogIndex, MonotonicMs, WallMs } from "../base/types.ts";
import type { Disk, DiskError } from "../base/os/disk.ts";
import { MAX_SESSIONS } from "./state/session-table.ts";

/** Consecutive records that were read from the log. */
export interface LogRead {
  /**
   * The encoded records, ready to be sent. The memory is reused, so a caller that needs the bytes
   * after the current event loop iteration must copy them.
   */
  readonly bytes: Uint8Array;
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
  /** The chained checksum of the record before `firstIndex`. */
  readonly prevChecksum: number;
}

/**
 * A segment that no longer receives records. Retention can delete it, together with all earlier
 * segments.
 */
export interface ClosedSegment {
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
  /**
   * The index of the last client entry in this segment or an earlier one, or 0 if there is none.
   */
  readonly lastClientIndex: LogIndex;
  /** The chained checksum of the segment's last record. */
  readonly lastChecksum: number;
  /** The total size of the records in this segment, without headers and unused space. */
  readonly recordBytes: number;
  /** The part of `recordBytes` that is in the records of user entries. */
  readonly clientBytes: number;
  /** The highest record timestamp in this segment or an earlier one. */
  readonly newestTimeMs: WallMs;
}

/** A range of entries that are corrupt on this node's disk. Both bounds are inclusive. */
export interface CorruptRange {
  readonly from: LogIndex;
  readonly to: LogIndex;
}

/** The size limits of a log. Production code uses `LOG_LIMITS`, and tests use smaller values. */
export interface LogLimits {
  /** The size of a segment while the log is short. */
  readonly minSegmentBytes: number;
  /** The size up to which new segments grow as the log gets longer. */
  readonly maxSegmentBytes: number;
  /**
   * The size of the in-memory cache of recent records. Records that are not durable yet can exceed
   * it.
   */
  readonly maxCacheBytes: number;
  /** The size of the pages in which the cache allocates and evicts memory. */
  readonly cachePageBytes: number;
  /** The capacity of the table of client sessions. */
  readonly maxSessions: number;
  /**
   * The first index of a new log (default 1). Tests use it to simulate a log that has been trimmed.
   */
  readonly firstIndex?: LogIndex;
}

/** The limits that a node uses in production. */
export const LOG_LIMITS: LogLimits = {
  minSegmentBytes: 4_194_304,
  maxSegmentBytes: 33_554_432,
  maxCacheBytes: 12_582_912,
  cachePageBytes: 524_288,
  maxSessions: MAX_SESSIONS,
};

/**
 * The reason for which the log needs disk space. The node reserves some space for the last two.
 *
 * - `entries`: Client entries.
 * - `internal`: A repair, a header copy, or an internal entry and all entries before it. An
 *   internal entry such as a trim may be the remedy for a full disk.
 * - `deletion`: A segment header that allows older segments to be deleted.
 */
export type SpacePurpose = "entries" | "internal" | "deletion";

/** The options with which a log is opened. */
export interface DiskLogOptions {
  readonly disk: Disk;
  /**
   * The ID of the cluster that started the log. A restored or recovered cluster inherits this ID.
   */
  readonly logId: ClusterId;
  /**
   * The incarnation (random ID) of the data directory when its log was created. It seeds the batch
   * checksums, so that batches from another directory are not accepted.
   */
  readonly incarnation: Incarnation;
  readonly limits: LogLimits;
  /** The time at which the log is opened. */
  readonly nowMs: MonotonicMs;
  /**
   * The clock that times syncs. Without a clock, `syncLatency` stays empty, and the delay of a sync
   * marker starts at the last tick.
   */
  readonly clock?: () => MonotonicMs;
  /**
   * Reports whether the log may use `bytes` more bytes of disk space. By default there is no limit.
   */
  readonly canAllocate?: (bytes: number, purpose: SpacePurpose) => boolean;
  /** Called once if a disk operation fails. The log does not retry, and the node must stop. */
  readonly onFatal: (error: DiskError) => void;
}
