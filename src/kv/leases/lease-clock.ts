/** Measures the time during which the holders of leases can renew them with this leader. */

import type { MonotonicMs } from "../../base/types.ts";
import type { Clock } from "../../base/os/clock.ts";

/** The longest pause that does not count as an outage. */
export const MAX_PAUSE_MS = 1_500;

/** A step that a renewal may need: a write, or the confirmation of the leader by a quorum. */
type Step = "write" | "confirmation";

/**
 * A monotonic clock that stops during an outage, and never runs faster than the real one.
 *
 * An outage is a time of more than {@link MAX_PAUSE_MS} in which this process is frozen, or waits
 * for one write or confirmation. The caller must read the clock several times per second, because a
 * longer pause counts as a freeze.
 */
export class LeaseClock {
  readonly #clock: Clock;
  #countedMs = 0;
  #sampledAtMs: MonotonicMs;
  /** The last time at which renewals were known to be possible, as of the last sample. */
  #availableAtMs: MonotonicMs;
  /** The start of the first attempt of each step since its last success, or Infinity. */
  readonly #waitingSinceMs: Record<Step, MonotonicMs> = { write: Infinity, confirmation: Infinity };
  /** The longest outage that `takeOutageMs` has not returned yet, or null if there is none. */
  #outageMs: number | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#sampledAtMs = clock.monotonicMs();
    this.#availableAtMs = this.#sampledAtMs;
  }

  /** False if the last call of `nowMs` was during an outage. */
  get isRunning(): boolean {
    return this.#sampledAtMs - this.#availableAtMs <= MAX_PAUSE_MS;
  }

  /** Returns the time that the clock has counted since its creation, in milliseconds. */
  nowMs(): number {
    const realMs = this.#clock.monotonicMs();
    const stopMs = this.#availableAtMs + MAX_PAUSE_MS;
    this.#countedMs += Math.max(0, Math.min(realMs, stopMs) - this.#sampledAtMs);
    if (realMs > stopMs)
      this.#outageMs = Math.max(this.#outageMs ?? 0, realMs - this.#availableAtMs);
    this.#sampledAtMs = realMs;
    const { write, confirmation } = this.#waitingSinceMs;
    this.#availableAtMs = Math.min(realMs, write, confirmation);
    return this.#countedMs;
  }

  /** Returns the duration of the longest outage since the last call, or null if there was none. */
  takeOutageMs(): number | null {
    const outageMs = this.#outageMs;
    this.#outageMs = null;
    return outageMs;
  }

  /** Notes that a step begins. The wait continues until any attempt of that step succeeds. */
  handleStart(step: Step): void {
    this.#waitingSinceMs[step] = Math.min(this.#waitingSinceMs[step], this.#clock.monotonicMs());
  }

  /** Notes that a step has succeeded. A write must have been committed and applied. */
  handleSuccess(step: Step): void {
    this.#waitingSinceMs[step] = Infinity;
  }
}
