/**
 * A leader that is of no use lets another one lead, though a majority still answers it.
 *
 *  - *Its disk is full*, so it can take no entries: voters that have room take turns. It is full
 *    when half of what stays free is gone, so leaders do not change where disks hover at a limit.
 *  - *Its snapshot is corrupt*, so it cannot help a follower that is behind the start of its log.
 *  - *It commits nothing*, though another voter holds more than that durably: of those that it
 *    reaches too few can write. Others may be better placed. Where nobody else has written anything
 *    the disks are slow, and an election would wait for them, too.
 *
 * A hand-over may fail, or the next election bring the leadership back. So a leader tries again,
 * but half as often every time: each one writes an entry, and where all disks are full there is
 * little room left for those.
 */

import type { LogIndex, MonotonicMs, NodeId } from "../../base/types.ts";
import type { Core } from "../../raft/core.ts";

const MIN_BACKOFF_MS = 1_000;
const MAX_BACKOFF_MS = 300_000;
/** Entries wait for so many of the longest election timeouts, and none is committed: twice as long
 *  as a leader's own disk may take, for one slow disk is no reason to move. */
export const STUCK_ELECTION_TIMEOUTS = 8;

type Leader = Pick<
  Core,
  "role" | "configuration" | "commitIndex" | "matchIndexOf" | "transferLeadership"
>;

export class LeadershipTransfer {
  readonly #stuckTimeoutMs: number;
  #backoffMs = MIN_BACKOFF_MS;
  #nextAttemptMs: MonotonicMs = 0;
  /** Whose turn was the last one for a full disk, this node's at first. One may fail. */
  #lastTransferee: NodeId;
  #commitIndex: LogIndex = 0;
  /** Since when another voter holds what is not committed. */
  #waitingSinceMs: MonotonicMs = 0;

  constructor(localId: NodeId, electionMaxMs: number) {
    this.#lastTransferee = localId;
    this.#stuckTimeoutMs = STUCK_ELECTION_TIMEOUTS * electionMaxMs;
  }

  /** Call in every turn. `transferees`: voters that have room, if this node's disk is full or its
   *  snapshot is corrupt; else null. */
  maybeTransfer(core: Leader, transferees: readonly NodeId[] | null, nowMs: MonotonicMs): void {
    if (transferees === null && !this.#isStuck(core, nowMs)) {
      this.#backoffMs = MIN_BACKOFF_MS;
      this.#nextAttemptMs = 0;
      return;
    }
    if (core.role !== "leader" || nowMs < this.#nextAttemptMs) return;
    const isStarted =
      transferees === null
        ? core.transferLeadership(null, nowMs).ok
        : this.#transferToNext(core, transferees, nowMs);
    if (!isStarted) return;
    this.#nextAttemptMs = nowMs + this.#backoffMs;
    this.#backoffMs = Math.min(2 * this.#backoffMs, MAX_BACKOFF_MS);
  }

  #isStuck(core: Leader, nowMs: MonotonicMs): boolean {
    const { role, commitIndex, configuration } = core;
    const isVoterAheadOfCommit = configuration.members.some(
      (member) => member.role === "voter" && (core.matchIndexOf(member.id) ?? 0) > commitIndex,
    );
    if (role !== "leader" || !isVoterAheadOfCommit || commitIndex !== this.#commitIndex) {
      this.#commitIndex = commitIndex;
      this.#waitingSinceMs = nowMs;
    }
    return nowMs - this.#waitingSinceMs >= this.#stuckTimeoutMs;
  }

  #transferToNext(core: Leader, transferees: readonly NodeId[], nowMs: MonotonicMs): boolean {
    const higherIds = transferees.filter((id) => id > this.#lastTransferee);
    const transferee = [...higherIds, ...transferees].find(
      (id) => core.transferLeadership(id, nowMs).ok,
    );
    this.#lastTransferee = transferee ?? this.#lastTransferee;
    return transferee !== undefined;
  }
}
