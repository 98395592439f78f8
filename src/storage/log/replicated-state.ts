/** What the log's prefix says: terms, configurations, sessions, and a summary. Advanced when a
 *  record is appended, rolled back when one is truncated; never anything else. */

import { assert } from "../../base/assert.ts";
import { buggify } from "../../base/buggify.ts";
import { idAt, writeId } from "../../base/ids.ts";
import {
  type HeldLock,
  isHeldBy,
  type NameChange,
  type NameRow,
  REMEMBERED_JOBS_MAX,
} from "../../base/leases.ts";
import { placeIn } from "../../base/lists.ts";
import type { LogIndex, Term, WallMs } from "../../base/types.ts";
import { readU64, writeU64 } from "../../protocol/bytes.ts";
import {
  type Decision,
  isChildsFirst,
  RECORD_KIND,
  type RecordHead,
} from "../../protocol/record.ts";
import type { Configuration, TermRun } from "../../raft/types.ts";
import { LOG_LIMITS, type SessionRow } from "../types.ts";
import type { DerivedHead, Summary } from "./segment-header.ts";

/** Undos that are kept though nothing needs them: to drop each at once costs more. */
const SETTLED_MAX = 1_024;

/** A record that may be rolled back, and the summary behind it: one object, for each costs. */
interface Undo extends Summary {
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
  /** Null: no client's. */
  readonly session: SessionUndo | null;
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

  constructor(head: DerivedHead, sessionsMax = LOG_LIMITS.sessionsMax) {
    this.sessions = new SessionTable(sessionsMax);
    this.sessions.load(head.sessions);
    this.names = new NameTable(head.names);
    this.summary = head.summary;
    this.settled = head.summary;
    this.runs.push(...head.runs);
    this.configurations.push(...head.configurations);
  }

  /** Takes in one record that follows, and what it decides. */
  advance(head: RecordHead, decision: Decision): void {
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
    const at = placeIn(this.undos, (undo) => undo.firstIndex < index);
    return Math.max(this.undoFrom, at);
  }
}

/** Nothing else of an undo, which would stay in memory with it. */
function summaryOf(summary: Summary): Summary {
  const { lastUserIndex, forgottenAt, trim, keep, recordBytes, newestTimeMs, format } = summary;
  return { lastUserIndex, forgottenAt, trim, keep, recordBytes, newestTimeMs, format };
}

/** A new cluster keeps what it has until it decides otherwise, a child too (successor.ts). */
export const KEEPS_ALL = {
  trim: { index: 0, firstEntry: 1 },
  keep: { index: 0, rule: { bytes: null, ageMs: null } },
};

function undoOf(
  before: Summary,
  head: RecordHead,
  { firstEntry, keep, format }: Decision,
  session: SessionUndo | null,
): Undo {
  const index = head.firstIndex;
  const forgottenAt = session?.evicted?.row.lastIndex ?? 0;
  const kept = isChildsFirst(head) ? KEEPS_ALL : before;
  return {
    firstIndex: index,
    lastIndex: head.lastIndex,
    session,
    lastUserIndex: session === null ? before.lastUserIndex : head.lastIndex,
    forgottenAt: Math.max(before.forgottenAt, forgottenAt),
    // It only rises, and spares at least itself, whatever somebody wrote.
    trim:
      firstEntry === undefined
        ? kept.trim
        : { index, firstEntry: Math.max(before.trim.firstEntry, Math.min(firstEntry, index)) },
    keep: keep === undefined ? kept.keep : { index, rule: keep },
    recordBytes: before.recordBytes + head.bytes,
    newestTimeMs: Math.max(before.newestTimeMs, head.timeMs),
    format: format === undefined ? before.format : Math.max(before.format, format),
  };
}

/** The term of `index` by the runs, or `before` when it lies in front of the first. */
export function termInRuns(runs: readonly TermRun[], index: LogIndex, before: Term): Term {
  return runs[placeIn(runs, (run) => run.firstIndex <= index) - 1]?.term ?? before;
}

// ---------------------------------------------------------------------------------------------
// The table of client sessions: at most 65,536 fixed rows, the one that appended longest ago is
// forgotten first. The rows are kept as a head has them, with a linked list through them: no
// garbage per append, and a head is written without sorting or spelling, in the loop.

/** client id 16, last sequence 8, last index 8. */
export const SESSION_ROW_BYTES = 32;

const NONE = -1;

