/**
 * Remembers the request IDs that users chose, after the session table has evicted them.
 *
 * A retry with a generated ID carries the start index of its session, from which the leader can
 * tell that the session may have been evicted. A retry with a chosen ID looks like a new request,
 * so the leader must remember the ID itself, and a busy cluster can fill the table within seconds.
 *
 * These IDs are not part of the replicated state. They are in no snapshot, and they affect only
 * which requests a leader appends. Every node collects them, because any node may become the
 * leader. node/replica/request-id-guard.ts finds the IDs that were evicted before the snapshot.
 */

import { MAX_ENTRIES_PER_RECORD } from "../../base/limits.ts";
import type { LogIndex, WallMs } from "../../base/types.ts";
import type { RecordHeader } from "../../formats/record.ts";
import type { ClientSession } from "./session-table.ts";

/**
 * The time for which a chosen request ID is remembered. It is twice the 30 s that users are
 * promised, because a retry takes time to reach the leader, and `elapsedBetween` can be too high.
 */
export const REQUEST_ID_RETENTION_MS = 60_000;
/** The number of new chosen request IDs that a leader accepts per second. */
export const MAX_REQUEST_IDS_PER_SECOND = 50_000;
/** The number of IDs that a node must be able to remember. Each takes 26 bytes. */
export const MAX_EVICTED_REQUESTS = (MAX_REQUEST_IDS_PER_SECOND * REQUEST_ID_RETENTION_MS) / 1_000;

/** The most time that counts as having passed between two consecutive records. */
const MAX_RECORD_INTERVAL_MS = 1_000;
const SMALL_BLOCK_IDS = 4_096;
const LARGE_BLOCK_IDS = 262_144;
const GENERATED_ID_SUFFIX = "0".repeat(16);

/**
 * Reports whether a client ID may be the hash of a request ID that a user chose. The IDs that
 * clients generate end in 8 zero bytes (client/request-id.ts).
 */
export function mayBeChosenId(clientId: string): boolean {
  return !clientId.endsWith(GENERATED_ID_SUFFIX);
}

/**
 * Returns the time that counts as having passed between the timestamps of two consecutive records.
 * A clock that jumps, a new leader with another clock, and an outage each count as at most 1 s.
 */
export function elapsedBetween(earlierMs: WallMs, laterMs: WallMs): number {
  return Math.min(Math.max(0, laterMs - earlierMs), MAX_RECORD_INTERVAL_MS);
}

/** The chosen request IDs that the session table has evicted recently. */
export class EvictedRequests {
  /**
   * The last index of a session that was evicted before the snapshot from which this object
   * started. It is 0 if there is none, or if all such sessions are too old to matter.
   */
  missingUpTo: LogIndex;
  /** The time that the records after the snapshot span, as a sum of `elapsedBetween`. */
  elapsedMs = 0;
  #lastTimeMs: WallMs;
  /** The IDs that were evicted after the snapshot, in the order of their indexes. */
  readonly #blocks: IdBlock[] = [];
  /** The IDs up to `missingUpTo` that have been found in the log, in any order. */
  #earlierBlocks: IdBlock[] = [];

  /** @param snapshotTimeMs - The highest timestamp of the records before the snapshot. */
  constructor(missingUpTo: LogIndex, snapshotTimeMs: WallMs) {
    this.missingUpTo = missingUpTo;
    this.#lastTimeMs = snapshotTimeMs;
  }

