/**
 * Implements the transitions between roles (Figure 4, plus the pre-candidate of thesis §9.6).
 *
 *               election                quorum of             quorum of
 *               timeout                 pre-votes             votes
 *     follower ---------> pre-candidate ---------> candidate ---------> leader
 *        ^                  |       ^    election    |   |                |
 *        |                  |       +--- timeout ----+   |                |
 *        +------------------+----------------------------+----------------+
 *
 * Any node becomes a follower if it discovers a current leader or a higher term. However, it does
 * not adopt the term of a pre-vote request, or of a vote request that it defers because it has a
 * live leader (thesis §4.2.3) or is abstaining. A leader also steps down if it loses its quorum, if
 * its disk stalls, or if it is no longer a voter. In a leadership transfer, a follower skips the
 * pre-vote and becomes a candidate directly.
 */

import { assert } from "../base/assert.ts";
import type { NodeId, NodeIdentity, Term } from "../base/types.ts";
import { maybeSuspectFollowers, maybeSuspectLeader } from "./delays.ts";
import { resetElectionTimer } from "./election-timer.ts";
import { broadcastHeartbeats } from "./heartbeat.ts";
import { majorityOf, votersOf } from "./membership.ts";
import type { RaftMessage } from "./messages.ts";
import { createProgress } from "./progress.ts";
import { RangeQueue } from "./range-queue.ts";
import { failReads } from "./read-index.ts";
import { formatNodeIds, formatElectionTimeout } from "./reasons.ts";
import { type CoreState, createFollowerState, nextRound, send } from "./state.ts";
import type { Role, Vote } from "./types.ts";

/** The shortest interval at which a candidate repeats unanswered vote requests. */
const MIN_VOTE_RESEND_MS = 10;
/** The longest interval at which a candidate repeats unanswered vote requests. */
const MAX_VOTE_RESEND_MS = 250;

/**
 * Makes this node a follower in `term`. A higher term clears the node's vote (§5.1).
 *
 * @param leader - The leader of `term`, or null if it is unknown.
 * @param reason - The explanation for the log.
 */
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

/**
 * Starts a pre-vote, which tests whether this node could win an election without changing any
 * node's term (thesis §9.6).
 */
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

/**
 * Starts an election in a new term (§5.2). The candidate's vote for itself counts only once it is
 * synced to disk (see `countOwnVote`).
 */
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
  resetElectionTimer(state);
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

/** Counts a candidate's vote for itself, provided that the vote is synced to disk (Figure 2). */
export function countOwnVote(state: CoreState): void {
  if (state.candidacy === null || state.candidacy.isPreVote || state.hardState.isPending) return;
  const granted = state.candidacy.granted;
  if (!granted.has(state.self.id)) granted.set(state.self.id, state.self.incarnation);
  countVotes(state);
}

/**
 * Advances a pre-candidate to candidate, or a candidate to leader, if a quorum of the latest
 * configuration has granted its request. Each voter counts once, however many replies it sent.
 */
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

/** Sends PreVote or RequestVote to every voter that has not replied, and schedules a resend. */
export function requestVotes(state: CoreState): void {
  const candidacy = state.candidacy;
  assert(candidacy !== null, "a node requested votes outside an election");
  const { term } = state.hardState;
  const { round, isPreVote, isLeadershipTransfer } = candidacy;
  const { lastIndex: lastLogIndex, lastTerm: lastLogTerm } = state.log;
  const request: RaftMessage = isPreVote
    ? { type: "preVote", term: term + 1, round, lastLogIndex, lastLogTerm }
    : { type: "vote", term, round, lastLogIndex, lastLogTerm, isLeadershipTransfer };
  for (const voter of votersOf(state.configurations.latest)) {
    if (!candidacy.responded.has(voter.id)) send(state, voter.id, request);
  }
  candidacy.resendAtMs = state.nowMs + voteResendMs(state);
}

/**
 * Returns the interval at which a candidate repeats unanswered vote requests.
 *
 * The interval follows the heartbeat interval. There is no backoff, because a candidate that can
 * reach only a bare quorum needs every reply before its election times out.
 */
export function voteResendMs(state: CoreState): number {
  const { heartbeatMs } = state.timings;
  return Math.min(MAX_VOTE_RESEND_MS, Math.max(MIN_VOTE_RESEND_MS, heartbeatMs));
}

/**
 * Makes the candidate the leader and appends a no-op entry (§8). Committing the no-op also commits
 * all entries from earlier terms (§5.4.2).
 */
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
    uncommitted: new RangeQueue(),
    proposedBytes: 0,
    lastCommitMs: -Infinity,
    commitSample: null,
    transfer: null,
    transferFailedMs: new Map(),
    queuedReads: [],
    readRound: null,
  };
  const reason = `received votes from ${formatNodeIds(votes)}`;
  changeRole(state, "leader", reason, votes);
  setLeader(state, state.self, reason, true);
  state.log.append(noopIndex, term);
  state.outbox.coreEntry = { index: noopIndex, term, members: null };
  broadcastHeartbeats(state, state.leadership);
}

/**
 * Records the leader of the current term, or null if it is unknown. Emits an event if the leader
 * changed, or if the same node leads a new term.
 */
export function setLeader(
  state: CoreState,
  leader: NodeIdentity | null,
  reason: string,
  isNewTerm = false,
): void {
  const previousId = state.leader?.id ?? null;
  maybeSuspectLeader(state);
  state.leader = leader;
  if ((leader?.id ?? null) === previousId && (leader === null || !isNewTerm)) return;
  state.outbox.addEvent({
    type: "leader",
    leader: leader?.id ?? null,
    term: state.hardState.term,
    reason,
  });
}

/** Advances to a higher term, and discards the held messages and follower state of the old term. */
function enterTerm(state: CoreState, term: Term, vote: Vote | null): void {
  state.hardState.enterTerm(term, vote);
  state.outbox.dropHeld();
  state.following = createFollowerState();
}

/** Discards the leader state and fails the pending reads. */
function endLeadership(state: CoreState): void {
  const leadership = state.leadership;
  assert(leadership !== null, "the leader has no leader state");
  maybeSuspectFollowers(state, leadership);
  failReads(state, leadership);
  // An internal entry that the caller has not taken yet never reached the stored log.
  if (state.outbox.coreEntry !== null) state.log.truncateFrom(state.outbox.coreEntry.index);
  state.outbox.coreEntry = null;
  state.leadership = null;
  state.leaderContactMs = state.nowMs;
}

function changeRole(state: CoreState, role: Role, reason: string, votes: readonly NodeId[]): void {
  if (state.role === role) return;
  state.role = role;
  state.outbox.addEvent({ type: "role", role, term: state.hardState.term, reason, votes });
}