/** Returns the rows of an encoded session table whose last entry is before `index`. */
export function sessionsBefore(rows: Uint8Array, index: LogIndex): Uint8Array {
  const selected = new Uint8Array(rows.length);
  let end = 0;
  for (let at = 0; at + SESSION_ROW_BYTES <= rows.length; at += SESSION_ROW_BYTES) {
    if (readU64(rows, at + 24) >= index) continue;
    selected.set(rows.subarray(at, at + SESSION_ROW_BYTES), end);
    end += SESSION_ROW_BYTES;
  }
  return selected.subarray(0, end);
}

/** What one append did to the table: enough to take it back. */
interface SessionUndo {
  readonly clientId: string;
  readonly previous: SessionRow | null;
  /** The slot behind which that row was linked. */
  readonly older: number;
  readonly evicted: { readonly clientId: string; readonly row: SessionRow } | null;
}

export class SessionTable {
  private readonly capacityMax: number;
  private readonly slots = new Map<string, number>();
  private readonly names: string[] = [];
  private readonly free: number[] = [];
  private rows = new Uint8Array(16 * SESSION_ROW_BYTES);
  private older = new Int32Array(16);
  private newer = new Int32Array(16);
  private oldest = NONE;
  private newest = NONE;

  constructor(capacityMax = LOG_LIMITS.sessionsMax) {
    this.capacityMax = capacityMax;
  }

  get size(): number {
    return this.slots.size;
  }

  get(clientId: string): SessionRow | undefined {
    const slot = this.slots.get(clientId);
    return slot === undefined ? undefined : this.rowAt(slot);
  }

  /** Notes an append; a new client in a full table forgets the oldest one. */
  touch(clientId: string, lastSequence: number, lastIndex: LogIndex): SessionUndo {
    const slot = this.slots.get(clientId);
    if (slot !== undefined) {
      const previous = this.rowAt(slot);
      const older = this.older[slot] ?? NONE;
      this.unlink(slot);
      this.put(slot, lastSequence, lastIndex, this.newest);
      return { clientId, previous, older, evicted: null };
    }
    const evicted = this.slots.size >= this.capacityMax ? this.takeOldest() : null;
    this.put(this.takeSlot(clientId), lastSequence, lastIndex, this.newest);
    return { clientId, previous: null, older: NONE, evicted };
  }

  /** Takes back the latest `touch` that has not been taken back yet. */
  undo(undo: SessionUndo): void {
    const slot = this.slots.get(undo.clientId);
    assert(slot !== undefined, `cannot roll back unknown session ${undo.clientId}`);
    this.unlink(slot);
    if (undo.previous === null) {
      this.slots.delete(undo.clientId);
      this.names[slot] = "";
      this.free.push(slot);
    } else this.put(slot, undo.previous.lastSequence, undo.previous.lastIndex, undo.older);
    if (undo.evicted === null) return;
    const { clientId, row } = undo.evicted;
    this.put(this.takeSlot(clientId), row.lastSequence, row.lastIndex, NONE);
  }

  /** All rows, in any order, with `changes` put in place of what the table holds: null leaves a
   *  client out. */
  encode(changes: ReadonlyMap<string, SessionRow | null>): Uint8Array {
    let end = this.names.length * SESSION_ROW_BYTES;
    const bytes = new Uint8Array(end + changes.size * SESSION_ROW_BYTES);
    bytes.set(this.rows.subarray(0, end));
    const gone = [...this.free];
    for (const [name, row] of changes) {
      const slot = this.slots.get(name);
      if (row === null) {
        if (slot !== undefined) gone.push(slot);
        continue;
      }
      const offset = slot === undefined ? end : slot * SESSION_ROW_BYTES;
      writeId(bytes, offset, name);
      writeNumbers(bytes, offset, row.lastSequence, row.lastIndex);
      if (slot === undefined) end += SESSION_ROW_BYTES;
    }
    // The last row takes the place of each that is gone; from behind, so that it is none of these.
    for (const slot of gone.toSorted((a, b) => b - a)) {
      end -= SESSION_ROW_BYTES;
      bytes.copyWithin(slot * SESSION_ROW_BYTES, end, end + SESSION_ROW_BYTES);
    }
    return bytes.subarray(0, end);
  }

  /** Fills an empty table from a head's rows, in any order. */
  load(rows: Uint8Array): void {
    assert(this.slots.size === 0, "cannot load sessions into a table that is not empty");
    const order: { readonly at: number; readonly index: number }[] = [];
    for (let at = 0; at + SESSION_ROW_BYTES <= rows.length; at += SESSION_ROW_BYTES) {
      order.push({ at, index: readU64(rows, at + 24) });
    }
    order.sort((a, b) => a.index - b.index);
    for (const { at, index } of order) this.touch(idAt(rows, at), readU64(rows, at + 16), index);
  }

