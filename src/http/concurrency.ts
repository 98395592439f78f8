/** Limits the number of calls to the cluster and to the node that HTTP requests can cause. */

import { type Clock, sleep } from "../base/os/clock.ts";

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

/**
 * Lets the equal requests of one event-loop iteration share a call. Unlike with {@link coalesce},
 * the call begins after all of them have arrived, so none gets an outdated result.
 */
export class SharedCalls<T> {
  readonly #clock: Clock;
  /** The results of the calls that have not begun, by the name of the call. */
  readonly #next = new Map<string, Promise<T>>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns the result of `call`, or of an equal call that has the same `name`. */
  run(name: string, call: () => Promise<T>): Promise<T> {
    return this.#next.getOrInsertComputed(name, async () => {
      await new Promise<void>((resolve) => this.#clock.defer(resolve));
      this.#next.delete(name);
      return call();
    });
  }
}
