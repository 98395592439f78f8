/**
 * Decides which replication events a busy node records.
 *
 * A token bucket limits the rate of recorded events. While the bucket has tokens, the node records
 * everything. Once it is empty, the node samples until a whole second has been quiet.
 *
 * A sample is useful only if the other nodes have recorded the same messages, so the choice depends
 * on the round, which is the leader's sequence number in each message. The node records the first
 * `BURST_ROUNDS` rounds after each multiple of a stride:
 *
 *     round   0         stride     2 * stride
 *             |##.......|##........|##.......
 *
 * The stride is a power of two that the leader's round takes two to four seconds to cover. Two
 * nodes that choose different strides therefore still share all bursts of the longer stride.
 */

import type { MonotonicMs } from "../../base/types.ts";

/**
 * The size of the token bucket for each peer with which the node exchanges entries. It covers at
 * least 20 appends in a row. A larger bucket would let the start of a load displace the latest
 * election from the page of `raft ui`.
 */
export const TOKENS_PER_PEER = 250;

/** The rate of replication events that a node can record indefinitely. */
export const TOKENS_PER_SECOND = 50;

/** The number of consecutive rounds in one sample. */
export const BURST_ROUNDS = 16;

/** The number of replication events after a change of leader that are recorded under any load. */
export const EVENTS_AFTER_ELECTION = 64;

const WINDOW_MS = 1_000;
const MIN_WINDOWS_PER_BURST = 2;

/** Limits the rate at which replication events are recorded. It allocates no memory per event. */
export class EventSampler {
  #isSampling = false;
  #capacity = TOKENS_PER_PEER;
  #tokens = TOKENS_PER_PEER;
  #freeEvents = 0;
  #stride = BURST_ROUNDS;
  /** The highest round of the current leader. Null until its first message. */
  #round: number | null = null;
  #windowStartMs: MonotonicMs;
  #windowEvents = 0;
  #windowRounds = 0;

  constructor(nowMs: MonotonicMs) {
    this.#windowStartMs = nowMs;
  }

  /** Whether the node is too busy to record every event. */
  get isSampling(): boolean {
    return this.#isSampling;
  }

  /**
   * Counts a replication event, and returns true if the node should record it.
   *
   * @param round - The round of the event's message. Null for an append or a sync, which is
   *   recorded if the latest round is.
   */
  admit(round: number | null, nowMs: MonotonicMs): boolean {
    if (nowMs - this.#windowStartMs >= WINDOW_MS) this.#endWindow(nowMs);
    this.#windowEvents += 1;
    if (round !== null && round > (this.#round ?? -1)) {
      this.#windowRounds += round - (this.#round ?? round);
      this.#round = round;
    }
    if (this.#freeEvents > 0) {
      this.#freeEvents -= 1;
      return true;
    }
    if (this.#tokens < 1) {
      this.#isSampling = true;
      return false;
    }
    if (this.#isSampling && (round ?? this.#round ?? 0) % this.#stride >= BURST_ROUNDS)
      return false;
    this.#tokens -= 1;
    return true;
  }

  /**
   * Admits the next events, which show how a new leader commits its first entry. Also forgets the
   * latest round, because each leader has its own sequence.
   */
  handleLeaderChange(): void {
    this.#freeEvents = EVENTS_AFTER_ELECTION;
    this.#round = null;
  }

  /**
   * Resizes the bucket for the number of peers with which the node exchanges entries, which is at
   * least 1. The capacity that this adds is available immediately.
   */
  setPeerCount(count: number): void {
    const capacity = count * TOKENS_PER_PEER;
    this.#tokens = Math.min(capacity, this.#tokens + Math.max(0, capacity - this.#capacity));
    this.#capacity = capacity;
  }

  /** Refills the bucket, and adapts to the load of the window that has ended. */
  #endWindow(nowMs: MonotonicMs): void {
    const windows = (nowMs - this.#windowStartMs) / WINDOW_MS;
    const refill = windows * TOKENS_PER_SECOND;
    this.#tokens = Math.min(this.#capacity, this.#tokens + refill);
    // Stop sampling if the load has ended. The first event after `WINDOW_MS` ends a window, so a
    // window that has lasted twice as long had no events for at least a second.
    if (this.#windowEvents <= refill || windows >= 2) this.#isSampling = false;
    const minStride = (MIN_WINDOWS_PER_BURST * this.#windowRounds) / windows;
    this.#stride = BURST_ROUNDS;
    while (this.#stride < minStride) this.#stride *= 2;
    this.#windowStartMs = nowMs;
    this.#windowEvents = 0;
    this.#windowRounds = 0;
  }
}
