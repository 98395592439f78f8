/**
 * Adapts the election timeout to slow disks, networks and machines.
 *
 * Raft makes progress only if messages and disk syncs take much less time than the election timeout
 * (§5.6). Each node therefore doubles its configured timeout until that covers the delays of the
 * last three minutes. delays.ts measures those delays. Safety never depends on the timeout, so the
 * nodes need not agree on it, and they neither exchange nor store it.
 */

import type { MonotonicMs } from "../base/types.ts";
import type { RaftTimings } from "./types.ts";

/**
 * The limit to which the election timeout grows. A longer delay is an outage and is ignored,
 * because the right response to an outage is a quick election.
 */
export const MAX_ADAPTED_TIMEOUT_MS = 5_000;
/** The time for which the election timeout stays lengthened after a slow message or disk write. */
export const DELAY_MEMORY_MS = 180_000;
/**
 * The factor by which the election timeout must exceed an observed network or disk delay, because
 * the next delay may be longer.
 */
const SAFETY_MARGIN = 1.5;
/** The largest factor by which one delay lengthens the timeout, because it may never recur. */
const MAX_GROWTH = 4;

/** The recent network or disk delays that justify one particular length of the election timeout. */
interface Evidence {
  /** The time at which a delay first required this length of the election timeout. */
  readonly firstMs: MonotonicMs;
  /**
   * The time at which this length of the election timeout ends, unless another delay requires it.
   */
  readonly expiresMs: MonotonicMs;
  /** The latest delay that required this election timeout, such as "a commit took 900 ms". */
  readonly reason: string;
}

/** Computes the election timeout in effect from the configured one and from recent delays. */
export class AdaptiveTimeout {
  /** The timings that the user has chosen. The timeout never falls below them. */
  readonly configured: RaftTimings;
  /**
   * The recent delays, keyed by the election timeout that they require, in milliseconds. The map
   * stays small, because the timeout grows by doubling.
   */
  readonly #evidence = new Map<number, Evidence>();
  readonly #isFixed: boolean;
  #timings: RaftTimings;

  /** @param isFixed - True to ignore all delays. */
  constructor(configured: RaftTimings, isFixed = false) {
    this.#isFixed = isFixed;
    this.configured = configured;
    this.#timings = configured;
  }

  /** The timings in effect. The heartbeat interval never changes. */
  get timings(): RaftTimings {
    return this.#timings;
  }

  /**
   * The reason why the election timeout is longer than configured, such as "a commit took 900 ms".
   * Null if it is not.
   */
  get reason(): string | null {
    return this.#evidence.get(this.#timings.electionMinMs)?.reason ?? null;
  }

  /** Checks whether a delay is long enough for the configured timeout to expire. */
  isSignificant(delayMs: number): boolean {
    return !this.#isFixed && delayMs >= this.configured.electionMinMs;
  }

  /**
   * Lengthens the timeout after a delay, by a factor of at most `MAX_GROWTH`. Ignores an outage.
   *
   * @param cause - The words that precede the duration in `reason`, such as "a commit took".
   */
  recordDelay(cause: string, startedMs: MonotonicMs, nowMs: MonotonicMs): void {
    const delayMs = nowMs - startedMs;
    if (!this.isSignificant(delayMs) || delayMs > MAX_ADAPTED_TIMEOUT_MS) return;
    // Limit the growth relative to the timeout that applied when the delay began. One stall can be
    // reported several times, and must not multiply the timeout each time.
    this.cover(cause, delayMs, nowMs, MAX_GROWTH * this.#timeoutAt(startedMs));
  }

  /**
   * Lengthens the timeout in one step until it covers `delayMs`, or reaches `limitMs` or
   * `MAX_ADAPTED_TIMEOUT_MS`. Unlike `recordDelay`, it also counts a delay above that maximum.
   */
  cover(cause: string, delayMs: number, nowMs: MonotonicMs, limitMs = Infinity): void {
    if (!this.isSignificant(delayMs)) return;
    let timeoutMs = this.configured.electionMinMs;
    while (timeoutMs < SAFETY_MARGIN * delayMs) timeoutMs *= 2;
    timeoutMs = Math.min(timeoutMs, limitMs, MAX_ADAPTED_TIMEOUT_MS);
    if (timeoutMs <= this.configured.electionMinMs) return;
    this.#evidence.set(timeoutMs, {
      firstMs: this.#evidence.get(timeoutMs)?.firstMs ?? nowMs,
      expiresMs: nowMs + DELAY_MEMORY_MS,
      reason: `${cause} ${Math.round(delayMs)} ms`,
    });
    this.#updateTimings(nowMs);
  }

  /** Forgets the delays that are older than `DELAY_MEMORY_MS`, which shortens the timeout. */
  expireDelays(nowMs: MonotonicMs): void {
    if (this.#evidence.size === 0) return;
    for (const [timeoutMs, { expiresMs }] of this.#evidence) {
      if (nowMs < expiresMs) continue;
      this.#evidence.delete(timeoutMs);
      this.#updateTimings(nowMs);
    }
  }

  /** Returns the longest timeout that is still required and was already required at `atMs`. */
  #timeoutAt(atMs: MonotonicMs): number {
    let longestMs = this.configured.electionMinMs;
    for (const [timeoutMs, { firstMs }] of this.#evidence)
      if (firstMs <= atMs) longestMs = Math.max(longestMs, timeoutMs);
    return longestMs;
  }

  #updateTimings(nowMs: MonotonicMs): void {
    const { heartbeatMs, electionMinMs, electionMaxMs } = this.configured;
    const timeoutMs = this.#timeoutAt(nowMs);
    this.#timings = {
      heartbeatMs,
      electionMinMs: timeoutMs,
      electionMaxMs: (electionMaxMs * timeoutMs) / electionMinMs,
    };
  }
}
