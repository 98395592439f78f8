/** Limits the number of concurrent calls to the cluster that a crowd of callers can cause. */

import { onAbort } from "../base/abort.ts";
import { isOutage } from "./errors.ts";

/** A number of slots, one of which each call needs. Waiting calls run in arrival order. */
export class Semaphore {
  readonly #limit: number;
  readonly #waiting = new Set<PromiseWithResolvers<void>>();
  #inFlight = 0;

  constructor(limit: number) {
    this.#limit = limit;
  }

  /** True if no call runs or waits. */
  get isIdle(): boolean {
    return this.#inFlight === 0;
  }

  /**
   * Runs `call` when a slot is free. If `call` fails because the cluster is unavailable, all
   * waiting calls fail with the same error, because otherwise their timeouts would add up.
   *
   * @param signal - Ends the wait for a slot. The call then rejects with the signal's reason.
   */
  async run<T>(call: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    if (this.#inFlight < this.#limit) this.#inFlight += 1;
    else await this.#waitForSlot(signal);
    try {
      return await call();
    } catch (error) {
      if (isOutage(error)) {
        for (const slot of this.#waiting) slot.reject(error);
        this.#waiting.clear();
      }
      throw error;
    } finally {
      const [next] = this.#waiting;
      if (next === undefined) this.#inFlight -= 1;
      else {
        this.#waiting.delete(next);
        next.resolve();
      }
    }
  }

  async #waitForSlot(signal: AbortSignal | undefined): Promise<void> {
    signal?.throwIfAborted();
    const slot = Promise.withResolvers<void>();
    this.#waiting.add(slot);
    const removeAbortHandler = onAbort(signal, () => {
      this.#waiting.delete(slot);
      slot.reject(signal!.reason);
    });
    await slot.promise.finally(removeAbortHandler);
  }
}
