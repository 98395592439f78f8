/** Queue. */

import type { LogIndex } from "../base/types.ts";

/** Ranges before the head are dropped in bulk. */
const MAX_DROPPED_RANGES = 1024;

/** Ranges of entries in log order that nobody has to be asked about, such as what is uncommitted: a
 *  queue of (last index, bytes) that knows the sum of its bytes. */
export class RangeQueue {
  #lastIndexes: LogIndex[] = [];
  #sizes: number[] = [];
  #start = 0;
  #bytes = 0;

  get bytes(): number {
    return this.#bytes;
  }

  get isEmpty(): boolean {
    return this.#start === this.#lastIndexes.length;
  }

  push(lastIndex: LogIndex, bytes: number): void {
    this.#lastIndexes.push(lastIndex);
    this.#sizes.push(bytes);
    this.#bytes += bytes;
  }

  /** Drops every range that ends at or below `index`. */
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

  clear(): void {
    this.#lastIndexes.length = 0;
    this.#sizes.length = 0;
    this.#start = 0;
    this.#bytes = 0;
  }
}