  /** The number of IDs in memory. */
  get size(): number {
    return countIds(this.#blocks) + countIds(this.#earlierBlocks);
  }

  /** Returns the session of an evicted request ID, or undefined if the ID is not remembered. */
  get(clientId: string): ClientSession | undefined {
    if (this.#blocks.length + this.#earlierBlocks.length === 0) return undefined;
    computeKey(clientId);
    return findKey(this.#blocks) ?? findKey(this.#earlierBlocks);
  }

  /** Advances the time to that of a new record, and forgets the IDs that are then too old. */
  handleRecord({ timeMs }: RecordHeader): void {
    const intervalMs = elapsedBetween(this.#lastTimeMs, timeMs);
    this.#lastTimeMs = timeMs;
    if (intervalMs === 0) return;
    this.elapsedMs += intervalMs;
    const expiredMs = this.elapsedMs - REQUEST_ID_RETENTION_MS;
    while ((this.#blocks[0]?.lastAddedMs ?? Infinity) <= expiredMs) this.#blocks.shift();
    if (expiredMs < 0 || this.missingUpTo === 0) return;
    this.missingUpTo = 0;
    this.#earlierBlocks = [];
  }

  /** Remembers a session that the record `cause` has evicted, if a user may have chosen its ID. */
  handleEviction(clientId: string, session: ClientSession, cause: RecordHeader): void {
    if (!isOneChosenRequest(clientId, session)) return;
    const blocks = this.#blocks;
    const block = addTo(blocks, clientId, session, cause.checksum);
    block.lastAddedMs = this.elapsedMs;
    if (block.size > 1) return;
    while (countIds(blocks) - blocks[0]!.size >= MAX_EVICTED_REQUESTS) blocks.shift();
  }

  /** Remembers the ID of a record from before the snapshot, if the table has evicted it. */
  addEarlier({ clientId, firstSequence, count, lastIndex, checksum }: RecordHeader): void {
    const session = { lastSequence: count, lastIndex };
    if (firstSequence === 1 && lastIndex <= this.missingUpTo && mayBeChosenId(clientId))
      addTo(this.#earlierBlocks, clientId, session, checksum);
  }

  /** Forgets the sessions after `evictedUpTo`, because a truncation has undone their eviction. */
  rollback(evictedUpTo: LogIndex): void {
    for (let last = this.#blocks.at(-1); last !== undefined; last = this.#blocks.at(-1)) {
      last.removeAfter(evictedUpTo);
      if (last.size > 0) return;
      this.#blocks.pop();
    }
  }
}

function isOneChosenRequest(clientId: string, { lastSequence }: ClientSession): boolean {
  return lastSequence <= MAX_ENTRIES_PER_RECORD && mayBeChosenId(clientId);
}

function countIds(blocks: readonly IdBlock[]): number {
  return blocks.reduce((sum, { size }) => sum + size, 0);
}

/** Adds an ID to the last block, or to a new block if that one is full. Returns the block. */
function addTo(blocks: IdBlock[], clientId: string, session: ClientSession, seed: number): IdBlock {
  let block = blocks.at(-1);
  if (block === undefined || block.size === block.capacity) {
    // Each lookup visits every block, so only a light load gets small blocks.
    block = new IdBlock(blocks.length < 2 ? SMALL_BLOCK_IDS : LARGE_BLOCK_IDS, seed);
    blocks.push(block);
  }
  computeKey(clientId);
  block.addKey(session);
  return block;
}

function findKey(blocks: readonly IdBlock[]): ClientSession | undefined {
  for (let i = blocks.length - 1; i >= 0; i--) {
    const session = blocks[i]!.findKey();
    if (session !== undefined) return session;
  }
  return undefined;
}

/** The result of the last `computeKey`. Sharing it saves an allocation. */
const key = new Int32Array(2);

/** Reduces a client ID to 64 bits, which is as many as a generated client ID has. */
function computeKey(clientId: string): void {
  key[0] = wordAt(clientId, 0) + Math.imul(wordAt(clientId, 16), 0x2c1b_3c6d);
  key[1] = wordAt(clientId, 8) + Math.imul(wordAt(clientId, 24), 0x297a_2d39);
}

/** Decodes 8 hex digits. It runs for every chosen ID, and `writeId` takes too long for that. */
function wordAt(text: string, offset: number): number {
  let word = 0;
  for (let at = offset; at < offset + 8; at++) {
    const code = text.charCodeAt(at);
    word = (word << 4) | ((code & 15) + 9 * (code >> 6));
  }
  return word;
}

/**
 * A hash table of fixed capacity. A list of these grows and expires one block at a time, so it
 * never stalls the event loop to rehash, and its typed arrays give the garbage collector no work.
 */
class IdBlock {
  /** The maximum number of IDs, a power of two. */
  readonly capacity: number;
  size = 0;
  /** The value of `EvictedRequests.elapsedMs` when the last ID was added. */
  lastAddedMs = 0;
  /** A number that clients cannot predict, so that they cannot aim their IDs at one bucket. */
  readonly #seed: number;
  /** For each bucket, the row that was added last. Rows count from 1, and 0 means none. */
  readonly #buckets: Int32Array;
  /** For each row, the two words of its key and the previous row of its bucket. */
  readonly #rows: Int32Array;
  readonly #lastIndexes: Float64Array;
  readonly #lastSequences: Uint16Array;

  constructor(capacity: number, seed: number) {
    this.capacity = capacity;
    this.#seed = seed;
    this.#buckets = new Int32Array(capacity);
    this.#rows = new Int32Array(3 * (capacity + 1));
    this.#lastIndexes = new Float64Array(capacity + 1);
    this.#lastSequences = new Uint16Array(capacity + 1);
  }

  /** Adds a row for `key`. The block must not be full. */
  addKey({ lastIndex, lastSequence }: ClientSession): void {
    const row = ++this.size;
    const bucket = this.#bucketOf(key[0]!, key[1]!);
    this.#rows[3 * row] = key[0]!;
    this.#rows[3 * row + 1] = key[1]!;
    this.#rows[3 * row + 2] = this.#buckets[bucket]!;
    this.#buckets[bucket] = row;
    this.#lastIndexes[row] = lastIndex;
    this.#lastSequences[row] = lastSequence;
  }

  /** Returns the session of `key`, or undefined if this block does not have it. */
  findKey(): ClientSession | undefined {
    const rows = this.#rows;
    let row = this.#buckets[this.#bucketOf(key[0]!, key[1]!)]!;
    while (row > 0 && (rows[3 * row] !== key[0] || rows[3 * row + 1] !== key[1]))
      row = rows[3 * row + 2]!;
    if (row === 0) return undefined;
    return { lastSequence: this.#lastSequences[row]!, lastIndex: this.#lastIndexes[row]! };
  }

  /** Removes the newest rows for as long as their last index is after `index`. */
  removeAfter(index: LogIndex): void {
    const rows = this.#rows;
    for (; this.size > 0 && this.#lastIndexes[this.size]! > index; this.size--) {
      const at = 3 * this.size;
      this.#buckets[this.#bucketOf(rows[at]!, rows[at + 1]!)] = rows[at + 2]!;
    }
  }

  #bucketOf(first: number, second: number): number {
    const mixed = Math.imul(first ^ this.#seed, 0x85eb_ca6b);
    const hash = Math.imul(mixed ^ (mixed >>> 15) ^ second, 0xc2b2_ae35);
    return hash >>> (Math.clz32(this.capacity) + 1);
  }
}
