/** The roles and the moves between them (Figure 4, with the pre-candidate of thesis §9.6). */

import { assert } from "../base/assert.ts";
import type { NodeId, NodeIdentity, Term } from "../base/types.ts";
import { resetElectionTimer, electionBackoff } from "./election-timer.ts";
import { broadcastHeartbeats } from "./heartbeat.ts";
import { majorityOf, votersOf } from "./membership.ts";
import { createProgress } from "./progress.ts";
import { RangeQueue } from "./range-queue.ts";
import { failReads } from "./read-index.ts";
import { formatNodeIds, formatElectionTimeout } from "./reasons.ts";
import { type CoreState, createFollowerState, nextRound, send } from "./state.ts";
import type { Role, Vote } from "./types.ts";

/*            deadline             majority would vote          majority voted, own vote durable
 *  follower ----------> pre-candidate ----------> candidate ------------------------> leader
 *     ^  ^                   |   ^   deadline         |                                 |
 *     |  |  leader heard     |   +--------------------+                                 |
 *     |  +-------------------+       leader heard     |                                 |
 *     +-------------------------- or higher term -----+--- higher term, no quorum, -----+
 *                                                          own disk stalled, removed        */

/** Whoever has not answered is asked again as often as a leader sends heartbeats, within these
 *  bounds. There is no backoff: a bare majority needs every answer before its timeout is over. */
const MIN_VOTE_RESEND_MS = 10;
const MAX_VOTE_RESEND_MS = 250;

/** Follows in `term`: a newer one is adopted without a vote, the same one keeps its vote (§5.1). */
export function becomeFollower(
  state: CoreState,
  term: Term,
  leader: NodeIdentity | null,
  reason: string,
): void {
  assert(
    term >= state.hardState.term,
    `the term decreased from ${state.hardState.term} to ${term}`,
  );
  const isNewTerm = term > state.hardState.term;
  const wasLeader = state.role === "leader";
  if (wasLeader) endLeadership(state);
  if (isNewTerm) enterTerm(state, term, null);
  state.candidacy = null;
  changeRole(state, "follower", reason, []);
  if (wasLeader) resetElectionTimer(state);
  setLeader(state, leader, reason, isNewTerm);
}

/** Asks whether an election could be won, without disturbing anybody's term (thesis §9.6). */
export function becomePreCandidate(state: CoreState): void {
  const reason =
    state.role === "candidate"
      ? `the election for term ${state.hardState.term} timed out without a majority of votes`
      : formatElectionTimeout(state);
  setLeader(state, null, reason);
  changeRole(state, "pre-candidate", reason, []);
  resetElectionTimer(state);
  state.candidacy = {
    isPreVote: true,
    round: nextRound(state),
    isLeadershipTransfer: false,
    granted: new Map([[state.self.id, state.self.incarnation]]),
    responded: new Set([state.self.id]),
    resendAtMs: Infinity,
    yieldUntilMs: null,
    hasYielded: false,
  };
  requestVotes(state);
  countVotes(state);
}

/** Campaigns in a new term (§5.2). The own vote counts when it is durable, see `countOwnVote`. */
export function becomeCandidate(
  state: CoreState,
  isLeadershipTransfer: boolean,
  reason: string,
): void {
  assert(state.role !== "leader", "a leader started an election");
  const { id, incarnation, bootId } = state.self;
  enterTerm(state, state.hardState.term + 1, { id, incarnation, bootId });
  changeRole(state, "candidate", reason, []);
  setLeader(state, null, reason);
  resetElectionTimer(state, electionBackoff(state));
  state.candidacy = {
    isPreVote: false,
    round: nextRound(state),
    isLeadershipTransfer,
    granted: new Map(),
    responded: new Set([id]),
    resendAtMs: Infinity,
    yieldUntilMs: null,
    hasYielded: false,
  };
  requestVotes(state);
}

/** The hard state is durable: a candidate's vote for itself now counts (Figure 2). */
export function countOwnVote(state: CoreState): void {
  if (state.candidacy === null || state.candidacy.isPreVote || state.hardState.isPending) return;
  const granted = state.candidacy.granted;
  if (!granted.has(state.self.id)) granted.set(state.self.id, state.self.incarnation);
  countVotes(state);
}

