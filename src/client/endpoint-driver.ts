/** Runs a client's transport endpoint on the event loop. The endpoint itself sets no timers. */

import type { MonotonicMs } from "../base/types.ts";
import { afterPendingIo, type Clock } from "../base/os/clock.ts";
import type { Endpoint } from "../network/transport/endpoint.ts";

/**
 * Sends an endpoint's queued frames in batches, and runs a timer for the endpoint's next deadline.
 */
export class EndpointDriver {
  readonly #endpoint: Endpoint;
  readonly #clock: Clock;
  #isFlushScheduled = false;
  #isWaitingForInput = false;
  #isStopped = false;
  #timerDueMs: MonotonicMs = Infinity;
  #cancelTimer: () => void = () => undefined;

  constructor(endpoint: Endpoint, clock: Clock) {
    this.#endpoint = endpoint;
    this.#clock = clock;
  }

  /** Sends the queued frames as soon as the currently running code has finished. */
  scheduleFlush(): void {
    if (this.#isFlushScheduled || this.#isStopped) return;
    this.#isFlushScheduled = true;
    // Jest's fake timers replace `queueMicrotask`, but they cannot delay a promise.
    void Promise.resolve().then(() => this.#flush());
  }

  /**
   * Schedules a flush after all datagrams that have already arrived are handled, so that one
   * acknowledgment covers them all.
   */
  scheduleFlushAfterInput(): void {
    if (this.#isWaitingForInput) return;
    this.#isWaitingForInput = true;
    this.#clock.defer(() => {
      this.#isWaitingForInput = false;
      this.scheduleFlush();
    });
  }

  /** Cancels the timer and prevents any further flush. */
  stop(): void {
    this.#isStopped = true;
    this.#cancelTimer();
  }

  #flush(): void {
    this.#isFlushScheduled = false;
    if (this.#isStopped) return;
    const nowMs = this.#clock.monotonicMs();
    if (nowMs >= this.#endpoint.nextDeadlineMs()) this.#endpoint.tick(nowMs);
    this.#endpoint.flush(nowMs);
    const dueMs = this.#endpoint.nextDeadlineMs();
    // Keep a timer that is set for an earlier time. Each response postpones the deadline, and the
    // timer would otherwise be reset constantly.
    if (dueMs >= this.#timerDueMs) return;
    this.#cancelTimer();
    this.#timerDueMs = dueMs;
    this.#cancelTimer = afterPendingIo(this.#clock, Math.max(0, dueMs - nowMs), () => {
      this.#timerDueMs = Infinity;
      this.scheduleFlushAfterInput();
    });
  }
}
