/** The lease table. */

import { partitionPoint } from "../base/lists.ts";
import type { LogIndex, WallMs } from "../base/types.ts";
import { isDiskFull } from "../os/disk.ts";
import {
  type HeldLock,
  isHeldBy,
  type NameChange,
  type NameRow,
  REMEMBERED_JOBS_MAX,
} from "../protocol/leases.ts";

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
    return partitionPoint(this.undos, (undo) => undo.index <= index);
  }

  private get rows(): readonly NameRow[] {
    return [...this.current.values(), ...this.done.values()];
  }

  private put(row: NameRow): void {
    (row.done === null ? this.current : this.done).set(row.name, row);
  }
}
