/**
 * The table of client sessions, which stores the last append of each client (thesis §6.3).
 * duplicate-detection.ts uses it to recognize a retry.
 *
 * When the table is full, it evicts the client whose last append is the oldest. The order of
 * eviction depends only on the log, so all nodes evict the same client at the same index.
 *
 * The rows are stored in the encoding of the segment header, and a doubly linked list of slot
 * numbers orders them by age. Updating a row therefore allocates no new row, and writing a snapshot
 * is mostly one copy, which is fast enough for the event loop.
 */

import { assert } from "../../base/assert.ts";
import { readId, writeId } from "../../base/ids.ts";
import type { LogIndex } from "../../base/types.ts";
import { readU64, writeU64 } from "../../formats/bytes.ts";

/** The last entry that one client has appended. */
export interface ClientSession {
  /** The client's sequence number for that entry. A client numbers its entries from 1. */
  readonly lastSequence: number;
  /** The log index of the client's last entry. */
  readonly lastIndex: LogIndex;
}

/** The number of sessions that the table holds before it evicts one. */
export const MAX_SESSIONS = 65_536;

/**
 * The size of an encoded session: client ID (16 bytes), last sequence number (8), last index (8).
 */
export const SESSION_ROW_BYTES = 32;

const NO_SLOT = -1;

/** Returns the rows of an encoded session table whose last entry is before `index`. */
export function sessionsBefore(rows: Uint8Array, index: LogIndex): Uint8Array {
  const selected = new Uint8Array(rows.length);
  let end = 0;
  for (let offset = 0; offset + SESSION_ROW_BYTES <= rows.length; offset += SESSION_ROW_BYTES) {
    if (readU64(rows, offset + 24) >= index) continue;
    selected.set(rows.subarray(offset, offset + SESSION_ROW_BYTES), end);
    end += SESSION_ROW_BYTES;
  }
  return selected.subarray(0, end);
}

/** The information needed to undo one call of `SessionTable.recordAppend`. */
export interface SessionUndo {
  readonly clientId: string;
  /** The session before the append, or null if the client was not in the table. */
  readonly previous: ClientSession | null;
  /** The slot of the next older session before the append, which restores the order of eviction. */
  readonly older: number;
  /** The session that was evicted to make room for a new client, if any. */
  readonly evicted: { readonly clientId: string; readonly session: ClientSession } | null;
}

/** A table of client sessions with least-recently-used eviction and support for undo. */
export class SessionTable {
  private readonly maxSessions: number;
  /**
   * The slot of each client ID. A slot is a position in `clientIds`, `rows`, `older` and `newer`.
   */
  private readonly slots = new Map<string, number>();
  private readonly clientIds: string[] = [];
  private readonly freeSlots: number[] = [];
  private rows = new Uint8Array(16 * SESSION_ROW_BYTES);
  /** For each slot, the slot of the next older session, or `NO_SLOT`. */
  private older = new Int32Array(16);
  /** For each slot, the slot of the next newer session, or `NO_SLOT`. */
  private newer = new Int32Array(16);
  private oldest = NO_SLOT;
  private newest = NO_SLOT;

  constructor(maxSessions = MAX_SESSIONS) {
    this.maxSessions = maxSessions;
  }

  /** The number of sessions in the table. */
  get size(): number {
    return this.slots.size;
  }

  /** Returns a client's session, or undefined if the client is new or has been evicted. */
  get(clientId: string): ClientSession | undefined {
    const slot = this.slots.get(clientId);
    return slot === undefined ? undefined : this.rowAt(slot);
  }

  /**
   * Records a client's append. If the client is new and the table is full, evicts the oldest
   * session.
   */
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

  /** Undoes the most recent call of `recordAppend` that has not been undone yet. */
  undo(undo: SessionUndo): void {
    const slot = this.slots.get(undo.clientId);
    assert(slot !== undefined, `cannot roll back unknown session ${undo.clientId}`);
    assert(slot === this.newest, "the appends of the sessions are not undone newest first");
    this.unlink(slot);
    if (undo.previous === null) {
      this.slots.delete(undo.clientId);
      this.clientIds[slot] = "";
      this.freeSlots.push(slot);
    } else this.put(slot, undo.previous.lastSequence, undo.previous.lastIndex, undo.older);
    if (undo.evicted === null) return;
    const { clientId, session } = undo.evicted;
    this.put(this.allocateSlot(clientId), session.lastSequence, session.lastIndex, NO_SLOT);
  }

