/** Tracks how much of the log is synced to the local disk. */

import { assert } from "../base/assert.ts";
import type { LogIndex, MonotonicMs } from "../base/types.ts";
import type { WriteId } from "./types.ts";

/**
 * Computes the durable index, which is the last log index that is synced to disk.
 *
 * A completed write cannot simply report its last index. For example, entry 7 may be truncated and
 * replaced while the old entry 7 is being written. The tracker therefore remembers the last index
 * of each pending write, and lowers that index when the log is truncated.
 */
export class DurabilityTracker {
  #durableIndex: LogIndex;
  readonly #pendingWrites: PendingWrite[] = [];

  constructor(durableIndex: LogIndex) {
    this.#durableIndex = durableIndex;
  }

  /** The last log index that is synced to disk. */
  get durableIndex(): LogIndex {
    return this.#durableIndex;
  }

  /** The start time of the oldest pending write. Null if no write is pending. */
  get oldestStartedMs(): MonotonicMs | null {
    return this.#pendingWrites[0]?.startedMs ?? null;
  }

  /** Records the start of a write that covers the log up to `lastIndex`. */
  startWrite(writeId: WriteId, lastIndex: LogIndex, nowMs: MonotonicMs): void {
    assert(lastIndex >= this.#durableIndex, "a write of the log ends before the durable index");
    this.#pendingWrites.push({ writeId, startedMs: nowMs, lastIndex });
  }

  /**
   * Records that a write is synced to disk. Writes must complete in the order in which they
   * started.
   */
  completeWrite(writeId: WriteId): void {
    const write = this.#pendingWrites.shift();
    assert(
      write?.writeId === writeId,
      () => `write ${writeId} completed before write ${write?.writeId}`,
    );
    this.#durableIndex = Math.max(this.#durableIndex, write.lastIndex);
  }

  /** Stops counting entries after `index` as durable, including entries in pending writes. */
  discardAfter(index: LogIndex): void {
    this.#durableIndex = Math.min(this.#durableIndex, index);
    for (const write of this.#pendingWrites) write.lastIndex = Math.min(write.lastIndex, index);
  }
}

/** A log write that has started but is not synced to disk yet. */
interface PendingWrite {
  readonly writeId: WriteId;
  readonly startedMs: MonotonicMs;
  /** The last index that this write makes durable. A truncation of the log lowers it. */
  lastIndex: LogIndex;
}
