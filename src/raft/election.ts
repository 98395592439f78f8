/**
 * Implements voting in leader elections (§5.2, §5.4.1). The trial election that comes first is in
 * pre-vote.ts, and the candidate's transitions are in roles.ts.
 */

import { assert } from "../base/assert.ts";
import type { LogIndex, NodeIdentity, Term } from "../base/types.ts";
import { measureLateVote } from "./delays.ts";
import { resetElectionTimer } from "./election-timer.ts";
import { votingDisabledReason } from "./eligibility.ts";
import { isVoteFor } from "./hard-state.ts";
import { isVoter } from "./membership.ts";
import type { PreVote, PreVoteReply, RequestVoteReply, RequestVote } from "./messages.ts";
import type { VoteDecision } from "./ready.ts";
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
  const deferral = decideDeferral(state, from, isDeferrable);
  if (deferral !== null) return sendVoteReply(state, from, request, deferral);
  if (request.term > state.hardState.term) {
    const reason = `node ${from.id} started an election for term ${request.term}`;
    becomeFollower(state, request.term, null, reason);
  }
  const decision = decideVote(state, from, request);
  if (decision.result === "rejected") return sendVoteReply(state, from, request, decision);
  if (state.hardState.votedFor === null) {
    assert(
      !state.isAbstaining && votingDisabledReason(state) === null,
      "a node has voted although it abstains or its log is unusable",
    );
    state.hardState.vote({ id: from.id, incarnation: from.incarnation, bootId: from.bootId });
  }
  if (state.role === "pre-candidate") {
    becomeFollower(state, request.term, null, `voted for node ${from.id} in term ${request.term}`);
  }
  resetElectionTimer(state);
  sendVoteReply(state, from, request, decision);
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
  if (reply.result === "granted") measureLateVote(state, reply.round);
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
function isUpToDate(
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
 * Decides whether this node leaves a request for a vote or a pre-vote unconsidered. Returns null if
 * the node considers the request.
 *
 * @param isDeferrable - False if a live leader is no reason to defer this request.
 */
export function decideDeferral(
  state: CoreState,
  from: NodeIdentity,
  isDeferrable: boolean,
): VoteDecision | null {
  if (state.isAbstaining) return { result: "deferred", reason: "abstaining" };
  if (!isDeferrable || state.leader === null || !hasLiveLeader(state, from)) return null;
  return { result: "deferred", reason: "live leader", leader: state.leader.id };
}

/** Grants a request if the candidate's log is up to date, and otherwise rejects it (§5.4.1). */
export function decideByLog(state: CoreState, request: RequestVote | PreVote): VoteDecision {
  const logs = {
    candidateLastTerm: request.lastLogTerm,
    candidateLastIndex: request.lastLogIndex,
    voterLastTerm: state.log.lastTerm,
    voterLastIndex: state.log.lastIndex,
  };
  return isUpToDate(state, request)
    ? { result: "granted", reason: "log up to date", ...logs }
    : { result: "rejected", reason: "log outdated", ...logs };
}

/** Emits the event that explains this node's reply to a request for a vote or a pre-vote. */
export function emitDecision(
  state: CoreState,
  from: NodeIdentity,
  { type, term }: RequestVote | PreVote,
  decision: VoteDecision,
): void {
  const isPreVote = type === "preVote";
  state.outbox.addEvent({ type: "vote", isPreVote, candidate: from.id, term, ...decision });
}

/**
 * Decides whether this node votes for the candidate. A node votes for at most one candidate per
 * term (§5.2), and repeats its vote if that candidate asks again.
 */
function decideVote(state: CoreState, from: NodeIdentity, request: RequestVote): VoteDecision {
  const { term: currentTerm, votedFor } = state.hardState;
  if (request.term < currentTerm) return { result: "rejected", reason: "stale term", currentTerm };
  const detail = votingDisabledReason(state);
  if (detail !== null) return { result: "rejected", reason: "voting disabled", detail };
  if (votedFor !== null) {
    if (isVoteFor(votedFor, from)) return { result: "granted", reason: "repeated request" };
    return { result: "rejected", reason: "already voted", votedFor: votedFor.id };
  }
  if (state.leader !== null)
    return { result: "rejected", reason: "term has leader", leader: state.leader.id };
  return decideByLog(state, request);
}

function sendVoteReply(
  state: CoreState,
  from: NodeIdentity,
  request: RequestVote,
  decision: VoteDecision,
): void {
  const { term, votedFor } = state.hardState;
  assert(
    decision.result !== "granted" ||
      (term === request.term && votedFor !== null && isVoteFor(votedFor, from)),
    "a node has granted a vote that it has not recorded (§5.2)",
  );
  emitDecision(state, from, request, decision);
  reply(state, from, { type: "voteReply", term, round: request.round, result: decision.result });
}
