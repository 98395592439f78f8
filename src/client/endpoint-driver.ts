/** Runs a client's transport endpoint on the event loop. The endpoint itself sets no timers. */

import type { MonotonicMs } from "../base/types.ts";
import { afterPendingIo, type Clock } from "../os/clock.ts";
import { Endpoint } from "../transport/endpoint.ts";

/** Flushes once per turn and keeps the endpoint's timers. */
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

  scheduleFlush(): void {
    if (this.#isFlushScheduled || this.#isStopped) return;
    this.#isFlushScheduled = true;
    queueMicrotask(() => this.#flush());
  }

  /** Once everything that has already arrived was taken in: one acknowledgement does for all. */
  scheduleFlushAfterInput(): void {
    if (this.#isWaitingForInput) return;
    this.#isWaitingForInput = true;
    this.#clock.defer(() => {
      this.#isWaitingForInput = false;
      this.scheduleFlush();
    });
  }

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
    // One that is set for earlier stays: deadlines move into the future with every answer.
    if (dueMs >= this.#timerDueMs) return;
    this.#cancelTimer();
    this.#timerDueMs = dueMs;
    this.#cancelTimer = afterPendingIo(this.#clock, Math.max(0, dueMs - nowMs), () => {
      this.#timerDueMs = Infinity;
      this.scheduleFlushAfterInput();
    });
  }
}
