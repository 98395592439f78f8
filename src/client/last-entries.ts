/** Finds the last entries of a range of the log, in memory that does not grow with their size. */

import type { LogIndex } from "../base/types.ts";
import type { LogEntry } from "./types.ts";

/** The size up to which the entries are held, so that the reader need not fetch them twice. */
const MAX_HELD_BYTES = 2 << 20;
/** The approximate size of the objects that make up one entry, without its payload. */
const ENTRY_OVERHEAD_BYTES = 200;

/** Receives the pages of a range in order, and tracks the last `count` entries among them. */
export class LastEntries {
  /** The number of entries in all pages so far. */
  seenCount = 0;
  readonly #count: number;
  /** The first index and the number of entries of each page that is not empty. */
  readonly #pages: { readonly firstIndex: LogIndex; readonly count: number }[] = [];
  /** As many of the last entries as fit into `MAX_HELD_BYTES`. */
  #held: readonly LogEntry[] = [];

  constructor(count: number) {
    this.#count = count;
  }

  /** The last entries, or null if they are too large to hold. See `start` for that case. */
  get entries(): readonly LogEntry[] | null {
    return this.#held.length === Math.min(this.#count, this.seenCount) ? this.#held : null;
  }

  /** Adds the entries of the next page. */
  add(entries: readonly LogEntry[]): void {
    if (entries.length === 0) return;
    this.seenCount += entries.length;
    this.#pages.push({ firstIndex: entries[0]!.index, count: entries.length });
    const held = this.#held.concat(entries);
    let first = held.length;
    for (let bytes = 0; first > Math.max(0, held.length - this.#count); first--) {
      bytes += ENTRY_OVERHEAD_BYTES + held[first - 1]!.bytes.length;
      if (bytes > MAX_HELD_BYTES) break;
    }
    this.#held = held.slice(first);
  }

  /**
   * Returns where the last entries begin: after `skip` entries, counted from the entry at `from`.
   * `skip` is less than one page. Call this method only if `entries` is null.
   */
  start(): { readonly from: LogIndex; readonly skip: number } {
    let skip = Math.max(0, this.seenCount - this.#count);
    let at = 0;
    while (skip >= this.#pages[at]!.count) skip -= this.#pages[at++]!.count;
    return { from: this.#pages[at]!.firstIndex, skip };
  }
}
