/** A rate limit that allows bursts. */

import type { MonotonicMs } from "./types.ts";

/**
 * A token bucket that allows `burst` actions at once and `perSecond` actions per second on average.
 */
export class TokenBucket {
  readonly #burst: number;
  readonly #perSecond: number;
  #tokens: number;
  #lastRefillMs: MonotonicMs = 0;

  constructor(burst: number, perSecond: number) {
    this.#burst = burst;
    this.#perSecond = perSecond;
    this.#tokens = burst;
  }

  /** Removes `count` tokens and returns true, or returns false if the bucket has too few. */
  tryConsume(nowMs: MonotonicMs, count = 1): boolean {
    const elapsedMs = Math.max(0, nowMs - this.#lastRefillMs);
    this.#tokens = Math.min(this.#burst, this.#tokens + (elapsedMs * this.#perSecond) / 1_000);
    this.#lastRefillMs = nowMs;
    if (this.#tokens < count) return false;
    this.#tokens -= count;
    return true;
  }
}