  private rowAt(slot: number): SessionRow {
    const at = slot * SESSION_ROW_BYTES;
    return { lastSequence: readU64(this.rows, at + 16), lastIndex: readU64(this.rows, at + 24) };
  }

  private takeOldest(): { readonly clientId: string; readonly row: SessionRow } {
    const slot = this.oldest;
    const clientId = this.names[slot] ?? "";
    const row = this.rowAt(slot);
    this.unlink(slot);
    this.slots.delete(clientId);
    this.free.push(slot);
    return { clientId, row };
  }

  private takeSlot(clientId: string): number {
    const slot = this.free.pop() ?? this.names.length;
    if (slot >= this.older.length) this.grow();
    this.names[slot] = clientId;
    writeId(this.rows, slot * SESSION_ROW_BYTES, clientId);
    this.slots.set(clientId, slot);
    return slot;
  }

  private grow(): void {
    const capacity = this.older.length * 2;
    this.rows = copied(new Uint8Array(capacity * SESSION_ROW_BYTES), this.rows);
    this.older = copied(new Int32Array(capacity), this.older);
    this.newer = copied(new Int32Array(capacity), this.newer);
  }

  /** Writes a row and links it as the one just newer than `after` (NONE: as the oldest). */
  private put(slot: number, lastSequence: number, lastIndex: LogIndex, after: number): void {
    writeNumbers(this.rows, slot * SESSION_ROW_BYTES, lastSequence, lastIndex);
    const before = after === NONE ? this.oldest : (this.newer[after] ?? NONE);
    this.older[slot] = after;
    this.newer[slot] = before;
    if (after === NONE) this.oldest = slot;
    else this.newer[after] = slot;
    if (before === NONE) this.newest = slot;
    else this.older[before] = slot;
  }

  private unlink(slot: number): void {
    const older = this.older[slot] ?? NONE;
    const newer = this.newer[slot] ?? NONE;
    if (older === NONE) this.oldest = newer;
    else this.newer[older] = newer;
    if (newer === NONE) this.newest = older;
    else this.older[newer] = older;
  }
}

function writeNumbers(bytes: Uint8Array, offset: number, sequence: number, index: number): void {
  writeU64(bytes, offset + 16, sequence);
  writeU64(bytes, offset + 24, index);
}

function copied<T extends Uint8Array | Int32Array>(target: T, source: T): T {
  target.set(source);
  return target;
}

// ---------------------------------------------------------------------------------------------
// The table of names (base/leases.ts) as the log's prefix makes it. Each change is one record, and
// is taken back with it. A leader writes only what changes something at the end of its log: the
// rules stand once, here.

/** Locks and readers; and as many jobs that are not done. One more is refused, so the leader ends
 *  the longest-silent job before it appends the claim of a new one. */
const NAMES_MAX = 1_024;

/** What a segment's head has of it. */
export interface NamesHead {
  /** Those that are done: the oldest first. */
  readonly rows: readonly NameRow[];
  /** The highest token that was given up, or forgotten. */
  readonly freed: LogIndex;
}

export const NO_NAMES: NamesHead = { rows: [], freed: 0 };

/** How it was before a record. */
interface NameUndo {
  readonly index: LogIndex;
  readonly name: string;
  readonly row: NameRow | undefined;
  /** A job that made room for another one. */
  readonly forgotten: NameRow | undefined;
  readonly freed: LogIndex;
}

export class NameTable {
  private readonly current = new Map<string, NameRow>();
  /** Jobs, in the order of their ends. */
  private done = new Map<string, NameRow>();
  private freed: LogIndex;
  /** Of changes that may be taken back, oldest first. */
  private undos: NameUndo[] = [];

  constructor({ rows, freed }: NamesHead) {
    for (const row of rows) this.put(row);
    this.freed = freed;
  }

  /** Locks, readers, and jobs that are not done. */
  get open(): Iterable<NameRow> {
    return this.current.values();
  }

  /** `upTo`: by the records up to that index, which is not below what was settled. */
  get(name: string, upTo: LogIndex = Infinity): NameRow | undefined {
    // A start takes in a whole segment before it knows what is settled.
    const next = this.undos
      .slice(this.undosUpTo(upTo))
      .find((undo) => undo.name === name || undo.forgotten?.name === name);
    if (next !== undefined) return next.name === name ? next.row : next.forgotten;
    return this.current.get(name) ?? this.done.get(name);
  }

  holds({ name, token }: HeldLock, upTo?: LogIndex): boolean {
    return isHeldBy(this.get(name, upTo), token);
  }

