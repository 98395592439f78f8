/** What the log's prefix says: terms, configurations, sessions, and a summary. Advanced when a
 *  record is appended, rolled back when one is truncated; never anything else. */

import { assert } from "../base/assert.ts";
import { buggify } from "../base/buggify.ts";
import { partitionPoint } from "../base/lists.ts";
import type { LogIndex } from "../base/types.ts";
import {
  type ControlCommand,
  readControlCommand,
  recordHeadersOf,
  RECORD_KIND,
  type RecordHeader,
} from "../protocol/record.ts";
import type { Configuration, TermRun } from "../raft/types.ts";
import { type LeaseSnapshot, LeaseTable } from "./lease-table.ts";
import { MAX_SESSIONS, type ClientSession, SessionTable } from "./session-table.ts";
import { type LogSummary, copySummary, type AppliedRecord, summarizeRecord } from "./summary.ts";

/** Undos that are kept though nothing needs them: to drop each at once costs more. */
const MAX_SETTLED_RECORDS = 1_024;

/** All of it. */
export interface StateSnapshot {
  readonly summary: LogSummary;
  readonly termRuns: readonly TermRun[];
  /** Never empty: the one in force first, then those that began in the segment before, and in those
   *  in front of it if heads between are not derived. */
  readonly configurations: readonly Configuration[];
  /** Rows of SESSION_ROW_BYTES. */
  readonly sessions: Uint8Array;
  readonly leases: LeaseSnapshot;
}

export class ReplicatedState {
  /** Sorted; terms rise. Only of the retained log. */
  readonly termRuns: TermRun[] = [];
  /** The one in force before the retained log, then every one in it. Never empty. */
  readonly configurations: Configuration[] = [];
  summary: LogSummary;
  readonly leases: LeaseTable;
  readonly sessions: SessionTable;
  /** Oldest first, from `firstUnsettled` on; below lies what can no longer be rolled back. */
  private applied: AppliedRecord[] = [];
  private firstUnsettled = 0;
  /** In front of the oldest undo. */
  private baseSummary: LogSummary;
  /** Records below were never in memory here: they came with the head. */
  private firstAppliedIndex: LogIndex = Number.MAX_SAFE_INTEGER;

  constructor(head: StateSnapshot, maxSessions = MAX_SESSIONS) {
    this.sessions = new SessionTable(maxSessions);
    this.sessions.load(head.sessions);
    this.leases = new LeaseTable(head.leases);
    this.summary = head.summary;
    this.baseSummary = head.summary;
    this.termRuns.push(...head.termRuns);
    this.configurations.push(...head.configurations);
  }

  /** Takes in one record that follows, and what it decides. */
  apply(head: RecordHeader, decision: ControlCommand): void {
    this.firstAppliedIndex = Math.min(this.firstAppliedIndex, head.firstIndex);
    if (this.termRuns.at(-1)?.term !== head.term) {
      this.termRuns.push({ firstIndex: head.firstIndex, term: head.term });
    }
    const { members, change } = decision;
    if (members !== undefined) this.configurations.push({ index: head.firstIndex, members });
    if (change !== undefined) this.leases.apply(change, head.firstIndex, head.timeMs);
    const lastSequence = head.firstSequence + head.count - 1;
    const session =
      head.kind === RECORD_KIND.user
        ? this.sessions.recordAppend(head.clientId, lastSequence, head.lastIndex)
        : null;
    const undo = summarizeRecord(this.summary, head, decision, session);
    this.applied.push(undo);
    this.summary = undo;
  }

  /** False when records from `index` on came with the head and cannot be taken back one by one. */
  canRollback(index: LogIndex): boolean {
    return index >= this.firstAppliedIndex;
  }

  /** Takes back every record from `index` on. */
  rollback(index: LogIndex): void {
    this.leases.rollback(index);
    while ((this.applied.at(-1)?.firstIndex ?? 0) >= index) {
      const last = this.applied.pop()!;
      assert(
        this.applied.length >= this.firstUnsettled,
        `cannot roll back the record at index ${last.firstIndex}`,
      );
      if (last.session !== null) this.sessions.undo(last.session);
      this.summary = this.applied.at(-1) ?? this.baseSummary;
    }
    while ((this.termRuns.at(-1)?.firstIndex ?? 0) >= index) this.termRuns.pop();
    while (this.configurations.length > 1 && (this.configurations.at(-1)?.index ?? 0) >= index) {
      this.configurations.pop();
    }
  }

