/** Limits the rate at which a leader sends committed entries to a lagging follower. */

import type { MonotonicMs } from "../base/types.ts";

/** The capacity of the token bucket, in milliseconds of sending at the configured rate. */
const MAX_BURST_MS = 64;

/** The largest debt of the token bucket, in milliseconds of sending at the configured rate. */
const MAX_DEBT_MS = 100;

/**
 * The time over which tokens above the bucket's capacity expire. Such tokens come from the growth
 * of the log. A refill after a shorter time removes a proportional share of them.
 */
const SURPLUS_DECAY_MS = 1_000;

/**
 * A token bucket that limits how fast one lagging follower catches up.
 *
 * Without a limit, catching up takes about three quarters of the leader's capacity away from
 * clients. The limit applies only while the cluster is committing entries without this follower.
 *
 * Every byte sent to the follower costs one token, and the balance may become negative. The bucket
 * gains tokens at a fixed rate, plus one for every byte by which the log grows. The follower
 * therefore always gains on the leader, however fast clients write. Unused tokens expire, because a
 * follower whose disk was slow for an hour would otherwise get that hour's entries in one burst.
 *
 * The limiter affects only speed. A delayed send is not scheduled at all, so no retry timer runs
 * for it.
 */
export class CatchUpLimiter {
  /** The number of bytes that may be sent now. A negative balance must be repaid before sending. */
  #balanceBytes = 0;
  #refilledMs: MonotonicMs = 0;
  /** The total size of the leader's proposals at the time of the last refill. */
  #proposedBytes = 0;

  /**
   * Restarts the limiter with a full bucket.
   *
   * @param proposedBytes - The total size of all proposals since this node became the leader.
   */
  reset(proposedBytes: number, nowMs: MonotonicMs): void {
    this.#balanceBytes = 0;
    this.#refilledMs = nowMs - MAX_BURST_MS;
    this.#proposedBytes = proposedBytes;
  }

  /** Deducts the bytes of records that the leader has sent to the follower. */
  consume(bytes: number, bytesPerMs: number, proposedBytes: number, nowMs: MonotonicMs): void {
    this.#refill(bytesPerMs, proposedBytes, nowMs);
    this.#balanceBytes = Math.max(this.#balanceBytes - bytes, -MAX_DEBT_MS * bytesPerMs);
  }

  /**
   * Returns the time at which the leader may send more records, which is `nowMs` if the balance is
   * not negative. Growth of the log can make that time earlier.
   */
  readyAtMs(bytesPerMs: number, proposedBytes: number, nowMs: MonotonicMs): MonotonicMs {
    this.#refill(bytesPerMs, proposedBytes, nowMs);
    return this.#balanceBytes >= 0 ? nowMs : nowMs - this.#balanceBytes / bytesPerMs;
  }

  /** Adds tokens for the elapsed time and for the growth of the log, and expires unused tokens. */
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
