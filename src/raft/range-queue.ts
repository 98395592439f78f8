/** Queue. */

import type { LogIndex } from "../base/types.ts";

/** Ranges before the head are dropped in bulk. */
const HEAD_MAX = 1024;

/** Ranges of entries in log order that nobody has to be asked about, such as what is uncommitted: a
 *  queue of (last index, bytes) that knows the sum of its bytes. */
export class RangeQueue {
  #lasts: LogIndex[] = [];
  #sizes: number[] = [];
  #head = 0;
  #bytes = 0;

  get bytes(): number {
    return this.#bytes;
  }

  get isEmpty(): boolean {
    return this.#head === this.#lasts.length;
  }

  push(lastIndex: LogIndex, bytes: number): void {
    this.#lasts.push(lastIndex);
    this.#sizes.push(bytes);
    this.#bytes += bytes;
  }

  /** Drops every range that ends at or below `index`. */
  dropThrough(index: LogIndex): void {
    while (this.#head < this.#lasts.length && (this.#lasts[this.#head] ?? 0) <= index) {
      this.#bytes -= this.#sizes[this.#head] ?? 0;
      this.#head += 1;
    }
    if (this.#head === this.#lasts.length) this.clear();
    else if (this.#head > HEAD_MAX) {
      this.#lasts = this.#lasts.slice(this.#head);
      this.#sizes = this.#sizes.slice(this.#head);
      this.#head = 0;
    }
  }

  clear(): void {
    this.#lasts.length = 0;
    this.#sizes.length = 0;
    this.#head = 0;
    this.#bytes = 0;
  }
}
