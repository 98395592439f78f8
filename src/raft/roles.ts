/** The roles and the moves between them (Figure 4, with the pre-candidate of thesis §9.6). */

import { assert } from "../base/assert.ts";
import type { NodeId, NodeIdentity, Term } from "../base/types.ts";
import { resetElectionTimer, votePatience } from "./election-timer.ts";
import { broadcastHeartbeats } from "./heartbeat.ts";
import { majorityOf, votersOf } from "./membership.ts";
import { createProgress } from "./progress.ts";
import { RangeQueue } from "./range-queue.ts";
import { failReads } from "./read-index.ts";
import { renderNodes, renderSilence } from "./reasons.ts";
import { type CoreState, freshFollowing, nextRound, send } from "./state.ts";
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
const VOTE_RESEND_MIN_MS = 10;
const VOTE_RESEND_MAX_MS = 250;

/** Follows in `term`: a newer one is adopted without a vote, the same one keeps its vote (§5.1). */
export function becomeFollower(
  state: CoreState,
  term: Term,
  leader: NodeIdentity | null,
  reason: string,
): void {
  assert(term >= state.hard.term, `the term decreased from ${state.hard.term} to ${term}`);
  const entersTerm = term > state.hard.term;
  const wasLeader = state.role === "leader";
  if (wasLeader) endLeadership(state);
  if (entersTerm) enterTerm(state, term, null);
  state.candidacy = null;
  changeRole(state, "follower", reason, []);
  if (wasLeader) resetElectionTimer(state);
  setLeader(state, leader, reason, entersTerm);
}

/** Asks whether an election could be won, without disturbing anybody's term (thesis §9.6). */
export function becomePreCandidate(state: CoreState): void {
  const reason =
    state.role === "candidate"
      ? `the election for term ${state.hard.term} timed out without a majority of votes`
      : renderSilence(state);
  setLeader(state, null, reason);
  changeRole(state, "pre-candidate", reason, []);
  resetElectionTimer(state);
  state.candidacy = {
    preVote: true,
    round: nextRound(state),
    ordered: false,
    granted: new Map([[state.self.id, state.self.incarnation]]),
    answered: new Set([state.self.id]),
    resendAtMs: Infinity,
    asideUntilMs: null,
    steppedAside: false,
  };
  requestVotes(state);
  countVotes(state);
}

/** Campaigns in a new term (§5.2). The own vote counts when it is durable, see `countOwnVote`. */
export function becomeCandidate(state: CoreState, ordered: boolean, reason: string): void {
  assert(state.role !== "leader", "a leader started an election");
  const { id, incarnation, bootId } = state.self;
  enterTerm(state, state.hard.term + 1, { id, incarnation, bootId });
  changeRole(state, "candidate", reason, []);
  setLeader(state, null, reason);
  resetElectionTimer(state, votePatience(state));
  state.candidacy = {
    preVote: false,
    round: nextRound(state),
    ordered,
    granted: new Map(),
    answered: new Set([id]),
    resendAtMs: Infinity,
    asideUntilMs: null,
    steppedAside: false,
  };
  requestVotes(state);
}

/** The hard state is durable: a candidate's vote for itself now counts (Figure 2). */
export function countOwnVote(state: CoreState): void {
  if (state.candidacy === null || state.candidacy.preVote || state.hard.pending) return;
  const granted = state.candidacy.granted;
  if (!granted.has(state.self.id)) granted.set(state.self.id, state.self.incarnation);
  countVotes(state);
}

/** Counts who voted, not how many votes came in, among the voters of the configuration in force. */
export function countVotes(state: CoreState): void {
  const candidacy = state.candidacy;
  if (candidacy === null) return;
  const voters = votersOf(state.configurations.inForce);
  const votes = [...candidacy.granted.entries()]
    .filter(([id, incarnation]) => voters.some((v) => v.id === id && v.incarnation === incarnation))
    .map(([id]) => id);
  if (votes.length < majorityOf(voters.length) || candidacy.asideUntilMs !== null) return;
  if (candidacy.preVote) {
    becomeCandidate(state, false, `received pre-votes from ${renderNodes(votes)}`);
  } else if (!state.hard.pending) {
    becomeLeader(state, votes);
  }
}

