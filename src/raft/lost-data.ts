/**
 * Detects a member whose disk has lost entries that the member had acknowledged.
 *
 * This happens if a data directory is replaced by an older copy, or if a disk drops synced writes.
 * The member could then help to elect a leader that lacks committed entries. The leader therefore
 * stops counting the member, and tells it to stop voting.
 *
 *     leader                                     member
 *       | Heartbeat ------------------------------> |
 *       | <--- reply: durableIndex below matchIndex |
 *       | LostData(matchIndex) -------------------> |  checks its disk, stops voting
 *       | AppendEntries (from any leader) --------> |
 *       | <--------- reply: "lost data", matchIndex |
 *
 * The leader sends LostData for every reply that shows the loss, to the process that replied.
 *
 * A member that knows that corruption took the end of its log already withholds its vote, and only
 * needs the entries again. It replies to LostData with a conflict that repeats the matchIndex, and
 * the leader starts over with it, as a new leader would.
 */

import type { LogIndex, NodeIdentity } from "../base/types.ts";
import { acceptLeader } from "./append-entries.ts";
import type { AppendEntriesReply, HeartbeatReply, LostData } from "./messages.ts";
import { becomeProbe, stopReplication, type Progress } from "./progress.ts";
import { type CoreState, reply } from "./state.ts";

/** The fields of a follower's reply that can reveal lost data. */
interface DurableReply {
  readonly round: number;
  readonly durableIndex: LogIndex;
}

/**
 * Records that a follower lost entries up to `acknowledgedIndex`. The leader stops replicating to
 * the follower and no longer counts it toward a quorum.
 */
export function markLostData(
  state: CoreState,
  peer: Progress,
  acknowledgedIndex: LogIndex,
  durableIndex: LogIndex,
): void {
  stopReplication(peer, "lost data");
  peer.lostIndex = acknowledgedIndex;
  const matchIndex = acknowledgedIndex;
  state.outbox.addEvent({ type: "lostData", peer: peer.id, matchIndex, durableIndex });
}

/**
 * Checks whether a reply proves that the follower lost entries up to `acknowledgedIndex`.
 *
 * Only a reply to a request that was sent after the acknowledgment arrived is proof. Any other
 * reply may be older than the acknowledgment. A follower that is installing a snapshot is exempt,
 * because its durable index can fall until the snapshot is written.
 */
export function provesDataLoss(
  peer: Progress,
  acknowledgedIndex: LogIndex,
  peerReply: DurableReply,
): boolean {
  if (peer.state === "snapshot") return false;
  return peerReply.durableIndex < acknowledgedIndex && peerReply.round > peer.matchRound;
}

/** Sends a LostData notice to the process that replied, if its reply proves the loss. */
export function maybeSendLostData(
  state: CoreState,
  peer: Progress,
  from: NodeIdentity,
  peerReply: DurableReply,
): void {
  if (!provesDataLoss(peer, peer.lostIndex, peerReply)) return;
  const { term } = state.hardState;
  reply(state, from, {
    type: "lostData",
    term,
    round: peerReply.round,
    matchIndex: peer.lostIndex,
  });
}

/**
 * Resumes the replication to a follower in the state "lost data", if its reply says that known
 * corruption explains the loss.
 *
 * @returns False if the reply says no such thing.
 */
export function maybeResumeAfterLoss(
  peer: Progress,
  peerReply: AppendEntriesReply | HeartbeatReply,
): boolean {
  if (peerReply.type !== "appendReply" || peerReply.result !== "conflict") return false;
  if (peerReply.matchIndex !== peer.lostIndex) return false;
  peer.matchIndex = 0;
  peer.sentCommitIndex = 0;
  peer.unsyncedBytes = 0;
  becomeProbe(peer, Math.min(peerReply.hintIndex + 1, peer.nextIndex));
  return true;
}

/**
 * Handles a leader's notice that this node lost acknowledged entries. If the local disk confirms
 * the loss, this node stops voting, appending and acknowledging.
 *
 * A late or duplicate notice is harmless. Entries that were acknowledged to the current leader are
 * never truncated in its term, so a healthy node still has them.
 *
 * In two cases, the node need not be replaced. A snapshot that is still being written replaces the
 * missing entries. Known corruption already keeps the node from voting, and if that lasts until it
 * has all lost entries again, the node asks the leader for them.
 */
export function handleLostData(state: CoreState, from: NodeIdentity, message: LostData): void {
  if (!acceptLeader(state, from, message) || state.lostRange !== null) return;
  const { matchIndex } = message;
  const durableIndex = Math.max(state.durability.durableIndex, state.log.baseIndex);
  if (durableIndex >= matchIndex) return;
  // The bar on voting must cover every lost entry, or the node could vote in the middle of the
  // repair. A late copy of the notice can arrive when the repair has just ended.
  if (matchIndex <= Math.max(state.minCommitIndexToVote, state.explainedLossIndex)) {
    state.explainedLossIndex = Math.max(state.explainedLossIndex, matchIndex);
    return reply(state, from, {
      type: "appendReply",
      term: state.hardState.term,
      // With a recent round, the reply would prove the loss again, and could cause the next notice.
      round: 0,
      result: "conflict",
      prevLogIndex: matchIndex,
      matchIndex,
      hintIndex: durableIndex,
      hintTerm: state.log.termAt(durableIndex) ?? 0,
      durableIndex: state.durability.durableIndex,
    });
  }
  if (!state.isLogStateKnown) return;
  state.lostRange = { firstIndex: durableIndex + 1, lastIndex: matchIndex };
  state.outbox.addEvent({ type: "lostData", peer: state.self.id, matchIndex, durableIndex });
}
