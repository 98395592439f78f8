/** Provides a clock whose time advances only when a test runs the scheduled events. */

import type { Clock } from "../../../src/base/os/clock.ts";
import { Scheduler } from "../../../src/teaching/simulator/scheduler.ts";

/**
 * The smallest delay of a timer whose delay is positive. A smaller delay could be lost to
 * floating-point rounding, and the timer would then fire at the same instant forever.
 */
const MIN_DELAY_MS = 0.001;

/** Runs timers in virtual time, so that a test can cover minutes without waiting. */
export class FakeTime extends Scheduler {
  /** The clock to pass to the code under test. */
  readonly clock: Clock = {
    monotonicMs: () => this.nowMs,
    wallMs: () => this.nowMs,
    after: (delayMs, run) => this.after(delayMs, run),
    defer: (run) => void this.after(0, run),
  };

  /** Schedules `run` after `delayMs`, and returns a function that cancels the timer. */
  after(delayMs: number, run: () => void): () => void {
    const event = this.at(this.nowMs + (delayMs <= 0 ? 0 : Math.max(delayMs, MIN_DELAY_MS)), run);
    return () => {
      event.run = null;
    };
  }

  /**
   * Advances the time by `ms` and runs the events that become due. Pending promise callbacks run
   * after each event.
   *
   * @param done - A condition that is checked after each event. The time stops advancing as soon as
   *   the condition is true.
   */
  async run(ms: number, done: () => boolean = () => false): Promise<void> {
    const endMs = this.nowMs + ms;
    await flushMicrotasks();
    while (!done() && this.nextEventMs() <= endMs) {
      this.step();
      await flushMicrotasks();
    }
    if (!done()) this.nowMs = Math.max(this.nowMs, endMs);
  }

  /**
   * Advances the time until `promise` is fulfilled or rejected, and returns its result.
   *
   * @throws If the promise is still pending after `ms` of virtual time.
   */
  async settled<T>(promise: Promise<T>, ms = 60_000): Promise<T> {
    let done = false;
    const markSettled = (): void => void (done = true);
    promise.then(markSettled, markSettled);
    await this.run(ms, () => done);
    if (!done) throw new Error(`the promise is still pending after ${ms} ms of virtual time`);
    return promise;
  }
}

/** Waits until all pending promise callbacks have run. */
function flushMicrotasks(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}
