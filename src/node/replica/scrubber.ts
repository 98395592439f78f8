/**
 * Looks for rot: reads all old entries from the disk, slowly, and again every day. What has
 * changed there, or cannot be read, is damage from then on, and repaired like all other damage. The
 * first round is of what the start found: what was written since would come from the kernel's
 * cache.
 */

import type { LogIndex, MonotonicMs, WallMs } from "../../base/types.ts";
import type { Clock } from "../../os/clock.ts";
import type { LogStore } from "../../storage/log/store.ts";

const ROUND_MS = 86_400_000;
/** A start is work enough for a machine. */
const FIRST_MS = 5_000;
/** Of records, in one step. */
const STEP_BYTES = 131_072;
/** It rests for so many times as long as a step took: with the turn around it, that is less than 2%
 *  of a core. */
const REST_TIMES = 70;
const REST_MS_MIN = 50;

export class Scrubber {
  readonly #log: LogStore;
  readonly #clock: Clock;
  #beganMs: MonotonicMs;
  #stepAtMs: MonotonicMs;
  /** What is left of this round. */
  #next: LogIndex = 1;
  #last: LogIndex;
  /** When the last round ended; null: none has since the start. */
  endedMs: WallMs | null = null;

  constructor(log: LogStore, clock: Clock) {
    this.#log = log;
    this.#clock = clock;
    this.#beganMs = this.#stepAtMs = clock.monotonicMs() + FIRST_MS;
    this.#last = log.closedSegments.at(-1)?.lastIndex ?? 0;
  }

  nextDeadlineMs(): MonotonicMs {
    return this.#stepAtMs;
  }

  /** One step. Call at nextDeadlineMs. */
  tick(): void {
    const startMs = this.#clock.monotonicMs();
    // The first round was laid out at the start.
    if (this.#next > this.#last && this.endedMs !== null) {
      this.#beganMs = startMs;
      this.#next = 1;
      // This includes the active segment, which in a quiet log may never be closed.
      this.#last = this.#log.durableIndex;
    }
    if (this.#next <= this.#last) this.#next = this.#readOn(this.#next);
    const endMs = this.#clock.monotonicMs();
    this.#stepAtMs = endMs + Math.max(REST_MS_MIN, REST_TIMES * (endMs - startMs));
    if (this.#next <= this.#last) return;
    this.endedMs = this.#clock.wallMs();
    this.#stepAtMs = Math.max(this.#stepAtMs, this.#beganMs + ROUND_MS);
  }

  /** Gives the next index to read. */
  #readOn(next: LogIndex): LogIndex {
    const index = Math.max(next, this.#log.baseIndex + 1);
    // A truncation may have ended it earlier.
    if (index > this.#log.durableIndex) return Infinity;
    const read = this.#log.readFromDisk(index, STEP_BYTES);
    if (read !== null) return read.lastIndex + 1;
    if (this.#log.isReadPending(index)) return index;
    const damaged = this.#log.repair.corruptRanges.find(
      ({ from, to }) => from <= index && index <= to,
    );
    return (damaged?.to ?? index) + 1;
  }
}