  /** Entries up to `baseIndex` are gone: what is in force there is all that they leave. */
  trim(baseIndex: LogIndex): void {
    const { termRuns: runs, configurations } = this;
    while ((runs[1]?.firstIndex ?? Infinity) <= baseIndex + 1) runs.shift();
    if (runs[0] !== undefined && runs[0].firstIndex <= baseIndex)
      runs[0] = { ...runs[0], firstIndex: baseIndex + 1 };
    while ((configurations[1]?.index ?? Infinity) <= baseIndex) configurations.shift();
  }

  /** Nothing at or below `index` will be rolled back. Gives the summary of the log up to there. */
  settle(index: LogIndex): LogSummary {
    this.leases.settle(index);
    while (
      this.firstUnsettled < this.applied.length &&
      (this.applied[this.firstUnsettled]?.lastIndex ?? 0) <= index
    ) {
      this.firstUnsettled += 1;
    }
    const isLarge =
      this.firstUnsettled > MAX_SETTLED_RECORDS && this.firstUnsettled * 2 > this.applied.length;
    if (isLarge || buggify("early trim")) {
      this.baseSummary = copySummary(this.applied[this.firstUnsettled - 1] ?? this.baseSummary);
      this.applied = this.applied.slice(this.firstUnsettled);
      this.firstUnsettled = 0;
    }
    return this.applied[this.firstUnsettled - 1] ?? this.baseSummary;
  }

  /** Of the log up to `index`, which is not below what was settled. */
  summaryAt(index: LogIndex): LogSummary {
    return this.applied[this.positionOfIndex(index + 1) - 1] ?? this.baseSummary;
  }

  /** What a segment beginning at `firstIndex` has in its head; `historyFrom`: where its terms and
   *  configurations begin. */
  snapshotBefore(firstIndex: LogIndex, historyFrom: LogIndex): StateSnapshot {
    const at = this.positionOfIndex(firstIndex);
    const changes = new Map<string, ClientSession | null>();
    for (let undo = this.applied.length - 1; undo >= at; undo -= 1) {
      const session = this.applied[undo]?.session ?? null;
      if (session === null) continue;
      changes.set(session.clientId, session.previous);
      if (session.evicted !== null) changes.set(session.evicted.clientId, session.evicted.row);
    }
    return {
      summary: copySummary(this.summaryAt(firstIndex - 1)),
      termRuns: this.termRuns.filter(
        (run) => run.firstIndex >= historyFrom && run.firstIndex < firstIndex,
      ),
      configurations: this.configurationsIn(historyFrom, firstIndex),
      sessions: this.sessions.encode(changes),
      leases: this.leases.snapshotAt(firstIndex - 1),
    };
  }

  private configurationsIn(historyFrom: LogIndex, to: LogIndex): readonly Configuration[] {
    const before = this.configurations.filter((entry) => entry.index < historyFrom).at(-1);
    const within = this.configurations.filter(
      (entry) => entry.index >= historyFrom && entry.index < to,
    );
    return before === undefined ? within : [before, ...within];
  }

  /** The place of the first undo whose record begins at or after `index`. */
  private positionOfIndex(index: LogIndex): number {
    const at = partitionPoint(this.applied, (undo) => undo.firstIndex < index);
    return Math.max(this.firstUnsettled, at);
  }
}

/** Takes in whole records that follow, which were verified. */
export function advance(state: ReplicatedState, records: Uint8Array): void {
  let offset = 0;
  for (const head of recordHeadersOf(records)) {
    state.apply(head, decodeCommand(records, offset, head));
    offset += head.bytes;
  }
}

/** Of a record that was looked through before it came here. */
export function decodeCommand(
  records: Uint8Array,
  offset: number,
  head: RecordHeader,
): ControlCommand {
  const decision = readControlCommand(head.kind, records, offset);
  assert(typeof decision !== "string", () => `cannot decode internal entry ${head.firstIndex}`);
  return decision;
}
