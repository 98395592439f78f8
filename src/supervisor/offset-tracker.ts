/**
 * Tracks how far a consumer has processed the log, and decides when to save that offset in the
 * cluster. Performs no I/O.
 */

import type { LogIndex } from "../base/types.ts";

/**
 * The longest time for which a processed entry may remain unsaved before the consumer pauses. This
 * limits the work that is repeated after a crash.
 */
const MAX_UNSAVED_AGE_MS = 2_000;
/**
 * The number of internal entries after which the offset is saved even though no user entry was
 * processed. Otherwise the log could be trimmed past the saved offset, and a restarted consumer
 * could not know that it has missed nothing.
 */
const MAX_UNSAVED_INTERNAL_ENTRIES = 1_000;
/**
 * The size of internal entries after which the offset is saved, for the same reason. A few hundred
 * chunks of a snapshot can exceed a whole retention limit.
 */
const MAX_UNSAVED_INTERNAL_BYTES = 1_000_000;

/** A consumer's offset, and the processed entries that would be delivered again after a crash. */
export class OffsetTracker {
  /** The index up to which every entry has been processed or skipped. */
  offset: LogIndex;
  #savedOffset: LogIndex;
  /** The processed entries that the saved offset does not cover yet, oldest first. */
  #unsavedEntries: { readonly index: LogIndex; readonly processedMs: number }[] = [];

  /** The size of the entries that have been skipped since the offset was last saved. */
  #skippedBytes = 0;

  /** @param savedOffset - The offset that the cluster has stored for the consumer. */
  constructor(savedOffset: LogIndex) {
    this.offset = savedOffset;
    this.#savedOffset = savedOffset;
  }

  /**
   * Advances the offset over entries that need no processing, such as internal entries.
   *
   * @param bytes - The size of those entries, if it is known.
   */
  skipTo(index: LogIndex, bytes = 0): void {
    this.#skippedBytes += bytes;
    this.offset = Math.max(this.offset, index);
  }

  /** Records that the consumer's command finished the entry at `index` at time `processedMs`. */
  markProcessed(index: LogIndex, processedMs: number): void {
    this.skipTo(index);
    this.#unsavedEntries.push({ index, processedMs });
  }

  /** Records that the cluster has stored `offset` for this consumer. */
  markSaved(offset: LogIndex): void {
    this.#savedOffset = Math.max(this.#savedOffset, offset);
    this.#skippedBytes = 0;
    this.#unsavedEntries = this.#unsavedEntries.filter(({ index }) => index > offset);
  }

  /** The offset to save in the cluster now, or null if the saved offset is recent enough. */
  get offsetToSave(): LogIndex | null {
    const isDue =
      this.#unsavedEntries.length > 0 ||
      this.offset - this.#savedOffset > MAX_UNSAVED_INTERNAL_ENTRIES ||
      this.#skippedBytes > MAX_UNSAVED_INTERNAL_BYTES;
    return isDue ? this.offset : null;
  }

  /** Reports whether the consumer may start the next entry, or must first save its offset. */
  canStartEntry(nowMs: number): boolean {
    const [oldest] = this.#unsavedEntries;
    return oldest === undefined || nowMs - oldest.processedMs < MAX_UNSAVED_AGE_MS;
  }
}
