/** Limits the number of calls to the cluster and to the node that HTTP requests can cause. */

import { RaftError } from "../client/errors.ts";
import { type Clock, sleep } from "../base/os/clock.ts";

/** Limits the number of concurrent calls to the cluster. Waiting calls run in arrival order. */
export class Semaphore {
  readonly #waiting: PromiseWithResolvers<void>[] = [];
  #free: number;

  constructor(limit: number) {
    this.#free = limit;
  }

  /**
   * Runs `call` when a slot is free. If `call` fails because the cluster is unavailable, all
   * waiting calls fail with the same error, because otherwise their timeouts would add up.
   */
  async run<T>(call: () => Promise<T>): Promise<T> {
    if (this.#free > 0) this.#free -= 1;
    else {
      const slot = Promise.withResolvers<void>();
      this.#waiting.push(slot);
      await slot.promise;
    }
    try {
      return await call();
    } catch (error) {
      if (error instanceof RaftError && error.isRetryable)
        for (const slot of this.#waiting.splice(0)) slot.reject(error);
      throw error;
    } finally {
      const next = this.#waiting.shift();
      if (next === undefined) this.#free += 1;
      else next.resolve();
    }
  }
}

/** The minimum time between the starts of two calls that `coalesce` makes. */
const COALESCE_INTERVAL_MS = 10;

/**
 * Returns a function whose concurrent callers share one invocation of `call`, so that a flood of
 * requests causes at most 100 invocations per second.
 */
export function coalesce<T>(clock: Clock, call: () => Promise<T>): () => Promise<T> {
  let pending: Promise<T> | null = null;
  let earliestMs = -Infinity;
  const invoke = async (): Promise<T> => {
    const delayMs = earliestMs - clock.monotonicMs();
    if (delayMs > 0) await sleep(clock, delayMs);
    earliestMs = clock.monotonicMs() + COALESCE_INTERVAL_MS;
    return call();
  };
  return () => (pending ??= invoke().finally(() => (pending = null)));
}
