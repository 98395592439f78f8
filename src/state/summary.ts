/** The summary. */

import type { LogIndex, WallMs } from "../base/types.ts";
import {
  type ControlCommand,
  startsSuccessorCluster,
  type RecordHeader,
} from "../protocol/record.ts";
import { applyTrim, KEEPS_ALL, type RetentionState, type TrimState } from "./retention.ts";
import type { SessionUndo } from "./session-table.ts";

/** What a prefix of the log says, as far as it does not grow. */
export interface Summary {
  /** The last entry that is a user's; 0: none. For --if-last. */
  readonly lastUserIndex: LogIndex;
  /** The highest index at which a client was forgotten: a session that began before is refused. */
  readonly forgottenAt: LogIndex;
  /** The newest record that lets entries go; index 0: none. */
  readonly trim: TrimState;
  /** The newest rule of keeping; index 0: none. */
  readonly keep: RetentionState;
  /** Of all records that ever were. */
  readonly recordBytes: number;
  /** The largest time of a record: a clock that was behind does not lower it. */
  readonly newestTimeMs: WallMs;
  /** What an executable has to know to go on behind it (format.ts). */
  readonly format: number;
}

/** A record that may be rolled back, and the summary behind it: one object, for each costs. */
export interface Undo extends Summary {
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
  /** Null: no client's. */
  readonly session: SessionUndo | null;
}

/** Nothing else of an undo, which would stay in memory with it. */
export function summaryOf(summary: Summary): Summary {
  const { lastUserIndex, forgottenAt, trim, keep, recordBytes, newestTimeMs, format } = summary;
  return { lastUserIndex, forgottenAt, trim, keep, recordBytes, newestTimeMs, format };
}

export function undoOf(
  before: Summary,
  head: RecordHeader,
  { firstEntry, keep, format }: ControlCommand,
  session: SessionUndo | null,
): Undo {
  const index = head.firstIndex;
  const forgottenAt = session?.evicted?.row.lastIndex ?? 0;
  const kept = startsSuccessorCluster(head) ? KEEPS_ALL : before;
  return {
    firstIndex: index,
    lastIndex: head.lastIndex,
    session,
    lastUserIndex: session === null ? before.lastUserIndex : head.lastIndex,
    forgottenAt: Math.max(before.forgottenAt, forgottenAt),
    trim: firstEntry === undefined ? kept.trim : applyTrim(before.trim, index, firstEntry),
    keep: keep === undefined ? kept.keep : { index, rule: keep },
    recordBytes: before.recordBytes + head.bytes,
    newestTimeMs: Math.max(before.newestTimeMs, head.timeMs),
    format: format === undefined ? before.format : Math.max(before.format, format),
  };
}
