/** Sums the sizes of the records that a leader has proposed but not committed. */

import type { LogIndex } from "../base/types.ts";

/** The number of removed ranges that may accumulate before the arrays are compacted. */
const MAX_DROPPED_RANGES = 1024;

/** A queue of ranges of log entries, in log order, that maintains their total size in bytes. */
export class RangeQueue {
  #lastIndexes: LogIndex[] = [];
  #sizes: number[] = [];
  /** The array position of the oldest range that is still in the queue. */
  #start = 0;
  #bytes = 0;

  /** The total size of the ranges in the queue. */
  get bytes(): number {
    return this.#bytes;
  }

  /** True if the queue has no ranges. */
  get isEmpty(): boolean {
    return this.#start === this.#lastIndexes.length;
  }

  /** Adds a range that ends at `lastIndex` to the end of the queue. */
  push(lastIndex: LogIndex, bytes: number): void {
    this.#lastIndexes.push(lastIndex);
    this.#sizes.push(bytes);
    this.#bytes += bytes;
  }

  /** Removes every range that ends at or before `index`. */
  dropThrough(index: LogIndex): void {
    while (
      this.#start < this.#lastIndexes.length &&
      (this.#lastIndexes[this.#start] ?? 0) <= index
    ) {
      this.#bytes -= this.#sizes[this.#start] ?? 0;
      this.#start += 1;
    }
    if (this.#start === this.#lastIndexes.length) this.clear();
    else if (this.#start > MAX_DROPPED_RANGES) {
      this.#lastIndexes = this.#lastIndexes.slice(this.#start);
      this.#sizes = this.#sizes.slice(this.#start);
      this.#start = 0;
    }
  }

  /** Removes all ranges. */
  clear(): void {
    this.#lastIndexes.length = 0;
    this.#sizes.length = 0;
    this.#start = 0;
    this.#bytes = 0;
  }
}
