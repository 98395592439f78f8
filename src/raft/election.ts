/**
 * Implements voting in leader elections (§5.2, §5.4.1). The trial election that comes first is in
 * pre-vote.ts, and the candidate's transitions are in roles.ts.
 */

import type { LogIndex, NodeIdentity, Term } from "../base/types.ts";
import { resetElectionTimer, electionBackoff } from "./election-timer.ts";
import { votingDisabledReason } from "./eligibility.ts";
import { isVoteFor } from "./hard-state.ts";
import { isVoter } from "./membership.ts";
import type { PreVoteReply, RequestVoteReply, RequestVote } from "./messages.ts";
import { formatHigherTerm } from "./reasons.ts";
import { becomeFollower, countVotes } from "./roles.ts";
import { type CoreState, reply } from "./state.ts";

/**
 * Grants, rejects or defers a candidate's request for a vote (Figure 2).
 *
 * A node that has a live leader defers the request and keeps its term, so that a removed or
 * partitioned node cannot disrupt the cluster (thesis §4.2.3).
 *
 * The decision does not depend on the local configuration. The candidate counts the voters of its
 * own configuration, which this node may not have received yet (thesis §4.1).
 */
export function handleRequestVote(
  state: CoreState,
  from: NodeIdentity,
  request: RequestVote,
): void {
  const isDeferrable = request.term >= state.hardState.term && !request.isLeadershipTransfer;
  if (state.isAbstaining || (isDeferrable && hasLiveLeader(state, from))) {
    return sendVoteReply(state, from, request, "deferred");
  }
  if (request.term > state.hardState.term) {
    const reason = `node ${from.id} started an election for term ${request.term}`;
    becomeFollower(state, request.term, null, reason);
  }
  if (!canVoteFor(state, from, request)) return sendVoteReply(state, from, request, "rejected");
  if (state.hardState.votedFor === null) {
    state.hardState.vote({ id: from.id, incarnation: from.incarnation, bootId: from.bootId });
  }
  if (state.role === "pre-candidate") {
    becomeFollower(state, request.term, null, `voted for node ${from.id} in term ${request.term}`);
  }
  resetElectionTimer(state, electionBackoff(state));
  sendVoteReply(state, from, request, "granted");
}

/**
 * Handles a voter's reply to RequestVote. A rejection with a higher term makes this node a follower
 * (§5.1).
 */
export function handleRequestVoteReply(
  state: CoreState,
  from: NodeIdentity,
  reply: RequestVoteReply,
): void {
  if (reply.term > state.hardState.term) {
    if (reply.result !== "rejected" || !isSenderVoter(state, from)) return;
    return becomeFollower(state, reply.term, null, formatHigherTerm(from.id, reply.term));
  }
  if (reply.term === state.hardState.term) recordVote(state, from, reply, false);
}

/**
 * Records a voter's reply to the current election or pre-vote, and counts the votes. Ignores
 * replies to earlier elections and replies from nodes that are not voters.
 */
export function recordVote(
  state: CoreState,
  from: NodeIdentity,
  reply: RequestVoteReply | PreVoteReply,
  isPreVote: boolean,
): void {
  const candidacy = state.candidacy;
  if (candidacy === null || candidacy.isPreVote !== isPreVote || candidacy.round !== reply.round)
    return;
  if (!isSenderVoter(state, from)) return;
  // A voter that deferred the request is asked again, because it may lose contact with its leader
  // before this election ends.
  if (reply.result !== "deferred") candidacy.responded.add(from.id);
  if (reply.result !== "granted") return;
  candidacy.granted.set(from.id, from.incarnation);
  countVotes(state);
}

/**
 * Checks whether this node is the leader, or has heard from the leader within the shortest election
 * timeout (thesis §4.2.3).
 *
 * Returns false if `candidate` is that leader, because a node that campaigns is no longer leading.
 */
export function hasLiveLeader(state: CoreState, candidate: NodeIdentity): boolean {
  if (state.role === "leader") return true;
  if (state.leader === null) return false;
  const { id, incarnation } = state.leader;
  if (id === candidate.id && incarnation === candidate.incarnation) return false;
  return state.nowMs - state.leaderContactMs < state.timings.electionMinMs;
}

/**
 * Checks whether the candidate's log is at least as up to date as the local log (§5.4.1). The log
 * with the higher last term is more up to date. If the terms are equal, the longer log is.
 */
export function isUpToDate(
  state: CoreState,
  candidate: { readonly lastLogTerm: Term; readonly lastLogIndex: LogIndex },
): boolean {
  const lastTerm = state.log.lastTerm;
  if (candidate.lastLogTerm !== lastTerm) return candidate.lastLogTerm > lastTerm;
  return candidate.lastLogIndex >= state.log.lastIndex;
}

/** Checks whether the sender of a message is a voter in the latest configuration. */
export function isSenderVoter(state: CoreState, from: NodeIdentity): boolean {
  return isVoter(state.configurations.latest, from.id, from.incarnation);
}

/**
 * Checks whether this node may vote for the candidate. A node votes for at most one candidate per
 * term (§5.2), and repeats its vote if that candidate asks again.
 */
function canVoteFor(state: CoreState, from: NodeIdentity, request: RequestVote): boolean {
  if (request.term < state.hardState.term || votingDisabledReason(state) !== null) return false;
  const votedFor = state.hardState.votedFor;
  if (votedFor !== null) return isVoteFor(votedFor, from);
  return state.leader === null && isUpToDate(state, request);
}

function sendVoteReply(
  state: CoreState,
  from: NodeIdentity,
  request: RequestVote,
  result: RequestVoteReply["result"],
): void {
  const { term } = state.hardState;
  reply(state, from, { type: "voteReply", term, round: request.round, result });
}
