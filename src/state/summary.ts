/** The summary. */

import type { LogIndex, WallMs } from "../base/types.ts";
import {
  type ControlCommand,
  startsSuccessorCluster,
  type RecordHeader,
} from "../protocol/record.ts";
import { applyTrim, INITIAL_RETENTION, type RetentionState, type TrimState } from "./retention.ts";
import type { SessionUndo } from "./session-table.ts";

/** What a prefix of the log says, as far as it does not grow. */
export interface LogSummary {
  /** The last entry that is a user's; 0: none. For --if-last. */
  readonly lastClientIndex: LogIndex;
  /** The highest index at which a client was forgotten: a session that began before is refused. */
  readonly evictedUpTo: LogIndex;
  /** The newest record that lets entries go; index 0: none. */
  readonly trim: TrimState;
  /** The newest rule of keeping; index 0: none. */
  readonly retention: RetentionState;
  /** Of all records that ever were. */
  readonly recordBytes: number;
  /** The largest time of a record: a clock that was behind does not lower it. */
  readonly newestTimeMs: WallMs;
  /** What an executable has to know to go on behind it (format.ts). */
  readonly format: number;
}

/** A record that may be rolled back, and the summary behind it: one object, for each costs. */
export interface AppliedRecord extends LogSummary {
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
  /** Null: no client's. */
  readonly sessionUndo: SessionUndo | null;
}

/** Nothing else of an undo, which would stay in memory with it. */
export function copySummary(summary: LogSummary): LogSummary {
  const {
    lastClientIndex: lastClientIndex,
    evictedUpTo: evictedUpTo,
    trim,
    retention: keep,
    recordBytes,
    newestTimeMs,
    format,
  } = summary;
  return {
    lastClientIndex: lastClientIndex,
    evictedUpTo: evictedUpTo,
    trim,
    retention: keep,
    recordBytes,
    newestTimeMs,
    format,
  };
}

export function summarizeRecord(
  before: LogSummary,
  header: RecordHeader,
  { firstEntry, keep, format }: ControlCommand,
  sessionUndo: SessionUndo | null,
): AppliedRecord {
  const index = header.firstIndex;
  const evictedUpTo = sessionUndo?.evicted?.session.lastIndex ?? 0;
  const inherited = startsSuccessorCluster(header) ? INITIAL_RETENTION : before;
  return {
    firstIndex: index,
    lastIndex: header.lastIndex,
    sessionUndo,
    lastClientIndex: sessionUndo === null ? before.lastClientIndex : header.lastIndex,
    evictedUpTo: Math.max(before.evictedUpTo, evictedUpTo),
    trim: firstEntry === undefined ? inherited.trim : applyTrim(before.trim, index, firstEntry),
    retention: keep === undefined ? inherited.retention : { index, rule: keep },
    recordBytes: before.recordBytes + header.bytes,
    newestTimeMs: Math.max(before.newestTimeMs, header.timeMs),
    format: format === undefined ? before.format : Math.max(before.format, format),
  };
}
