/**
 * Implements pre-vote (thesis §9.6). Before a node increases its term, it asks the voters whether
 * they would elect it. A node that cannot win therefore never disrupts the cluster.
 *
 * The pre-vote is also a good time to resolve competing elections, because no votes have been cast
 * yet. See `maybeYield` and `maybeCampaignEarly`.
 */

import type { NodeIdentity } from "../base/types.ts";
import {
  decideByLog,
  decideDeferral,
  emitDecision,
  hasLiveLeader,
  isSenderVoter,
  recordVote,
} from "./election.ts";
import { canCampaign, votingDisabledReason } from "./eligibility.ts";
import type { PreVoteReply, PreVote } from "./messages.ts";
import type { VoteDecision } from "./ready.ts";
import { formatHigherTerm } from "./reasons.ts";
import { becomeFollower, becomePreCandidate, countVotes, voteResendMs } from "./roles.ts";
import { type CoreState, reply } from "./state.ts";

/**
 * Tells a pre-candidate whether this node would vote for it. Granting a pre-vote does not change
 * this node's term, vote or election timer.
 */
export function handlePreVote(state: CoreState, from: NodeIdentity, request: PreVote): void {
  const decision = decidePreVote(state, from, request);
  const { result } = decision;
  emitDecision(state, from, request, decision);
  reply(state, from, {
    type: "preVoteReply",
    // A rejection carries this node's term, so that a pre-candidate with an outdated term can adopt
    // it and try again.
    term: result === "rejected" ? state.hardState.term : request.term,
    round: request.round,
    result,
    requestTerm: request.term,
  });
  if (!isSenderVoter(state, from)) return;
  if (result === "granted") maybeYield(state, from);
  else if (result === "rejected") maybeCampaignEarly(state, from, request);
}

/** Decides whether this node would vote for the pre-candidate in the requested term. */
function decidePreVote(state: CoreState, from: NodeIdentity, request: PreVote): VoteDecision {
  const currentTerm = state.hardState.term;
  const deferral = decideDeferral(state, from, request.term > currentTerm);
  if (deferral !== null) return deferral;
  if (request.term <= currentTerm) return { result: "rejected", reason: "stale term", currentTerm };
  const detail = votingDisabledReason(state);
  if (detail !== null) return { result: "rejected", reason: "voting disabled", detail };
  return decideByLog(state, request);
}

/** Handles a voter's reply to PreVote. Only a rejection can make this node adopt a higher term. */
export function handlePreVoteReply(
  state: CoreState,
  from: NodeIdentity,
  reply: PreVoteReply,
): void {
  if (reply.result === "rejected" && reply.term > state.hardState.term) {
    const { candidacy } = state;
    // Adopt the higher term only while campaigning. A late rejection must not depose this node if
    // it has become the leader since.
    if (candidacy === null || !isSenderVoter(state, from)) return;
    return becomeFollower(state, reply.term, null, formatHigherTerm(from.id, reply.term));
  }
  if (reply.requestTerm === state.hardState.term + 1) recordVote(state, from, reply, true);
}

/**
 * Breaks a tie between two pre-candidates by pausing the node with the higher ID.
 *
 * Otherwise the two would grant each other's pre-votes, campaign in the same term and split the
 * vote, which costs another election timeout (§5.2). A node yields only briefly and only once per
 * pre-vote, because the other node may be unable to receive replies.
 */
function maybeYield(state: CoreState, from: NodeIdentity): void {
  const { candidacy } = state;
  if (candidacy === null || !candidacy.isPreVote || candidacy.hasYielded) return;
  if (from.id > state.self.id) return;
  candidacy.hasYielded = true;
  const durationMs = voteResendMs(state);
  candidacy.yieldUntilMs = state.nowMs + durationMs;
  state.outbox.addEvent({ type: "yield", to: from.id, durationMs });
}

/** Resumes a pre-vote that was paused for a node with a lower ID, if the pause has expired. */
export function maybeEndYield(state: CoreState): void {
  const { candidacy } = state;
  if (candidacy === null || candidacy.yieldUntilMs === null) return;
  if (state.nowMs < candidacy.yieldUntilMs) return;
  candidacy.yieldUntilMs = null;
  countVotes(state);
}

/**
 * Starts a pre-vote early after this node has rejected a pre-candidate with an outdated log.
 *
 * If this node has also lost contact with the leader, an election is needed, and this node has the
 * better chance of winning it (§5.4.1). Waiting for its own timeout would only prolong the outage.
 */
function maybeCampaignEarly(state: CoreState, from: NodeIdentity, request: PreVote): void {
  const isLeaderUnresponsive =
    state.role === "follower" && state.leader !== null && !hasLiveLeader(state, from);
  if (!isLeaderUnresponsive || request.term <= state.hardState.term || !canCampaign(state)) return;
  becomePreCandidate(state);
}