/** Counts who voted, not how many votes came in, among the voters of the configuration in force. */
export function countVotes(state: CoreState): void {
  const candidacy = state.candidacy;
  if (candidacy === null) return;
  const voters = votersOf(state.configurations.latest);
  const votes = [...candidacy.granted.entries()]
    .filter(([id, incarnation]) =>
      voters.some((voter) => voter.id === id && voter.incarnation === incarnation),
    )
    .map(([id]) => id);
  if (votes.length < majorityOf(voters.length) || candidacy.yieldUntilMs !== null) return;
  if (candidacy.isPreVote) {
    becomeCandidate(state, false, `received pre-votes from ${formatNodeIds(votes)}`);
  } else if (!state.hardState.isPending) {
    becomeLeader(state, votes);
  }
}

/** Asks every voter that has not answered yet; datagrams get lost. */
export function requestVotes(state: CoreState): void {
  const candidacy = state.candidacy;
  assert(candidacy !== null, "a node requested votes outside an election");
  const { lastIndex: lastLogIndex } = state.log;
  const lastLogTerm = state.log.lastTerm;
  for (const voter of votersOf(state.configurations.latest)) {
    if (candidacy.responded.has(voter.id)) continue;
    const { round, isLeadershipTransfer: ordered } = candidacy;
    send(
      state,
      voter.id,
      candidacy.isPreVote
        ? {
            type: "preVote",
            term: state.hardState.term + 1,
            round,
            lastLogIndex,
            lastLogTerm,
          }
        : {
            type: "vote",
            term: state.hardState.term,
            round,
            lastLogIndex,
            lastLogTerm,
            isLeadershipTransfer: ordered,
          },
    );
  }
  candidacy.resendAtMs = state.nowMs + voteResendMs(state);
}

/** An election's first step has been answered by then, if nothing was lost. */
export function voteResendMs(state: CoreState): number {
  const { heartbeatMs } = state.timings;
  return Math.min(MAX_VOTE_RESEND_MS, Math.max(MIN_VOTE_RESEND_MS, heartbeatMs));
}

/** Begins every leadership with a no-op of its own term, so that what it inherits can commit
 *  (§8). */
function becomeLeader(state: CoreState, votes: readonly NodeId[]): void {
  assert(
    state.role === "candidate" && !state.hardState.isPending,
    "only a candidate with a persisted vote can become leader",
  );
  const term = state.hardState.term;
  const noopIndex = state.log.lastIndex + 1;
  const peers = new Map(
    state.configurations.latest.members
      .filter((member) => member.id !== state.self.id)
      .map((member) => [member.id, createProgress(member, noopIndex, state.nowMs)]),
  );
  state.candidacy = null;
  state.leadership = {
    noopIndex,
    peers,
    heartbeatAtMs: state.nowMs,
    commitNoticeAtMs: Infinity,
    uncommitted: new RangeQueue(),
    proposedBytes: 0,
    lastCommitMs: -Infinity,
    transfer: null,
    transferFailedMs: new Map(),
    queuedReads: [],
    readRound: null,
  };
  const reason = `received votes from ${formatNodeIds(votes)}`;
  changeRole(state, "leader", reason, votes);
  setLeader(state, state.self, reason, true);
  state.log.append(noopIndex, term);
  state.outbox.internalEntry = { index: noopIndex, term, members: null };
  broadcastHeartbeats(state, state.leadership);
}

/** Names the leader of the current term, or nobody, and says so once per term. */
export function setLeader(
  state: CoreState,
  leader: NodeIdentity | null,
  reason: string,
  isNewTerm = false,
): void {
  const previousId = state.leader?.id ?? null;
  state.leader = leader;
  if (leader !== null) state.lastTermWithLeader = state.hardState.term;
  if ((leader?.id ?? null) === previousId && (leader === null || !isNewTerm)) return;
  state.outbox.addEvent({
    type: "leader",
    leader: leader?.id ?? null,
    term: state.hardState.term,
    reason,
  });
}

/** A new term, with a vote for oneself or none; what was known of the old term's leader is void. */
function enterTerm(state: CoreState, term: Term, vote: Vote | null): void {
  state.hardState.enterTerm(term, vote);
  state.outbox.dropHeld();
  state.following = createFollowerState();
}

function endLeadership(state: CoreState): void {
  const leadership = state.leadership;
  assert(leadership !== null, "the leader has no leader state");
  failReads(state, leadership);
  // A no-op that the node has not taken was never in its log.
  if (state.outbox.internalEntry !== null) state.log.truncateFrom(state.outbox.internalEntry.index);
  state.outbox.internalEntry = null;
  state.leadership = null;
  state.leaderContactMs = state.nowMs;
}

function changeRole(state: CoreState, role: Role, reason: string, votes: readonly NodeId[]): void {
  if (state.role === role) return;
  state.role = role;
  state.outbox.addEvent({ type: "role", role, term: state.hardState.term, reason, votes });
}
