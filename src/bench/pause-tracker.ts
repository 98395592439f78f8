/** Detects pauses and leader changes from the acknowledgments that a benchmark receives. */

import type { MonotonicMs, Term } from "../base/types.ts";

/**
 * Statistics about pauses and leader changes. They complement the latencies, in which a leader
 * change may show only as a high maximum.
 */
export interface PauseStats {
  /** The number of times that an acknowledgment had a higher term than all earlier ones. */
  readonly leaderChanges: number;
  /**
   * The longest time without an acknowledgment that began during the measurement. The pause may end
   * after the measurement.
   */
  readonly longestPauseMs: number;
  /** The start of the longest pause, relative to the start of the measurement. */
  readonly longestPauseAtMs: number;
}

/** Finds the longest time without an acknowledgment, and counts leader changes. */
export class PauseTracker {
  #term: Term = 0;
  #leaderChanges = 0;
  #lastAcknowledgmentMs: MonotonicMs = 0;
  #longestMs = 0;
  #longestFromMs: MonotonicMs = 0;

  /** Records an acknowledgment. `fromMs` and `untilMs` are the start and end of the measurement. */
  recordAcknowledgment(
    nowMs: MonotonicMs,
    term: Term | undefined,
    fromMs: MonotonicMs,
    untilMs: MonotonicMs,
  ): void {
    if (nowMs >= fromMs && this.#lastAcknowledgmentMs < untilMs) this.#recordPause(nowMs, fromMs);
    this.#lastAcknowledgmentMs = nowMs;
    if (term === undefined || term <= this.#term) return;
    if (this.#term > 0 && nowMs >= fromMs) this.#leaderChanges++;
    this.#term = term;
  }

  /** Returns the statistics of a measurement that lasted from `fromMs` to `untilMs`. */
  stats(fromMs: MonotonicMs, untilMs: MonotonicMs): PauseStats {
    if (this.#lastAcknowledgmentMs < untilMs) this.#recordPause(untilMs, fromMs);
    return {
      leaderChanges: this.#leaderChanges,
      longestPauseMs: this.#longestMs,
      longestPauseAtMs: this.#longestMs === 0 ? 0 : this.#longestFromMs - fromMs,
    };
  }

  #recordPause(nowMs: MonotonicMs, fromMs: MonotonicMs): void {
    const startMs = this.#lastAcknowledgmentMs > fromMs ? this.#lastAcknowledgmentMs : fromMs;
    const durationMs = nowMs - startMs;
    if (durationMs <= this.#longestMs) return;
    this.#longestMs = durationMs;
    this.#longestFromMs = startMs;
  }
}