  /** True when no further name of that kind is taken. */
  isFull(kind: NameRow["kind"]): boolean {
    if (this.current.size < NAMES_MAX) return false;
    const isJob = kind === "once";
    return [...this.open].filter((row) => (row.kind === "once") === isJob).length >= NAMES_MAX;
  }

  /** What a record at `index` would make of a row; null: it goes. Undefined: it counts for
   *  nothing. */
  after(change: NameChange, index: LogIndex, timeMs: WallMs): NameRow | null | undefined {
    if (change.type === "claim") return this.claimed(change, index, timeMs);
    const row = this.get(change.name);
    // A late copy must not touch what belongs to the next one.
    if (row === undefined || row.token !== change.token || row.done !== null) return undefined;
    const { kind, holder, position } = row;
    switch (change.type) {
      case "release": {
        const isForgettable = kind === "once" || holder === null;
        if (change.forgets !== isForgettable) return undefined;
        return kind === "reader" && !change.forgets
          ? { ...row, holder: null, sinceMs: timeMs }
          : null;
      }
      case "done": {
        const { exit, tookMs } = change;
        return kind === "once" ? { ...row, done: { exit, tookMs } } : undefined;
      }
      case "position": {
        const rises = position !== null && change.position > position && change.position < index;
        return rises && holder !== null ? { ...row, position: change.position } : undefined;
      }
    }
  }

  private claimed(
    change: Extract<NameChange, { type: "claim" }>,
    index: LogIndex,
    timeMs: WallMs,
  ): NameRow | undefined {
    const { name, kind, holder, periodMs, after } = change;
    const row = this.get(name);
    const isFree = row === undefined ? !this.isFull(kind) : row.holder === null;
    if (!isFree || (row?.kind ?? kind) !== kind || after < this.freed) return undefined;
    const position = row?.position ?? Math.min(change.position ?? index, index);
    return {
      name,
      kind,
      holder,
      periodMs,
      token: index,
      position: kind === "reader" ? position : null,
      sinceMs: timeMs,
      done: null,
      live: null,
    };
  }

  /** For a log of which only the records from `index` on are known, and the rows as they were some
   *  time later: those records then lead to these rows. What is claimed in them they tell
   *  themselves, but for a reader's position. Readers take their room from the beginning: where the
   *  table was nearly full, a claim may find none. */
  presume(later: readonly NameRow[], index: LogIndex): void {
    for (const row of later) {
      if (row.token < index) this.put({ ...row, live: null });
      else if (row.kind === "reader")
        this.put({ ...row, token: index - 1, holder: null, live: null });
    }
  }

  /** Takes in the record at `index`. */
  apply(change: NameChange, index: LogIndex, timeMs: WallMs): void {
    const { name } = change;
    const next = this.after(change, index, timeMs);
    if (next === undefined) return;
    const { freed } = this;
    const row = this.current.get(name);
    this.current.delete(name);
    if (next !== null) this.put(next);
    const [oldest] = this.done.size > REMEMBERED_JOBS_MAX ? this.done.values() : [];
    if (oldest !== undefined) this.done.delete(oldest.name);
    const given = next === null || next.holder === null ? row : oldest;
    this.freed = Math.max(freed, given?.token ?? 0);
    this.undos.push({ index, name, row, forgotten: oldest, freed });
  }

  /** Takes back the records from `index` on. */
  rollback(index: LogIndex): void {
    while ((this.undos.at(-1)?.index ?? 0) >= index) {
      const { name, row, forgotten, freed } = this.undos.pop()!;
      this.current.delete(name);
      this.done.delete(name);
      if (row !== undefined) this.put(row);
      if (forgotten !== undefined) this.done = new Map([[forgotten.name, forgotten], ...this.done]);
      this.freed = freed;
    }
  }

  /** Nothing at or below `index` will be taken back. */
  settle(index: LogIndex): void {
    if (this.undos.length > 0) this.undos.splice(0, this.undosUpTo(index));
  }

  /** All of it, by the records up to `index`. */
  upTo(index: LogIndex): NamesHead {
    const table = new NameTable({ rows: this.rows, freed: this.freed });
    table.undos = [...this.undos];
    table.rollback(index + 1);
    return { rows: table.rows, freed: table.freed };
  }

  private undosUpTo(index: LogIndex): number {
    return placeIn(this.undos, (undo) => undo.index <= index);
  }

  private get rows(): readonly NameRow[] {
    return [...this.current.values(), ...this.done.values()];
  }

  private put(row: NameRow): void {
    (row.done === null ? this.current : this.done).set(row.name, row);
  }
}
