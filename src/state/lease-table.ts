/** The lease table. */

import { partitionPoint } from "../base/lists.ts";
import type { LogIndex, WallMs } from "../base/types.ts";
import { isDiskFull } from "../os/disk.ts";
import {
  type HeldLock,
  isHeldBy,
  type LeaseChange,
  type Lease,
  MAX_FINISHED_JOBS,
} from "../protocol/leases.ts";

/** Locks and readers; and as many jobs that are not done. One more is refused, so the leader ends
 *  the longest-silent job before it appends the claim of a new one. */
const MAX_ACTIVE_LEASES = 1_024;

/** What a segment's head has of it. */
export interface LeaseSnapshot {
  /** Those that are done: the oldest first. */
  readonly rows: readonly Lease[];
  /** The highest token that was given up, or forgotten. */
  readonly maxReleasedToken: LogIndex;
}

export const NO_LEASES: LeaseSnapshot = { rows: [], maxReleasedToken: 0 };

/** How it was before a record. */
interface LeaseUndo {
  readonly index: LogIndex;
  readonly name: string;
  readonly previous: Lease | undefined;
  /** A job that made room for another one. */
  readonly evicted: Lease | undefined;
  readonly maxReleasedToken: LogIndex;
}

export class LeaseTable {
  private readonly activeByName = new Map<string, Lease>();
  /** Jobs, in the order of their ends. */
  private finishedJobs = new Map<string, Lease>();
  private maxReleasedToken: LogIndex;
  /** Of changes that may be taken back, oldest first. */
  private undos: LeaseUndo[] = [];

  constructor({ rows, maxReleasedToken: freed }: LeaseSnapshot) {
    for (const row of rows) this.put(row);
    this.maxReleasedToken = freed;
  }

  /** Locks, readers, and jobs that are not done. */
  get active(): Iterable<Lease> {
    return this.activeByName.values();
  }

  /** `snapshotAt`: by the records up to that index, which is not below what was settled. */
  get(name: string, upTo: LogIndex = Infinity): Lease | undefined {
    // A start takes in a whole segment before it knows what is settled.
    const next = this.undos
      .slice(this.countUndosUpTo(upTo))
      .find((undo) => undo.name === name || undo.evicted?.name === name);
    if (next !== undefined) return next.name === name ? next.previous : next.evicted;
    return this.activeByName.get(name) ?? this.finishedJobs.get(name);
  }

  isHeld({ name, token }: HeldLock, upTo?: LogIndex): boolean {
    return isHeldBy(this.get(name, upTo), token);
  }

  /** True when no further name of that kind is taken. */
  isFull(kind: Lease["kind"]): boolean {
    if (this.activeByName.size < MAX_ACTIVE_LEASES) return false;
    const isJob = kind === "once";
    return (
      [...this.active].filter((row) => (row.kind === "once") === isJob).length >= MAX_ACTIVE_LEASES
    );
  }

  /** What a record at `index` would make of a row; null: it goes. Undefined: it counts for
   *  nothing. */
  preview(change: LeaseChange, index: LogIndex, timeMs: WallMs): Lease | null | undefined {
    if (change.type === "acquire") return this.previewAcquire(change, index, timeMs);
    const row = this.get(change.name);
    // A late copy must not touch what belongs to the next one.
    if (row === undefined || row.token !== change.token || row.done !== null) return undefined;
    const { kind, holder, offset: position } = row;
    switch (change.type) {
      case "release": {
        const mustDelete = kind === "once" || holder === null;
        if (change.deletes !== mustDelete) return undefined;
        return kind === "consumer" && !change.deletes
          ? { ...row, holder: null, sinceMs: timeMs }
          : null;
      }
      case "done": {
        const { exit, tookMs } = change;
        return kind === "once" ? { ...row, done: { exit, tookMs } } : undefined;
      }
      case "offset": {
        const advances = position !== null && change.offset > position && change.offset < index;
        return advances && holder !== null ? { ...row, offset: change.offset } : undefined;
      }
    }
  }

  private previewAcquire(
    change: Extract<LeaseChange, { type: "acquire" }>,
    index: LogIndex,
    timeMs: WallMs,
  ): Lease | undefined {
    const { name, kind, holder, ttlMs, afterIndex: after } = change;
    const row = this.get(name);
    const isFree = row === undefined ? !this.isFull(kind) : row.holder === null;
    if (!isFree || (row?.kind ?? kind) !== kind || after < this.maxReleasedToken) return undefined;
    const position = row?.offset ?? Math.min(change.offset ?? index, index);
    return {
      name,
      kind,
      holder,
      ttlMs,
      token: index,
      offset: kind === "consumer" ? position : null,
      sinceMs: timeMs,
      done: null,
      live: null,
    };
  }

  /** For a log of which only the records from `index` on are known, and the rows as they were some
   *  time later: those records then lead to these rows. What is claimed in them they tell
   *  themselves, but for a reader's position. Readers take their room from the beginning: where the
   *  table was nearly full, a claim may find none. */
  seedFromLater(laterLeases: readonly Lease[], index: LogIndex): void {
    for (const row of laterLeases) {
      if (row.token < index) this.put({ ...row, live: null });
      else if (row.kind === "consumer")
        this.put({ ...row, token: index - 1, holder: null, live: null });
    }
  }

  /** Takes in the record at `index`. */
  apply(change: LeaseChange, index: LogIndex, timeMs: WallMs): void {
    const { name } = change;
    const next = this.preview(change, index, timeMs);
    if (next === undefined) return;
    const { maxReleasedToken: freed } = this;
    const row = this.activeByName.get(name);
    this.activeByName.delete(name);
    if (next !== null) this.put(next);
    const [oldest] = this.finishedJobs.size > MAX_FINISHED_JOBS ? this.finishedJobs.values() : [];
    if (oldest !== undefined) this.finishedJobs.delete(oldest.name);
    const released = next === null || next.holder === null ? row : oldest;
    this.maxReleasedToken = Math.max(freed, released?.token ?? 0);
    this.undos.push({ index, name, previous: row, evicted: oldest, maxReleasedToken: freed });
  }

  /** Takes back the records from `index` on. */
  rollback(index: LogIndex): void {
    while ((this.undos.at(-1)?.index ?? 0) >= index) {
      const {
        name,
        previous: row,
        evicted: forgotten,
        maxReleasedToken: freed,
      } = this.undos.pop()!;
      this.activeByName.delete(name);
      this.finishedJobs.delete(name);
      if (row !== undefined) this.put(row);
      if (forgotten !== undefined)
        this.finishedJobs = new Map([[forgotten.name, forgotten], ...this.finishedJobs]);
      this.maxReleasedToken = freed;
    }
  }

  /** Nothing at or below `index` will be taken back. */
  settle(index: LogIndex): void {
    if (this.undos.length > 0) this.undos.splice(0, this.countUndosUpTo(index));
  }

  /** All of it, by the records up to `index`. */
  snapshotAt(index: LogIndex): LeaseSnapshot {
    const table = new LeaseTable({ rows: this.rows, maxReleasedToken: this.maxReleasedToken });
    table.undos = [...this.undos];
    table.rollback(index + 1);
    return { rows: table.rows, maxReleasedToken: table.maxReleasedToken };
  }

  private countUndosUpTo(index: LogIndex): number {
    return partitionPoint(this.undos, (undo) => undo.index <= index);
  }

  private get rows(): readonly Lease[] {
    return [...this.activeByName.values(), ...this.finishedJobs.values()];
  }

  private put(row: Lease): void {
    (row.done === null ? this.activeByName : this.finishedJobs).set(row.name, row);
  }
}
