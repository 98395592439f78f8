/** A member whose disk no longer holds what it acknowledged: replaced by an older copy of itself,
 *  or one that loses what it wrote. Its acknowledgements and its vote stood for entries that may be
 *  nowhere else now, so it is no longer counted, and told so.
 *
 *      leader                                      member
 *        | heartbeat, round r ----------------------> |
 *        | <----- durableIndex below matchIndex, r -- |
 *        | lostData, matchIndex, r -----------------> |  its own disk says the same: mute
 *        | append, of this leader or a later one ---> |
 *        | <-------------- "lost data", matchIndex -- |
 *
 *  Every answer of that kind is answered so, to the very process that gave it. */

import type { LogIndex, NodeIdentity } from "../base/types.ts";
import { acceptLeader } from "./append-entries.ts";
import type { LostData } from "./messages.ts";
import { stopReplication, type Progress } from "./progress.ts";
import { type CoreState, reply } from "./state.ts";

/** What a reply says of the disk that it comes from. */
interface DurableReply {
  readonly round: number;
  readonly durableIndex: LogIndex;
}

/** The leader counts this peer no longer: it had acknowledged up to `acknowledgedIndex`. */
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

/** Whether this answer shows a loss. Only one to a question that was asked after matchIndex rose
 *  can: any other may be older than that acknowledgement, and even come from an earlier process. A
 *  snapshot replaces a log, so less may be durable until its head is written. */
export function provesDataLoss(
  peer: Progress,
  acknowledgedIndex: LogIndex,
  peerReply: DurableReply,
): boolean {
  if (peer.state === "snapshot") return false;
  return peerReply.durableIndex < acknowledgedIndex && peerReply.round > peer.matchRound;
}

/** The leader tells the process that answered what its member had acknowledged. */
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

/** The member looks for itself before it believes it. Within a term the durable log of an honest
 *  member never falls below what it acknowledged to that term's leader, for nothing of it conflicts
 *  with that leader's log: so a late or doubled message finds the entries here and changes nothing.
 *  Two things look like a loss and are none: a snapshot on its way to the disk replaces the log,
 *  and damage that recovery found keeps this node from voting by a rule of its own. */
export function handleLostData(state: CoreState, from: NodeIdentity, message: LostData): void {
  if (!acceptLeader(state, from, message) || state.lostRange !== null) return;
  const { matchIndex } = message;
  const durableIndex = Math.max(state.durability.durableIndex, state.log.baseIndex);
  const isKnownCorruption = !state.isMembershipKnown || state.minCommitIndexToVote >= matchIndex;
  if (durableIndex >= matchIndex || isKnownCorruption) return;
  state.lostRange = { firstIndex: durableIndex + 1, lastIndex: matchIndex };
  state.outbox.addEvent({ type: "lostData", peer: state.self.id, matchIndex, durableIndex });
}
