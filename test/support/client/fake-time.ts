/** Time that passes only when a test lets it. */

import type { Clock } from "../../../src/os/clock.ts";
import { Scheduler } from "../../../src/sim/scheduler.ts";

/** What is left of a delay after rounding would never pass: the same instant would come for
 *  ever. */
const MIN_DELAY_MS = 0.001;

export class FakeTime extends Scheduler {
  readonly clock: Clock = {
    monotonicMs: () => this.nowMs,
    wallMs: () => this.nowMs,
    after: (delayMs, run) => this.after(delayMs, run),
    defer: (run) => void this.after(0, run),
  };

  after(delayMs: number, run: () => void): () => void {
    const event = this.at(this.nowMs + (delayMs <= 0 ? 0 : Math.max(delayMs, MIN_DELAY_MS)), run);
    return () => {
      event.run = null;
    };
  }

  /** Runs until `done` (checked after each event) or for `ms`. */
  async run(ms: number, done: () => boolean = () => false): Promise<void> {
    const endMs = this.nowMs + ms;
    await flushMicrotasks();
    while (!done() && this.nextEventMs() <= endMs) {
      this.step();
      await flushMicrotasks();
    }
    if (!done()) this.nowMs = Math.max(this.nowMs, endMs);
  }

  /** Runs until the promise settles, at most `ms`. */
  async settled<T>(promise: Promise<T>, ms = 60_000): Promise<T> {
    let done = false;
    const markSettled = (): void => void (done = true);
    promise.then(markSettled, markSettled);
    await this.run(ms, () => done);
    if (!done) throw new Error(`nothing settled within ${ms} virtual ms`);
    return promise;
  }
}

/** Lets every promise that can go on do so. */
function flushMicrotasks(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}
