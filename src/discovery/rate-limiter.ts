/** Split from a larger file. */

import type { MonotonicMs } from "../base/types.ts";
import { dropOldest } from "./bounded-map.ts";

/** Answers to one host: bursts of a whole lab that starts at once, then this many a second. */
const HOST_BURST = 64;
const HOST_PER_SECOND = 64;
/** All answers together: a forged source must not make a node an amplifier. */
const TOTAL_BURST = 512;
const TOTAL_PER_SECOND = 512;
const HOSTS_MAX = 256;

/** Says how often hosts are served: each of them, and all together. */
export class HostLimit {
  readonly #hosts = new Map<string, Allowance>();
  readonly #total = new Allowance(TOTAL_BURST, TOTAL_PER_SECOND);

  /** True, and counted, when this host may be served now. */
  allows(host: string, nowMs: MonotonicMs): boolean {
    const known = this.#hosts.get(host);
    const allowance = known ?? new Allowance(HOST_BURST, HOST_PER_SECOND);
    this.#hosts.delete(host);
    this.#hosts.set(host, allowance);
    dropOldest(this.#hosts, HOSTS_MAX);
    return allowance.take(nowMs) && this.#total.take(nowMs);
  }
}

/** So many at once, and so many a second for ever. */
export class Allowance {
  readonly #burst: number;
  readonly #perSecond: number;
  #left: number;
  #atMs: MonotonicMs = 0;

  constructor(burst: number, perSecond: number) {
    this.#burst = burst;
    this.#perSecond = perSecond;
    this.#left = burst;
  }

  /** True, and counted, while there is one left. */
  take(nowMs: MonotonicMs): boolean {
    const elapsedMs = Math.max(0, nowMs - this.#atMs);
    this.#left = Math.min(this.#burst, this.#left + (elapsedMs * this.#perSecond) / 1_000);
    this.#atMs = nowMs;
    if (this.#left < 1) return false;
    this.#left -= 1;
    return true;
  }
}
