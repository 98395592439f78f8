/** Limiter. */

import type { MonotonicMs } from "../base/types.ts";

/** What was not used, and what was sent too much, counts for so long. */
const MAX_BURST_MS = 64;

const MAX_DEBT_MS = 100;

/** What the log grew by and was not used melts away: a step of so many ms takes all that is left, a
 *  shorter one its share. */
const SURPLUS_DECAY_MS = 1_000;

/** How fast a follower that is behind catches up while the cluster commits without it.
 *
 *  Old records cost the leader what clients' new ones need: unchecked, a follower that catches up
 *  takes three quarters of it. So while entries are being committed, a follower is sent what is
 *  committed already out of an allowance (a token bucket that may go below zero): it grows by a
 *  fixed number of bytes a millisecond and by every byte that the log itself grows, and every byte
 *  that is sent to the follower comes out of it. So it always gains on the log, however fast that
 *  grows; and when nothing is committed, or commitment waits for this very follower, there is no
 *  bound. What is not used soon is lost: else a follower whose disk was slow for an hour would be
 *  sent what that hour brought without a bound.
 *
 *  Nothing depends on it but speed: an order that has to wait is not given, so no timer of an order
 *  runs meanwhile. */
export class CatchUpLimiter {
  /** What may be sent now; below 0: what has to be made up for first. */
  #balanceBytes = 0;
  #refilledMs: MonotonicMs = 0;
  #proposedBytes = 0;

  /** `proposedBytes`: what the log grew by in this leadership, here and below. */
  reset(proposedBytes: number, nowMs: MonotonicMs): void {
    this.#balanceBytes = 0;
    this.#refilledMs = nowMs - MAX_BURST_MS;
    this.#proposedBytes = proposedBytes;
  }

  /** `bytes` of old records have left. */
  consume(bytes: number, bytesPerMs: number, proposedBytes: number, nowMs: MonotonicMs): void {
    this.#refill(bytesPerMs, proposedBytes, nowMs);
    this.#balanceBytes = Math.max(this.#balanceBytes - bytes, -MAX_DEBT_MS * bytesPerMs);
  }

  /** When more may be sent: now, or later, unless the log grows before that. */
  readyAtMs(bytesPerMs: number, proposedBytes: number, nowMs: MonotonicMs): MonotonicMs {
    this.#refill(bytesPerMs, proposedBytes, nowMs);
    return this.#balanceBytes >= 0 ? nowMs : nowMs - this.#balanceBytes / bytesPerMs;
  }

  #refill(bytesPerMs: number, proposedBytes: number, nowMs: MonotonicMs): void {
    const elapsedMs = nowMs - this.#refilledMs;
    const maxBurstBytes = MAX_BURST_MS * bytesPerMs;
    const refilledBytes = Math.min(this.#balanceBytes + elapsedMs * bytesPerMs, maxBurstBytes);
    const surplusBytes = Math.max(0, this.#balanceBytes - maxBurstBytes);
    const decayedSurplusBytes = surplusBytes * Math.max(0, 1 - elapsedMs / SURPLUS_DECAY_MS);
    this.#balanceBytes = refilledBytes + decayedSurplusBytes + proposedBytes - this.#proposedBytes;
    this.#refilledMs = nowMs;
    this.#proposedBytes = proposedBytes;
  }
}
