/** Rate limits for the work that unauthenticated datagrams can cause. */

import { TokenBucket } from "../../base/token-bucket.ts";
import type { MonotonicMs } from "../../base/types.ts";
import { evictOldest } from "./bounded-map.ts";

/** The number of actions that are allowed at once, and per second on average. */
interface Rate {
  readonly burst: number;
  readonly perSecond: number;
}

/**
 * The replies or handshakes that one host may cause. The burst allows for many nodes and clients
 * that start at once.
 */
const HOST_REPLY_RATE: Rate = { burst: 64, perSecond: 64 };
/**
 * The replies or handshakes that all hosts together may cause. It limits the traffic that an
 * attacker can cause by forging source addresses.
 */
const TOTAL_REPLY_RATE: Rate = { burst: 512, perSecond: 512 };
const MAX_TRACKED_HOSTS = 256;

/**
 * Limits the rate of an action for each remote host, and for all hosts together. An attempt that
 * exceeds the limit of its host does not count toward the total.
 */
export class HostRateLimiter {
  readonly #hosts = new Map<string, TokenBucket>();
  readonly #hostRate: Rate;
  readonly #total: TokenBucket;

  constructor(hostRate = HOST_REPLY_RATE, totalRate = TOTAL_REPLY_RATE) {
    this.#hostRate = hostRate;
    this.#total = new TokenBucket(totalRate.burst, totalRate.perSecond);
  }

  /** Reports whether the action is allowed for `host` now, and counts it if so. */
  tryConsume(host: string, nowMs: MonotonicMs): boolean {
    const { burst, perSecond } = this.#hostRate;
    const bucket = this.#hosts.get(host) ?? new TokenBucket(burst, perSecond);
    this.#hosts.delete(host);
    this.#hosts.set(host, bucket);
    evictOldest(this.#hosts, MAX_TRACKED_HOSTS);
    return bucket.tryConsume(nowMs) && this.#total.tryConsume(nowMs);
  }
}
