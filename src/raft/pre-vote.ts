/** Pre-vote. */

import type { NodeIdentity } from "../base/types.ts";
import { recordVote, isSenderVoter, hasLiveLeader, isUpToDate } from "./election.ts";
import { canCampaign, votingDisabledReason } from "./eligibility.ts";
import type { PreVoteReply, PreVote } from "./messages.ts";
import { formatHigherTerm } from "./reasons.ts";
import { becomeFollower, becomePreCandidate, countVotes, voteResendMs } from "./roles.ts";
import { type CoreState, reply } from "./state.ts";

/** A grant changes nothing here: no term, no vote, no timer. */
export function handlePreVote(state: CoreState, from: NodeIdentity, request: PreVote): void {
  const result = decidePreVote(state, from, request);
  reply(state, from, {
    type: "preVoteReply",
    // The refuser's own term lets an asker that fell behind in terms catch up and ask again.
    term: result === "rejected" ? state.hardState.term : request.term,
    round: request.round,
    result,
    requestTerm: request.term,
  });
  if (!isSenderVoter(state, from)) return;
  if (result === "granted") maybeYield(state, from);
  else if (result === "rejected") maybeCampaignEarly(state, from, request);
}

function decidePreVote(
  state: CoreState,
  from: NodeIdentity,
  request: PreVote,
): PreVoteReply["result"] {
  if (state.isAbstaining) return "deferred";
  if (request.term > state.hardState.term && hasLiveLeader(state, from)) return "deferred";
  if (request.term <= state.hardState.term || votingDisabledReason(state) !== null)
    return "rejected";
  return isUpToDate(state, request) ? "granted" : "rejected";
}

/** A refusal may carry a newer term, which is adopted; nothing is adopted from other answers. */
export function handlePreVoteReply(
  state: CoreState,
  from: NodeIdentity,
  reply: PreVoteReply,
): void {
  if (reply.result === "rejected" && reply.term > state.hardState.term) {
    const { candidacy } = state;
    // Only an asker learns from it: a late refusal must not end a leadership that was won
    // meanwhile.
    if (candidacy === null || !isSenderVoter(state, from)) return;
    return becomeFollower(state, reply.term, null, formatHigherTerm(from.id, reply.term));
  }
  if (reply.requestTerm === state.hardState.term + 1) recordVote(state, from, reply, true);
}

/** Two nodes whose timeouts pass at the same moment would grant each other, campaign in the same
 *  term and split its votes, which costs another timeout (§5.2). The one with the higher id lets
 *  the other go first: once in a candidacy and not for long, for the other may not hear its
 *  answers. */
function maybeYield(state: CoreState, from: NodeIdentity): void {
  const { candidacy } = state;
  if (candidacy === null || !candidacy.isPreVote || candidacy.hasYielded) return;
  if (from.id > state.self.id) return;
  candidacy.hasYielded = true;
  candidacy.yieldUntilMs = state.nowMs + voteResendMs(state);
}

/** The other one has not campaigned: this candidacy goes on. */
export function maybeEndYield(state: CoreState): void {
  const { candidacy } = state;
  if (candidacy === null || candidacy.yieldUntilMs === null) return;
  if (state.nowMs < candidacy.yieldUntilMs) return;
  candidacy.yieldUntilMs = null;
  countVotes(state);
}

/** Whoever refuses because its own log is more complete, and hears nothing of the leader either,
 *  is the one that can win: it does not wait for its own timeout (§5.4.1 makes the asker wait for
 *  it). */
function maybeCampaignEarly(state: CoreState, from: NodeIdentity, request: PreVote): void {
  const isLeaderUnresponsive =
    state.role === "follower" && state.leader !== null && !hasLiveLeader(state, from);
  if (!isLeaderUnresponsive || request.term <= state.hardState.term || !canCampaign(state)) return;
  becomePreCandidate(state);
}
