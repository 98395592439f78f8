/** Leader election: who votes for whom (§5.2, §5.4.1), when votes are withheld (thesis §4.2.3), and
 *  the pre-vote in front of it (thesis §9.6). */

import type { LogIndex, NodeIdentity, Term } from "../base/types.ts";
import { resetElectionTimer, electionBackoff } from "./election-timer.ts";
import { votingDisabledReason } from "./eligibility.ts";
import { isVoteFor } from "./hard-state.ts";
import { isVoter } from "./membership.ts";
import type { PreVoteReply, RequestVoteReply, RequestVote } from "./messages.ts";
import { formatHigherTerm } from "./reasons.ts";
import { becomeFollower, countVotes } from "./roles.ts";
import { type CoreState, reply } from "./state.ts";

/** Answers by term, vote and log alone, whatever role or configuration this node has: the candidate
 *  counts the voters of its own configuration, which this node may not know yet (thesis §4.2.2). */
export function handleRequestVote(
  state: CoreState,
  from: NodeIdentity,
  request: RequestVote,
): void {
  const isSubjectToLease = request.term >= state.hardState.term && !request.isLeadershipTransfer;
  if (state.isAbstaining || (isSubjectToLease && hasLiveLeader(state, from))) {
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

/** Counts a vote for this very candidacy; everything else is late, doubled or a stranger's. */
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

/** Marks who answered a (pre-)candidacy and counts a grant once per voter. */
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
  // Whoever withheld is asked again: its leader may be found dead before this candidacy ends.
  if (reply.result !== "deferred") candidacy.responded.add(from.id);
  if (reply.result !== "granted") return;
  candidacy.granted.set(from.id, from.incarnation);
  countVotes(state);
}

/** Whether a leader was heard within the smallest election timeout: then an election is not needed,
 *  and a node that was removed or partitioned must not cause one. A campaign by that very leader
 *  says that it leads no more. */
export function hasLiveLeader(state: CoreState, candidate: NodeIdentity): boolean {
  if (state.role === "leader") return true;
  if (state.leader === null) return false;
  const { id, incarnation } = state.leader;
  if (id === candidate.id && incarnation === candidate.incarnation) return false;
  return state.nowMs - state.leaderContactMs < state.timings.electionMinMs;
}

/** The candidate's log is at least as complete as this one: last term first, then length
 *  (§5.4.1). */
export function isUpToDate(
  state: CoreState,
  candidate: { readonly lastLogTerm: Term; readonly lastLogIndex: LogIndex },
): boolean {
  const lastTerm = state.log.lastTerm;
  if (candidate.lastLogTerm !== lastTerm) return candidate.lastLogTerm > lastTerm;
  return candidate.lastLogIndex >= state.log.lastIndex;
}

export function isSenderVoter(state: CoreState, from: NodeIdentity): boolean {
  return isVoter(state.configurations.latest, from.id, from.incarnation);
}

/** At most one candidate per term, first come first served (§5.2); the same one may ask again. */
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
