/** Provides the single timer that serves the deadlines and retries of many calls. */

import type { MonotonicMs } from "../types.ts";
import type { Clock } from "./clock.ts";

/**
 * A timer that fires at the earliest requested time, after the runtime has read its sockets.
 *
 * The program that uses the client can block the event loop. Without the socket read, a call could
 * time out although its response had already arrived.
 */
export class CallTimer {
  readonly #clock: Clock;
  readonly #onFire: (firedMs: MonotonicMs) => void;
  /** The time for which the timer is set. Infinity if the timer is not set. */
  #dueMs: MonotonicMs = Infinity;
  #cancelTimer: () => void = () => undefined;

  /**
   * @param onFire - Receives the time at which the timer fired. The sockets have been read since.
   */
  constructor(clock: Clock, onFire: (firedMs: MonotonicMs) => void) {
    this.#clock = clock;
    this.#onFire = onFire;
  }

  /** Ensures that the timer fires no later than `dueMs`. */
  fireBy(dueMs: MonotonicMs): void {
    if (dueMs >= this.#dueMs) return;
    const clock = this.#clock;
    this.#cancelTimer();
    this.#dueMs = dueMs;
    this.#cancelTimer = clock.after(Math.max(0, dueMs - clock.monotonicMs()), () => {
      // A system timer can fire a fraction of a millisecond early.
      const firedMs = Math.max(dueMs, clock.monotonicMs());
      // Defer twice, because the runtime reads its sockets between two rounds of deferred
      // callbacks.
      clock.defer(() => clock.defer(() => this.#dueMs === dueMs && this.#fire(firedMs)));
    });
  }

  /** Cancels the timer when the client closes. */
  cancel(): void {
    this.#cancelTimer();
  }

  #fire(firedMs: MonotonicMs): void {
    this.#dueMs = Infinity;
    this.#onFire(firedMs);
  }
}
