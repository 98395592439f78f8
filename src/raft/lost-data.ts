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
 */

import type { LogIndex, NodeIdentity } from "../base/types.ts";
import { acceptLeader } from "./append-entries.ts";
import type { LostData } from "./messages.ts";
import { stopReplication, type Progress } from "./progress.ts";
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
 * Handles a leader's notice that this node lost acknowledged entries. If the local disk confirms
 * the loss, this node stops voting, appending and acknowledging.
 *
 * A late or duplicate notice is harmless. Entries that were acknowledged to the current leader are
 * never truncated in its term, so a healthy node still has them.
 *
 * Two cases resemble a loss but are ignored. A snapshot that is still being written replaces the
 * missing entries. Known corruption already keeps the node from voting until it is repaired.
 */
export function handleLostData(state: CoreState, from: NodeIdentity, message: LostData): void {
  if (!acceptLeader(state, from, message) || state.lostRange !== null) return;
  const { matchIndex } = message;
  const durableIndex = Math.max(state.durability.durableIndex, state.log.baseIndex);
  const isKnownCorruption = !state.isLogStateKnown || state.minCommitIndexToVote >= matchIndex;
  if (durableIndex >= matchIndex || isKnownCorruption) return;
  state.lostRange = { firstIndex: durableIndex + 1, lastIndex: matchIndex };
  state.outbox.addEvent({ type: "lostData", peer: state.self.id, matchIndex, durableIndex });
}
