/** Split from a larger file. */

import type { MonotonicMs } from "../base/types.ts";
import { evictOldest } from "./bounded-map.ts";

/** Answers to one host: bursts of a whole lab that starts at once, then this many a second. */
const HOST_BURST = 64;
const HOST_PER_SECOND = 64;
/** All answers together: a forged source must not make a node an amplifier. */
const TOTAL_BURST = 512;
const TOTAL_PER_SECOND = 512;
const MAX_TRACKED_HOSTS = 256;

/** Says how often hosts are served: each of them, and all together. */
export class HostRateLimiter {
  readonly #hosts = new Map<string, TokenBucket>();
  readonly #total = new TokenBucket(TOTAL_BURST, TOTAL_PER_SECOND);

  /** True, and counted, when this host may be served now. */
  tryConsume(host: string, nowMs: MonotonicMs): boolean {
    const known = this.#hosts.get(host);
    const bucket = known ?? new TokenBucket(HOST_BURST, HOST_PER_SECOND);
    this.#hosts.delete(host);
    this.#hosts.set(host, bucket);
    evictOldest(this.#hosts, MAX_TRACKED_HOSTS);
    return bucket.tryConsume(nowMs) && this.#total.tryConsume(nowMs);
  }
}

/** So many at once, and so many a second for ever. */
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

  /** True, and counted, while there is one left. */
  tryConsume(nowMs: MonotonicMs): boolean {
    const elapsedMs = Math.max(0, nowMs - this.#lastRefillMs);
    this.#tokens = Math.min(this.#burst, this.#tokens + (elapsedMs * this.#perSecond) / 1_000);
    this.#lastRefillMs = nowMs;
    if (this.#tokens < 1) return false;
    this.#tokens -= 1;
    return true;
  }
}
