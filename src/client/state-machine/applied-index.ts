/** Lets the calls of a replica wait until the replica has applied a given entry. */

import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import { CallTimer } from "../../base/os/call-timer.ts";
import type { Clock } from "../../base/os/clock.ts";

interface Waiter {
  readonly index: LogIndex;
  readonly deadlineMs: MonotonicMs;
  readonly resolve: () => void;
}

/** The index of the last entry that a replica has applied, and the calls that wait for it. */
export class AppliedIndex {
  readonly #timer: CallTimer;
  readonly #waiters = new Set<Waiter>();
  #index: LogIndex;
  #isClosed = false;

  constructor(clock: Clock, index: LogIndex) {
    this.#index = index;
    this.#timer = new CallTimer(clock, (nowMs) => {
      this.#wake(({ deadlineMs }) => deadlineMs <= nowMs);
      for (const { deadlineMs } of this.#waiters) this.#timer.fireBy(deadlineMs);
    });
  }

  /** The index of the last applied entry, whatever its kind. */
  get index(): LogIndex {
    return this.#index;
  }

  /** Raises the index, and wakes the calls that have waited for it. */
  advanceTo(index: LogIndex): void {
    this.#index = index;
    this.#wake((waiter) => waiter.index <= index);
  }

  /** Resolves when `index` is applied, the deadline passes, or `close` is called. */
  waitFor(index: LogIndex, deadlineMs: MonotonicMs): Promise<void> {
    if (this.#isClosed || index <= this.#index) return Promise.resolve();
    this.#timer.fireBy(deadlineMs);
    return new Promise((resolve) => void this.#waiters.add({ index, deadlineMs, resolve }));
  }

  /** Ends all current and later waits. */
  close(): void {
    this.#isClosed = true;
    this.#wake(() => true);
    this.#timer.cancel();
  }

  #wake(isDue: (waiter: Waiter) => boolean): void {
    for (const waiter of this.#waiters) {
      if (!isDue(waiter)) continue;
      this.#waiters.delete(waiter);
      waiter.resolve();
    }
  }
}
