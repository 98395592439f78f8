/** The session table. */

import { assert } from "../base/assert.ts";
import { readId, writeId } from "../base/ids.ts";
import type { LogIndex } from "../base/types.ts";
import { readU64, writeU64 } from "../protocol/bytes.ts";

/** One client's place: the highest sequence in the log and the index of that entry. */
export interface ClientSession {
  readonly lastSequence: number;
  readonly lastIndex: LogIndex;
}

/** The number of sessions that the table holds before it evicts one. */
export const MAX_SESSIONS = 65_536;

/** client id 16, last sequence 8, last index 8. */
export const SESSION_ROW_BYTES = 32;

const NO_SLOT = -1;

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
export interface SessionUndo {
  readonly clientId: string;
  readonly previous: ClientSession | null;
  /** The slot behind which that row was linked. */
  readonly older: number;
  readonly evicted: { readonly clientId: string; readonly session: ClientSession } | null;
}

export class SessionTable {
  private readonly maxSessions: number;
  private readonly slots = new Map<string, number>();
  private readonly clientIds: string[] = [];
  private readonly freeSlots: number[] = [];
  private rows = new Uint8Array(16 * SESSION_ROW_BYTES);
  private older = new Int32Array(16);
  private newer = new Int32Array(16);
  private oldest = NO_SLOT;
  private newest = NO_SLOT;

  constructor(capacityMax = MAX_SESSIONS) {
    this.maxSessions = capacityMax;
  }

  get size(): number {
    return this.slots.size;
  }

  get(clientId: string): ClientSession | undefined {
    const slot = this.slots.get(clientId);
    return slot === undefined ? undefined : this.rowAt(slot);
  }

  /** Notes an append; a new client in a full table forgets the oldest one. */
  recordAppend(clientId: string, lastSequence: number, lastIndex: LogIndex): SessionUndo {
    const slot = this.slots.get(clientId);
    if (slot !== undefined) {
      const previous = this.rowAt(slot);
      const older = this.older[slot] ?? NO_SLOT;
      this.unlink(slot);
      this.put(slot, lastSequence, lastIndex, this.newest);
      return { clientId, previous, older, evicted: null };
    }
    const evicted = this.slots.size >= this.maxSessions ? this.evictOldest() : null;
    this.put(this.allocateSlot(clientId), lastSequence, lastIndex, this.newest);
    return { clientId, previous: null, older: NO_SLOT, evicted };
  }

  /** Takes back the latest `recordAppend` that has not been taken back yet. */
  undo(undo: SessionUndo): void {
    const slot = this.slots.get(undo.clientId);
    assert(slot !== undefined, `cannot roll back unknown session ${undo.clientId}`);
    this.unlink(slot);
    if (undo.previous === null) {
      this.slots.delete(undo.clientId);
      this.clientIds[slot] = "";
      this.freeSlots.push(slot);
    } else this.put(slot, undo.previous.lastSequence, undo.previous.lastIndex, undo.older);
    if (undo.evicted === null) return;
    const { clientId, session: row } = undo.evicted;
    this.put(this.allocateSlot(clientId), row.lastSequence, row.lastIndex, NO_SLOT);
  }

  /** All rows, in any order, with `overrides` put in place of what the table holds: null leaves a
   *  client out. */
  encode(overrides: ReadonlyMap<string, ClientSession | null> = new Map()): Uint8Array {
    let end = this.clientIds.length * SESSION_ROW_BYTES;
    const bytes = new Uint8Array(end + overrides.size * SESSION_ROW_BYTES);
    bytes.set(this.rows.subarray(0, end));
    const removedSlots = [...this.freeSlots];
    for (const [clientId, row] of overrides) {
      const slot = this.slots.get(clientId);
      if (row === null) {
        if (slot !== undefined) removedSlots.push(slot);
        continue;
      }
      const offset = slot === undefined ? end : slot * SESSION_ROW_BYTES;
      writeId(bytes, offset, clientId);
      writeRowNumbers(bytes, offset, row.lastSequence, row.lastIndex);
      if (slot === undefined) end += SESSION_ROW_BYTES;
    }
    // The last row takes the place of each that is gone; from behind, so that it is none of these.
    for (const slot of removedSlots.toSorted((a, b) => b - a)) {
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
    for (const { at, index } of order)
      this.recordAppend(readId(rows, at), readU64(rows, at + 16), index);
  }

  private rowAt(slot: number): ClientSession {
    const at = slot * SESSION_ROW_BYTES;
    return { lastSequence: readU64(this.rows, at + 16), lastIndex: readU64(this.rows, at + 24) };
  }

  private evictOldest(): { readonly clientId: string; readonly session: ClientSession } {
    const slot = this.oldest;
    const clientId = this.clientIds[slot] ?? "";
    const row = this.rowAt(slot);
    this.unlink(slot);
    this.slots.delete(clientId);
    this.freeSlots.push(slot);
    return { clientId, session: row };
  }

  private allocateSlot(clientId: string): number {
    const slot = this.freeSlots.pop() ?? this.clientIds.length;
    if (slot >= this.older.length) this.grow();
    this.clientIds[slot] = clientId;
    writeId(this.rows, slot * SESSION_ROW_BYTES, clientId);
    this.slots.set(clientId, slot);
    return slot;
  }

  private grow(): void {
    const capacity = this.older.length * 2;
    this.rows = copyInto(new Uint8Array(capacity * SESSION_ROW_BYTES), this.rows);
    this.older = copyInto(new Int32Array(capacity), this.older);
    this.newer = copyInto(new Int32Array(capacity), this.newer);
  }

  /** Writes a row and links it as the one just newer than `after` (NONE: as the oldest). */
  private put(slot: number, lastSequence: number, lastIndex: LogIndex, after: number): void {
    writeRowNumbers(this.rows, slot * SESSION_ROW_BYTES, lastSequence, lastIndex);
    const before = after === NO_SLOT ? this.oldest : (this.newer[after] ?? NO_SLOT);
    this.older[slot] = after;
    this.newer[slot] = before;
    if (after === NO_SLOT) this.oldest = slot;
    else this.newer[after] = slot;
    if (before === NO_SLOT) this.newest = slot;
    else this.older[before] = slot;
  }

  private unlink(slot: number): void {
    const older = this.older[slot] ?? NO_SLOT;
    const newer = this.newer[slot] ?? NO_SLOT;
    if (older === NO_SLOT) this.oldest = newer;
    else this.newer[older] = newer;
    if (newer === NO_SLOT) this.newest = older;
    else this.older[newer] = older;
  }
}

function writeRowNumbers(bytes: Uint8Array, offset: number, sequence: number, index: number): void {
  writeU64(bytes, offset + 16, sequence);
  writeU64(bytes, offset + 24, index);
}

function copyInto<T extends Uint8Array | Int32Array>(target: T, source: T): T {
  target.set(source);
  return target;
}
