/** Lets the calls of a replica wait until the replica has applied a given entry. */

import { onAbort } from "../../base/abort.ts";
import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import { CallTimer } from "../../base/os/call-timer.ts";
import type { Clock } from "../../base/os/clock.ts";
import type { TimeLimit } from "../call.ts";

interface Waiter {
  readonly index: LogIndex;
  readonly deadlineMs: MonotonicMs;
  /** Removes the waiter, and resolves its promise. */
  readonly wake: () => void;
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

  /** Resolves when `index` is applied, the limit ends, or `close` is called. */
  waitFor(index: LogIndex, { deadlineMs, signal }: TimeLimit): Promise<void> {
    if (this.#isClosed || index <= this.#index || signal?.aborted === true)
      return Promise.resolve();
    this.#timer.fireBy(deadlineMs);
    return new Promise((resolve) => {
      const wake = (): void => {
        removeAbortHandler();
        this.#waiters.delete(waiter);
        resolve();
      };
      const waiter = { index, deadlineMs, wake };
      const removeAbortHandler = onAbort(signal, wake);
      this.#waiters.add(waiter);
    });
  }

  /** Ends all current and later waits. */
  close(): void {
    this.#isClosed = true;
    this.#wake(() => true);
    this.#timer.cancel();
  }

  #wake(isDue: (waiter: Waiter) => boolean): void {
    for (const waiter of this.#waiters) if (isDue(waiter)) waiter.wake();
  }
}
