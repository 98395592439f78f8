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
import { type NamesHead, NameTable } from "./lease-table.ts";
import { MAX_SESSIONS, type SessionRow, SessionTable } from "./session-table.ts";
import { type Summary, summaryOf, type Undo, undoOf } from "./summary.ts";

/** Undos that are kept though nothing needs them: to drop each at once costs more. */
const SETTLED_MAX = 1_024;

/** All of it. */
export interface DerivedHead {
  readonly summary: Summary;
  readonly runs: readonly TermRun[];
  /** Never empty: the one in force first, then those that began in the segment before, and in those
   *  in front of it if heads between are not derived. */
  readonly configurations: readonly Configuration[];
  /** Rows of SESSION_ROW_BYTES. */
  readonly sessions: Uint8Array;
  readonly names: NamesHead;
}

export class Derived {
  /** Sorted; terms rise. Only of the retained log. */
  readonly runs: TermRun[] = [];
  /** The one in force before the retained log, then every one in it. Never empty. */
  readonly configurations: Configuration[] = [];
  summary: Summary;
  readonly names: NameTable;
  readonly sessions: SessionTable;
  /** Oldest first, from `undoFrom` on; below lies what can no longer be rolled back. */
  private undos: Undo[] = [];
  private undoFrom = 0;
  /** In front of the oldest undo. */
  private settled: Summary;
  /** Records below were never in memory here: they came with the head. */
  private firstSeen: LogIndex = Number.MAX_SAFE_INTEGER;

  constructor(head: DerivedHead, sessionsMax = MAX_SESSIONS) {
    this.sessions = new SessionTable(sessionsMax);
    this.sessions.load(head.sessions);
    this.names = new NameTable(head.names);
    this.summary = head.summary;
    this.settled = head.summary;
    this.runs.push(...head.runs);
    this.configurations.push(...head.configurations);
  }

  /** Takes in one record that follows, and what it decides. */
  advance(head: RecordHeader, decision: ControlCommand): void {
    this.firstSeen = Math.min(this.firstSeen, head.firstIndex);
    if (this.runs.at(-1)?.term !== head.term) {
      this.runs.push({ firstIndex: head.firstIndex, term: head.term });
    }
    const { members, change } = decision;
    if (members !== undefined) this.configurations.push({ index: head.firstIndex, members });
    if (change !== undefined) this.names.apply(change, head.firstIndex, head.timeMs);
    const lastSequence = head.firstSequence + head.count - 1;
    const session =
      head.kind === RECORD_KIND.user
        ? this.sessions.touch(head.clientId, lastSequence, head.lastIndex)
        : null;
    const undo = undoOf(this.summary, head, decision, session);
    this.undos.push(undo);
    this.summary = undo;
  }

  /** False when records from `index` on came with the head and cannot be taken back one by one. */
  canRollback(index: LogIndex): boolean {
    return index >= this.firstSeen;
  }

  /** Takes back every record from `index` on. */
  rollback(index: LogIndex): void {
    this.names.rollback(index);
    while ((this.undos.at(-1)?.firstIndex ?? 0) >= index) {
      const last = this.undos.pop()!;
      assert(
        this.undos.length >= this.undoFrom,
        `cannot roll back the record at index ${last.firstIndex}`,
      );
      if (last.session !== null) this.sessions.undo(last.session);
      this.summary = this.undos.at(-1) ?? this.settled;
    }
    while ((this.runs.at(-1)?.firstIndex ?? 0) >= index) this.runs.pop();
    while (this.configurations.length > 1 && (this.configurations.at(-1)?.index ?? 0) >= index) {
      this.configurations.pop();
    }
  }

  /** Entries up to `baseIndex` are gone: what is in force there is all that they leave. */
  trim(baseIndex: LogIndex): void {
    const { runs, configurations } = this;
    while ((runs[1]?.firstIndex ?? Infinity) <= baseIndex + 1) runs.shift();
    if (runs[0] !== undefined && runs[0].firstIndex <= baseIndex)
      runs[0] = { ...runs[0], firstIndex: baseIndex + 1 };
    while ((configurations[1]?.index ?? Infinity) <= baseIndex) configurations.shift();
  }

  /** Nothing at or below `index` will be rolled back. Gives the summary of the log up to there. */
  settle(index: LogIndex): Summary {
    this.names.settle(index);
    while (
      this.undoFrom < this.undos.length &&
      (this.undos[this.undoFrom]?.lastIndex ?? 0) <= index
    ) {
      this.undoFrom += 1;
    }
    const isLarge = this.undoFrom > SETTLED_MAX && this.undoFrom * 2 > this.undos.length;
    if (isLarge || buggify("early trim")) {
      this.settled = summaryOf(this.undos[this.undoFrom - 1] ?? this.settled);
      this.undos = this.undos.slice(this.undoFrom);
      this.undoFrom = 0;
    }
    return this.undos[this.undoFrom - 1] ?? this.settled;
  }

  /** Of the log up to `index`, which is not below what was settled. */
  summaryAt(index: LogIndex): Summary {
    return this.undos[this.firstUndoFrom(index + 1) - 1] ?? this.settled;
  }

  /** What a segment beginning at `firstIndex` has in its head; `from`: where its terms and
   *  configurations begin. */
  headAt(firstIndex: LogIndex, from: LogIndex): DerivedHead {
    const at = this.firstUndoFrom(firstIndex);
    const changes = new Map<string, SessionRow | null>();
    for (let undo = this.undos.length - 1; undo >= at; undo -= 1) {
      const session = this.undos[undo]?.session ?? null;
      if (session === null) continue;
      changes.set(session.clientId, session.previous);
      if (session.evicted !== null) changes.set(session.evicted.clientId, session.evicted.row);
    }
    return {
      summary: summaryOf(this.summaryAt(firstIndex - 1)),
      runs: this.runs.filter((run) => run.firstIndex >= from && run.firstIndex < firstIndex),
      configurations: this.configurationsIn(from, firstIndex),
      sessions: this.sessions.encode(changes),
      names: this.names.upTo(firstIndex - 1),
    };
  }

  private configurationsIn(from: LogIndex, to: LogIndex): readonly Configuration[] {
    const before = this.configurations.filter((entry) => entry.index < from).at(-1);
    const within = this.configurations.filter((entry) => entry.index >= from && entry.index < to);
    return before === undefined ? within : [before, ...within];
  }

  /** The place of the first undo whose record begins at or after `index`. */
  private firstUndoFrom(index: LogIndex): number {
    const at = partitionPoint(this.undos, (undo) => undo.firstIndex < index);
    return Math.max(this.undoFrom, at);
  }
}

/** Takes in whole records that follow, which were verified. */
export function advance(derived: Derived, records: Uint8Array): void {
  let offset = 0;
  for (const head of recordHeadersOf(records)) {
    derived.advance(head, decisionIn(records, offset, head));
    offset += head.bytes;
  }
}

/** Of a record that was looked through before it came here. */
export function decisionIn(
  records: Uint8Array,
  offset: number,
  head: RecordHeader,
): ControlCommand {
  const decision = readControlCommand(head.kind, records, offset);
  assert(typeof decision !== "string", () => `cannot decode internal entry ${head.firstIndex}`);
  return decision;
}
