/** The disk as the node sees it: one log, one hard state, one identity; and the files beneath. */

import type { LogIndex, Term, WallMs } from "../base/types.ts";
import type { Identity } from "./identity.ts";
import type { LogStore } from "./log-store.ts";

export type { Identity, LogStore };

// ---------------------------------------------------------------------------------------------
// Records (record.ts makes and reads them).

/** noop: a leader's first entry; user: what people send; configuration: members; trim: entries
 *  before a first one go; keep: what is kept of the log; claim to position: what becomes of a name
 *  (base/names.ts); format: which release the log needs from there on. A node does not go on behind
 *  a kind that it does not know. */
export const RECORD_KIND = {
  user: 0,
  noop: 1,
  configuration: 2,
  trim: 3,
  keep: 4,
  claim: 5,
  release: 6,
  done: 7,
  position: 8,
  format: 9,
} as const;
export type RecordKind = (typeof RECORD_KIND)[keyof typeof RECORD_KIND];

/** What stands in front of a record's payloads. */
export interface RecordHead {
  readonly firstIndex: LogIndex;
  /** firstIndex + count - 1. */
  readonly lastIndex: LogIndex;
  readonly count: number;
  readonly term: Term;
  readonly kind: RecordKind;
  readonly timeMs: WallMs;
  /** 32 hex digits; all zeros for records that no client sent. */
  readonly clientId: string;
  readonly firstSequence: number;
  /** CRC of this record seeded with the chain before it. */
  readonly chain: number;
  /** Bytes of the whole record, chain and length fields included. */
  readonly bytes: number;
}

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
