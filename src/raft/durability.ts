/** Durability. */

import { assert } from "../base/assert.ts";
import type { LogIndex, MonotonicMs } from "../base/types.ts";
import type { WriteId } from "./types.ts";

/** An index alone cannot say what is durable: entry 7 may be truncated and written anew while the
 *  write of the first entry 7 is under way. So each write remembers what it covers, and truncations
 *  clip it. */
export class DurabilityTracker {
  #durableIndex: LogIndex;
  readonly #pendingWrites: PendingWrite[] = [];

  constructor(durableIndex: LogIndex) {
    this.#durableIndex = durableIndex;
  }

  get durableIndex(): LogIndex {
    return this.#durableIndex;
  }

  /** When the oldest write under way began; null when there is none. */
  get oldestStartedMs(): MonotonicMs | null {
    return this.#pendingWrites[0]?.startedMs ?? null;
  }

  startWrite(writeId: WriteId, lastIndex: LogIndex, nowMs: MonotonicMs): void {
    this.#pendingWrites.push({ writeId, startedMs: nowMs, lastIndex });
  }

  /** Writes end in the order in which they began: a batch is written after the one before it is
   *  synced. */
  completeWrite(writeId: WriteId): void {
    const write = this.#pendingWrites.shift();
    assert(
      write?.writeId === writeId,
      () => `write ${writeId} completed before write ${write?.writeId}`,
    );
    this.#durableIndex = Math.max(this.#durableIndex, write.lastIndex);
  }

  /** Nothing above `index` that was written so far counts any more. */
  discardAfter(index: LogIndex): void {
    this.#durableIndex = Math.min(this.#durableIndex, index);
    for (const write of this.#pendingWrites) write.lastIndex = Math.min(write.lastIndex, index);
  }
}

interface PendingWrite {
  readonly writeId: WriteId;
  readonly startedMs: MonotonicMs;
  /** What this write makes durable; lowered when a truncation takes away what it wrote. */
  lastIndex: LogIndex;
}
