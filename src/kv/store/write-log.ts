/** Lists the versions and tombstones in the order in which they were written. */

import { assert } from "../../base/assert.ts";
import { partitionRange } from "../../base/lists.ts";
import type { Revision } from "../../formats/kv/messages.ts";
import { NO_ADDRESS, type RecordAddress, type Records } from "./records.ts";

const MIN_CAPACITY = 16;
/** The number of records that `next` prefetches at a time. */
const PREFETCHED_WRITES = 64;

/**
 * The writes from the compaction revision on. Each is one event of a watch. A *position* counts all
 * writes that this object has had, so it stays the same when older writes are dropped.
 */
export class WriteLog {
  readonly #records: Records;
  /** The addresses from position `#base` on. An element is written only once. */
  #addresses = new Uint32Array(MIN_CAPACITY);
  #base = 0;
  #start = 0;
  #end = 0;
  #lastRevision: Revision = 0;
  /** The position of the first write of `#lastRevision`. */
  #lastRevisionStart = 0;

  constructor(records: Records) {
    this.#records = records;
  }

  /** The position of the oldest write. */
  get start(): number {
    return this.#start;
  }

  /** The position after the newest write. */
  get end(): number {
    return this.#end;
  }

  /** The revision of the newest write, or 0 before the first. */
  get lastRevision(): Revision {
    return this.#lastRevision;
  }

  /** Returns the record of a write. */
  at(position: number): RecordAddress {
    return this.#addresses[position - this.#base]!;
  }

  /** Works like `at` in a loop over ascending positions, and prefetches the following records. */
  next(position: number): RecordAddress {
    const offset = position - this.#base;
    if (position % PREFETCHED_WRITES === 0) {
      const end = Math.min(offset + PREFETCHED_WRITES, this.#end - this.#base);
      this.#records.prefetch(this.#addresses, offset, end);
    }
    return this.#addresses[offset]!;
  }

  /** Returns the records from position `from` up to `to`. Later calls do not change the result. */
  slice(from: number, to: number): Uint32Array {
    return this.#addresses.subarray(from - this.#base, to - this.#base);
  }

  /** Returns the position of the first write at `revision` or later. */
  positionOf(revision: Revision): number {
    if (revision > this.#lastRevision) return this.#end;
    if (revision === this.#lastRevision) return Math.max(this.#start, this.#lastRevisionStart);
    const isBefore = (position: number) => this.#records.modRevision(this.at(position)) < revision;
    return partitionRange(this.#start, this.#end, isBefore);
  }

  /** Appends a write. Its revision must be at least `lastRevision`. */
  push(address: RecordAddress, revision: Revision): void {
    assert(revision >= this.#lastRevision, "the writes are not in the order of their revisions");
    if (revision > this.#lastRevision) this.#lastRevisionStart = this.#end;
    this.#lastRevision = revision;
    this.#records.setPosition(address, this.#end);
    this.load(address);
  }

  /** Adds a write of a snapshot, in any order. Call no other method before `sortLoaded`. */
  load(address: RecordAddress): void {
    if (this.#end - this.#base === this.#addresses.length) this.#resize();
    this.#addresses[this.#end++ - this.#base] = address;
  }

  /**
   * Moves each loaded write to the position that its record names. Returns false unless that fills
   * every position, in the order of the revisions.
   */
  sortLoaded(): boolean {
    const records = this.#records;
    const sorted = new Uint32Array(this.#addresses.length);
    const revisions = new Float64Array(this.#end);
    for (let i = 0; i < this.#end; i++) {
      const address = this.#addresses[i]!;
      const position = records.position(address);
      if (position >= this.#end || sorted[position] !== NO_ADDRESS) return false;
      sorted[position] = address;
      revisions[position] = records.modRevision(address);
    }
    this.#addresses = sorted;
    for (let position = 0; position < this.#end; position++) {
      const revision = revisions[position]!;
      if (revision < this.#lastRevision) return false;
      if (revision > this.#lastRevision) this.#lastRevisionStart = position;
      this.#lastRevision = revision;
    }
    return true;
  }

  /** Drops the writes before `revision`. */
  dropBefore(revision: Revision): void {
    this.#start = this.positionOf(revision);
    if (this.#start - this.#base > this.#addresses.length / 2) this.#resize();
  }

  /** Moves the writes into a new array with room for as many again. */
  #resize(): void {
    const writes = this.slice(this.#start, this.#end);
    this.#addresses = new Uint32Array(Math.max(MIN_CAPACITY, 2 * writes.length));
    this.#addresses.set(writes);
    this.#base = this.#start;
  }
}
