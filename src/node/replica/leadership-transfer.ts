/**
 * Transfers leadership (thesis §3.10) if the leader cannot do its job, although a quorum still
 * responds to it. There are four such cases:
 *
 * - The leader's disk is full, so it cannot accept entries. It tries the voters with free space in
 *   rotation. Its own disk counts as full only when half of the reserve is used, so that leadership
 *   does not keep moving between disks that are close to their limits.
 * - The leader's snapshot is corrupt, so it cannot help a follower that needs trimmed entries.
 * - The leader's store service is down or loading, and that of another voter is ready. If none is,
 *   the leader stays, because no other would do better.
 * - The leader commits nothing, although another voter has synced uncommitted entries. Too few of
 *   the voters that it reaches can write, and another leader may reach more. If no other voter has
 *   synced anything new, the leader stays, because the disks are slow and would delay an election
 *   too.
 *
 * A transfer can fail, and the next election can return the leadership. The leader therefore
 * retries with exponential backoff. Each transfer writes an entry, and there is little space for
 * such entries if all disks are full.
 */

import type { LogIndex, MonotonicMs, NodeId } from "../../base/types.ts";
import type { Core } from "../../raft/core.ts";

const MIN_BACKOFF_MS = 1_000;
const MAX_BACKOFF_MS = 300_000;
/**
 * The time without a commit after which a leader with waiting entries counts as stuck, in multiples
 * of the longest election timeout. This is twice as long as a write to the leader's own disk may
 * take, because a single slow disk is no reason to change the leader.
 */
export const STUCK_ELECTION_TIMEOUTS = 8;

type Leader = Pick<
  Core,
  "role" | "timings" | "configuration" | "commitIndex" | "matchIndexOf" | "transferLeadership"
>;

/**
 * Decides when a leader that is full, corrupt or stuck transfers leadership, and to which voter.
 */
export class LeadershipTransfer {
  #backoffMs = MIN_BACKOFF_MS;
  #nextAttemptMs: MonotonicMs = 0;
  /**
   * The target of the last transfer, initially this node's own ID. The next attempt starts with the
   * following ID, because a transfer to one voter may keep failing.
   */
  #lastTransferee: NodeId;
  /** The commit index at the last check, which is used to detect progress. */
  #commitIndex: LogIndex = 0;
  /** The time since which another voter has had uncommitted entries without any commit. */
  #waitingSinceMs: MonotonicMs = 0;

  constructor(localId: NodeId) {
    this.#lastTransferee = localId;
  }

  /**
   * Starts a leadership transfer if one is needed and the backoff has passed. Call this method in
   * every iteration of the event loop.
   *
   * @param transferees - The voters to try, if this node's disk is full, its snapshot is corrupt or
   *   its store service is not ready. Otherwise null, in which case only a stuck leader transfers.
   * @returns True if this call has started a transfer.
   */
  maybeTransfer(core: Leader, transferees: readonly NodeId[] | null, nowMs: MonotonicMs): boolean {
    if (transferees === null && !this.#isStuck(core, nowMs)) {
      this.#backoffMs = MIN_BACKOFF_MS;
      this.#nextAttemptMs = 0;
      return false;
    }
    if (core.role !== "leader" || nowMs < this.#nextAttemptMs) return false;
    const isStarted =
      transferees === null
        ? core.transferLeadership(null, nowMs).ok
        : this.#transferToNext(core, transferees, nowMs);
    if (!isStarted) return false;
    this.#nextAttemptMs = nowMs + this.#backoffMs;
    this.#backoffMs = Math.min(2 * this.#backoffMs, MAX_BACKOFF_MS);
    return true;
  }

  /**
   * Reports whether this leader has committed nothing for too long, although another voter has
   * synced uncommitted entries.
   */
  #isStuck(core: Leader, nowMs: MonotonicMs): boolean {
    const { role, commitIndex, configuration } = core;
    const isVoterAheadOfCommit = configuration.members.some(
      (member) => member.role === "voter" && (core.matchIndexOf(member.id) ?? 0) > commitIndex,
    );
    if (role !== "leader" || !isVoterAheadOfCommit || commitIndex !== this.#commitIndex) {
      this.#commitIndex = commitIndex;
      this.#waitingSinceMs = nowMs;
    }
    return nowMs - this.#waitingSinceMs >= STUCK_ELECTION_TIMEOUTS * core.timings.electionMaxMs;
  }

  /** Starts a transfer to the next eligible voter in rotation. Returns false if there is none. */
  #transferToNext(core: Leader, transferees: readonly NodeId[], nowMs: MonotonicMs): boolean {
    const higherIds = transferees.filter((id) => id > this.#lastTransferee);
    const transferee = [...higherIds, ...transferees].find(
      (id) => core.transferLeadership(id, nowMs).ok,
    );
    this.#lastTransferee = transferee ?? this.#lastTransferee;
    return transferee !== undefined;
  }
}