/** Asks every voter that has not answered yet; datagrams get lost. */
export function requestVotes(state: CoreState): void {
  const candidacy = state.candidacy;
  assert(candidacy !== null, "a node requested votes outside an election");
  const { lastIndex } = state.log;
  const lastTerm = state.log.lastTerm;
  for (const voter of votersOf(state.configurations.inForce)) {
    if (candidacy.answered.has(voter.id)) continue;
    const { round, ordered } = candidacy;
    send(
      state,
      voter.id,
      candidacy.preVote
        ? { type: "preVote", term: state.hard.term + 1, round, lastIndex, lastTerm }
        : { type: "vote", term: state.hard.term, round, lastIndex, lastTerm, ordered },
    );
  }
  candidacy.resendAtMs = state.nowMs + voteResendMs(state);
}

/** An election's first step has been answered by then, if nothing was lost. */
export function voteResendMs(state: CoreState): number {
  const { heartbeatMs } = state.timings;
  return Math.min(VOTE_RESEND_MAX_MS, Math.max(VOTE_RESEND_MIN_MS, heartbeatMs));
}

/** Begins every leadership with a no-op of its own term, so that what it inherits can commit
 *  (§8). */
function becomeLeader(state: CoreState, votes: readonly NodeId[]): void {
  assert(
    state.role === "candidate" && !state.hard.pending,
    "only a candidate with a persisted vote can become leader",
  );
  const term = state.hard.term;
  const noopIndex = state.log.lastIndex + 1;
  const peers = new Map(
    state.configurations.inForce.members
      .filter((member) => member.id !== state.self.id)
      .map((member) => [member.id, createProgress(member, noopIndex, state.nowMs)]),
  );
  state.candidacy = null;
  state.leadership = {
    noopIndex,
    peers,
    heartbeatAtMs: state.nowMs,
    tellCommitAtMs: Infinity,
    uncommitted: new RangeQueue(),
    grownBytes: 0,
    committedMs: -Infinity,
    transfer: null,
    heirFailedMs: new Map(),
    readsWaiting: [],
    readsOpen: null,
  };
  const reason = `received votes from ${renderNodes(votes)}`;
  changeRole(state, "leader", reason, votes);
  setLeader(state, state.self, reason, true);
  state.log.append(noopIndex, term);
  state.outbox.own = { index: noopIndex, term, members: null };
  broadcastHeartbeats(state, state.leadership);
}

/** Names the leader of the current term, or nobody, and says so once per term. */
export function setLeader(
  state: CoreState,
  leader: NodeIdentity | null,
  reason: string,
  entersTerm = false,
): void {
  const before = state.leader?.id ?? null;
  state.leader = leader;
  if (leader !== null) state.ledTerm = state.hard.term;
  if ((leader?.id ?? null) === before && (leader === null || !entersTerm)) return;
  state.outbox.event({ type: "leader", leader: leader?.id ?? null, term: state.hard.term, reason });
}

/** A new term, with a vote for oneself or none; what was known of the old term's leader is void. */
function enterTerm(state: CoreState, term: Term, vote: Vote | null): void {
  state.hard.enterTerm(term, vote);
  state.outbox.dropHeld();
  state.following = freshFollowing();
}

function endLeadership(state: CoreState): void {
  const leadership = state.leadership;
  assert(leadership !== null, "the leader has no leader state");
  failReads(state, leadership);
  // A no-op that the node has not taken was never in its log.
  if (state.outbox.own !== null) state.log.truncateFrom(state.outbox.own.index);
  state.outbox.own = null;
  state.leadership = null;
  state.leaderContactMs = state.nowMs;
}

function changeRole(state: CoreState, role: Role, reason: string, votes: readonly NodeId[]): void {
  if (state.role === role) return;
  state.role = role;
  state.outbox.event({ type: "role", role, term: state.hard.term, reason, votes });
}
