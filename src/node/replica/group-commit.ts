/** Delays the writes of a follower that is catching up, so that it syncs larger batches. */

import type { MonotonicMs } from "../../base/types.ts";
import type { Core } from "../../raft/core.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";

/** The batch size at which a follower that is catching up stops waiting for more records. */
const MAX_GROUP_BYTES = 262_144;
/**
 * The number of batches that must fit in the follower's receive window. The leader sends at most
 * one window of unacknowledged data, so one batch has to be written while the next one arrives.
 */
const BATCHES_PER_WINDOW = 4;
/** The longest time for which a follower that is catching up delays a write. */
const MAX_GROUP_DELAY_MS = 4;

/**
 * Decides whether a follower that is catching up should wait for more records before it writes.
 *
 * Committed entries are already durable on a quorum, so no client is waiting for this follower's
 * disk. A sync and its acknowledgment cost the same for one datagram as for many, so the follower
 * waits briefly. It stops waiting as soon as it has an entry that is not known to be committed,
 * because the leader may need this follower to commit that entry.
 */
export class GroupCommit {
  /** The size of the unwritten records at which the follower stops delaying the write. */
  readonly #targetBytes: number;
  #deadlineMs: MonotonicMs = Infinity;

  /**
   * Creates the write policy for one node.
   *
   * @param receiveWindowBytes - The number of bytes that a peer may have in flight to this node.
   */
  constructor(receiveWindowBytes: number) {
    this.#targetBytes = Math.min(MAX_GROUP_BYTES, receiveWindowBytes / BATCHES_PER_WINDOW);
  }

  /**
   * Reports whether the log write should wait for more records. If the result is true, call this
   * method again no later than `nextDeadlineMs`.
   */
  shouldDelayWrite(core: Core, log: DiskLog, nowMs: MonotonicMs): boolean {
    const { unflushedBytes, isFlushing } = log;
    const isUrgent = core.role !== "follower" || core.commitIndex < core.lastIndex;
    if (!isUrgent && !isFlushing && unflushedBytes !== 0 && unflushedBytes < this.#targetBytes) {
      if (this.#deadlineMs === Infinity) this.#deadlineMs = nowMs + MAX_GROUP_DELAY_MS;
      if (nowMs < this.#deadlineMs) return true;
    }
    this.#deadlineMs = Infinity;
    return false;
  }

  /** Returns the time at which the delayed write must start, or Infinity if no write is delayed. */
  nextDeadlineMs(): MonotonicMs {
    return this.#deadlineMs;
  }
}