  /**
   * Encodes the table as rows of `SESSION_ROW_BYTES`, in no particular order. The result is a copy
   * of at most 2 MiB.
   *
   * @param overrides - Sessions to encode instead of the current ones. A null value omits the
   *   client.
   */
  encode(overrides: ReadonlyMap<string, ClientSession | null> = new Map()): Uint8Array {
    let end = this.clientIds.length * SESSION_ROW_BYTES;
    const bytes = new Uint8Array(end + overrides.size * SESSION_ROW_BYTES);
    bytes.set(this.rows.subarray(0, end));
    const removedSlots = [...this.freeSlots];
    for (const [clientId, session] of overrides) {
      const slot = this.slots.get(clientId);
      if (session === null) {
        if (slot !== undefined) removedSlots.push(slot);
        continue;
      }
      const offset = slot === undefined ? end : slot * SESSION_ROW_BYTES;
      writeId(bytes, offset, clientId);
      writeRowNumbers(bytes, offset, session.lastSequence, session.lastIndex);
      if (slot === undefined) end += SESSION_ROW_BYTES;
    }
    // Fill each hole with the last row. Start with the highest hole, so that a removed row is never
    // moved into a hole that stays in the result.
    for (const slot of removedSlots.toSorted((a, b) => b - a)) {
      end -= SESSION_ROW_BYTES;
      bytes.copyWithin(slot * SESSION_ROW_BYTES, end, end + SESSION_ROW_BYTES);
    }
    return bytes.subarray(0, end);
  }

  /**
   * Fills an empty table from the output of `encode`. The last indexes determine the order of
   * eviction.
   */
  load(rows: Uint8Array): void {
    assert(this.slots.size === 0, "cannot load sessions into a table that is not empty");
    const order: { readonly offset: number; readonly index: number }[] = [];
    for (let offset = 0; offset + SESSION_ROW_BYTES <= rows.length; offset += SESSION_ROW_BYTES) {
      order.push({ offset, index: readU64(rows, offset + 24) });
    }
    order.sort((a, b) => a.index - b.index);
    for (const { offset, index } of order)
      this.recordAppend(readId(rows, offset), readU64(rows, offset + 16), index);
  }

  private rowAt(slot: number): ClientSession {
    const offset = slot * SESSION_ROW_BYTES;
    return {
      lastSequence: readU64(this.rows, offset + 16),
      lastIndex: readU64(this.rows, offset + 24),
    };
  }

  private evictOldest(): { readonly clientId: string; readonly session: ClientSession } {
    const slot = this.oldest;
    assert(slot !== NO_SLOT, "a full session table has no oldest session");
    const clientId = this.clientIds[slot] ?? "";
    const session = this.rowAt(slot);
    this.unlink(slot);
    this.slots.delete(clientId);
    this.freeSlots.push(slot);
    return { clientId, session };
  }

  private allocateSlot(clientId: string): number {
    const slot = this.freeSlots.pop() ?? this.clientIds.length;
    if (slot >= this.older.length) this.grow();
    this.clientIds[slot] = clientId;
    writeId(this.rows, slot * SESSION_ROW_BYTES, clientId);
    this.slots.set(clientId, slot);
    assert(
      this.slots.size + this.freeSlots.length === this.clientIds.length,
      "a slot of the session table is lost, or is used twice",
    );
    assert(this.slots.size <= this.maxSessions, "the session table exceeds its limit");
    return slot;
  }

  private grow(): void {
    const capacity = this.older.length * 2;
    this.rows = copyInto(new Uint8Array(capacity * SESSION_ROW_BYTES), this.rows);
    this.older = copyInto(new Int32Array(capacity), this.older);
    this.newer = copyInto(new Int32Array(capacity), this.newer);
  }

  /**
   * Writes a session and links it directly after the slot `after`, or as the oldest if that is
   * `NO_SLOT`.
   */
  private put(slot: number, lastSequence: number, lastIndex: LogIndex, after: number): void {
    writeRowNumbers(this.rows, slot * SESSION_ROW_BYTES, lastSequence, lastIndex);
    const next = after === NO_SLOT ? this.oldest : (this.newer[after] ?? NO_SLOT);
    this.older[slot] = after;
    this.newer[slot] = next;
    if (after === NO_SLOT) this.oldest = slot;
    else this.newer[after] = slot;
    if (next === NO_SLOT) this.newest = slot;
    else this.older[next] = slot;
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
