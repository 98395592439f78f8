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
