/**
 * Looks for rot: reads all old entries from the disk, slowly, and again every day. What has
 * changed there, or cannot be read, is damage from then on, and repaired like all other damage. The
 * first round is of what the start found: what was written since would come from the kernel's
 * cache.
 */

import type { LogIndex, MonotonicMs, WallMs } from "../../base/types.ts";
import type { Clock } from "../../os/clock.ts";
import type { LogStore } from "../../storage/log/store.ts";

const PASS_INTERVAL_MS = 86_400_000;
/** A start is work enough for a machine. */
const FIRST_PASS_DELAY_MS = 5_000;
/** Of records, in one step. */
const SCRUB_STEP_BYTES = 131_072;
/** It rests for so many times as long as a step took: with the turn around it, that is less than 2%
 *  of a core. */
const PAUSE_FACTOR = 70;
const MIN_PAUSE_MS = 50;

export class Scrubber {
  readonly #log: LogStore;
  readonly #clock: Clock;
  #passStartedMs: MonotonicMs;
  #nextStepMs: MonotonicMs;
  /** What is left of this round. */
  #nextIndex: LogIndex = 1;
  #lastIndex: LogIndex;
  /** When the last round ended; null: none has since the start. */
  lastPassEndedMs: WallMs | null = null;

  constructor(log: LogStore, clock: Clock) {
    this.#log = log;
    this.#clock = clock;
    this.#passStartedMs = this.#nextStepMs = clock.monotonicMs() + FIRST_PASS_DELAY_MS;
    this.#lastIndex = log.closedSegments.at(-1)?.lastIndex ?? 0;
  }

  nextDeadlineMs(): MonotonicMs {
    return this.#nextStepMs;
  }

  /** One step. Call at nextDeadlineMs. */
  tick(): void {
    const startMs = this.#clock.monotonicMs();
    // The first round was laid out at the start.
    if (this.#nextIndex > this.#lastIndex && this.lastPassEndedMs !== null) {
      this.#passStartedMs = startMs;
      this.#nextIndex = 1;
      // This includes the active segment, which in a quiet log may never be closed.
      this.#lastIndex = this.#log.durableIndex;
    }
    if (this.#nextIndex <= this.#lastIndex) this.#nextIndex = this.#verifyFrom(this.#nextIndex);
    const endMs = this.#clock.monotonicMs();
    this.#nextStepMs = endMs + Math.max(MIN_PAUSE_MS, PAUSE_FACTOR * (endMs - startMs));
    if (this.#nextIndex <= this.#lastIndex) return;
    this.lastPassEndedMs = this.#clock.wallMs();
    this.#nextStepMs = Math.max(this.#nextStepMs, this.#passStartedMs + PASS_INTERVAL_MS);
  }

  /** Gives the next index to read. */
  #verifyFrom(next: LogIndex): LogIndex {
    const index = Math.max(next, this.#log.baseIndex + 1);
    // A truncation may have ended it earlier.
    if (index > this.#log.durableIndex) return Infinity;
    const read = this.#log.readFromDisk(index, SCRUB_STEP_BYTES);
    if (read !== null) return read.lastIndex + 1;
    if (this.#log.isReadPending(index)) return index;
    const corruptRange = this.#log.repair.corruptRanges.find(
      ({ from, to }) => from <= index && index <= to,
    );
    return (corruptRange?.to ?? index) + 1;
  }
}
