/** Rate limits for the work that unauthenticated datagrams can cause. */

import type { MonotonicMs } from "../../base/types.ts";
import { evictOldest } from "./bounded-map.ts";

/**
 * The number of replies that one host may receive in a burst, for example when many nodes and
 * clients start at once.
 */
const HOST_BURST = 64;
const HOST_PER_SECOND = 64;
/**
 * The number of replies that all hosts together may receive in a burst. It limits the traffic that
 * an attacker can cause by forging source addresses.
 */
const TOTAL_BURST = 512;
const TOTAL_PER_SECOND = 512;
const MAX_TRACKED_HOSTS = 256;

/** Limits the rate of an action for each remote host, and for all hosts together. */
export class HostRateLimiter {
  readonly #hosts = new Map<string, TokenBucket>();
  readonly #total = new TokenBucket(TOTAL_BURST, TOTAL_PER_SECOND);

  /** Reports whether the action is allowed for `host` now, and counts it if so. */
  tryConsume(host: string, nowMs: MonotonicMs): boolean {
    const known = this.#hosts.get(host);
    const bucket = known ?? new TokenBucket(HOST_BURST, HOST_PER_SECOND);
    this.#hosts.delete(host);
    this.#hosts.set(host, bucket);
    evictOldest(this.#hosts, MAX_TRACKED_HOSTS);
    return bucket.tryConsume(nowMs) && this.#total.tryConsume(nowMs);
  }
}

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
