/** The disk as the node sees it: one log, one hard state, one identity; and the files beneath. */

import type { LogIndex, WallMs } from "../base/types.ts";
import type { Identity } from "./directory/identity.ts";
import type { LogStore } from "./log/store.ts";

export type { Identity, LogStore };

// ---------------------------------------------------------------------------------------------
// The log.

/** One client's place: the highest sequence in the log and the index of that entry. */
export interface SessionRow {
  readonly lastSequence: number;
  readonly lastIndex: LogIndex;
}

export interface LogRead {
  /** Whole records, contiguous, ready for the wire. An alias of memory that may be used again
   *  after the second sync from now: who needs it beyond this turn copies it. */
  readonly bytes: Uint8Array;
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
  /** Chain of the entry before firstIndex. */
  readonly prevChain: number;
}

/** A part of the log that is written to no more: the log can begin with any of them. */
export interface ClosedSegment {
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
  /** The last user entry in it or before it, or 0 if there is none. */
  readonly lastUserIndex: LogIndex;
  /** Of its records. */
  readonly recordBytes: number;
  /** The largest time in it or before it. */
  readonly newestTimeMs: WallMs;
}

/** Why a range cannot be read: damage waits to be repaired. */
export interface DamagedRange {
  readonly from: LogIndex;
  readonly to: LogIndex;
}

// ---------------------------------------------------------------------------------------------
// Identity: who this data directory is.

/** Why a directory is not opened. */
export type IdentityProblem = {
  readonly problem: "unreadable" | "other cluster" | "other id" | "other files";
  readonly found: Identity | null;
  readonly reason: string;
};

// ---------------------------------------------------------------------------------------------
// Sizes: the defaults are what runs, others are for tests.

export interface LogLimits {
  /** Of a short log; the segments of a longer one grow with it, up to the larger. */
  readonly segmentBytesMin: number;
  readonly segmentBytesMax: number;
  /** Durable records that stay in memory, and of what pieces it is made. */
  readonly cacheBytesMax: number;
  readonly cachePageBytes: number;
  /** Clients remembered. */
  readonly sessionsMax: number;
  /** Where a new log begins; those of tests may be as if older entries were gone. */
  readonly firstIndex?: LogIndex;
}

export const LOG_LIMITS: LogLimits = {
  segmentBytesMin: 4_194_304,
  segmentBytesMax: 33_554_432,
  cacheBytesMax: 12_582_912,
  cachePageBytes: 524_288,
  sessionsMax: 65_536,
};
