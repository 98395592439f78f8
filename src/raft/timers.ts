/**
 * Runs the timers of the Raft core. Every timer appears twice in this file: `tick` processes it,
 * and `nextDeadlineMs` tells the caller when it expires.
 */

import type { MonotonicMs } from "../base/types.ts";
import { checkLocalDisk, checkQuorum, quorumDeadlineMs } from "./check-quorum.ts";
import { recordExpiredCampaign } from "./delays.ts";
import { isSyncingVote } from "./election-timer.ts";
import { canCampaign, diskStallDeadlineMs } from "./eligibility.ts";
import { broadcastHeartbeats, commitNoticeDeadlineMs, sendCommitNotices } from "./heartbeat.ts";
import { maybeEndYield } from "./pre-vote.ts";
import { expireReads, readsDeadlineMs } from "./read-index.ts";
import { formatElectionTimeout } from "./reasons.ts";
import {
  expireThrottles,
  throttleDeadlineMs,
  retryAppends,
  retryDeadlineMs,
} from "./replication.ts";
import { becomeFollower, becomePreCandidate, requestVotes, setLeader } from "./roles.ts";
import type { CoreState, LeaderState } from "./state.ts";
import { expireTransfer, maybeSendTimeoutNow, transferDeadlineMs } from "./transfer.ts";

/** The longest time between two ticks, because the platform's timers need a finite delay. */
const MAX_IDLE_MS = 3_600_000;

/** Processes every timer that has expired by `state.nowMs`. */
export function tick(state: CoreState): void {
  if (state.leadership !== null) checkLocalDisk(state, state.leadership);
  if (state.leadership !== null) checkQuorum(state, state.leadership);
  if (state.leadership !== null) tickLeader(state, state.leadership);
  else tickElection(state);
}

/** Returns the earliest time at which `tick` has work to do. */
export function nextDeadlineMs(state: CoreState): MonotonicMs {
  const idleMs = state.nowMs + MAX_IDLE_MS;
  if (state.leadership !== null) return Math.min(idleMs, leaderDeadlineMs(state, state.leadership));
  return Math.min(idleMs, electionDeadlineMs(state));
}

/** Starts a pre-vote as if the election timer had expired. Returns false if it is not running. */
export function expireElectionTimer(state: CoreState): boolean {
  if (state.leadership !== null || isSyncingVote(state) || !canCampaign(state)) return false;
  becomePreCandidate(state);
  return true;
}

function tickLeader(state: CoreState, leadership: LeaderState): void {
  expireTransfer(state, leadership);
  maybeSendTimeoutNow(state, leadership);
  retryAppends(state, leadership);
  expireThrottles(state, leadership);
  if (state.nowMs >= leadership.heartbeatAtMs) broadcastHeartbeats(state, leadership);
  sendCommitNotices(state, leadership);
  expireReads(state, leadership);
}

function leaderDeadlineMs(state: CoreState, leadership: LeaderState): MonotonicMs {
  return Math.min(
    leadership.heartbeatAtMs,
    commitNoticeDeadlineMs(leadership),
    retryDeadlineMs(leadership),
    throttleDeadlineMs(leadership),
    transferDeadlineMs(state, leadership),
    quorumDeadlineMs(state, leadership),
    readsDeadlineMs(state, leadership),
    diskStallDeadlineMs(state),
  );
}

/** Starts a pre-vote if the election timer has expired (§5.2), or continues a running campaign. */
function tickElection(state: CoreState): void {
  const { candidacy } = state;
  if (isSyncingVote(state)) return;
  if (state.nowMs >= state.electionDeadlineMs) {
    if (candidacy !== null) recordExpiredCampaign(state, candidacy.round);
    if (canCampaign(state)) return becomePreCandidate(state);
    // A node that may not campaign, such as a learner, only records that it has lost the leader.
    const reason = formatElectionTimeout(state);
    if (candidacy !== null) becomeFollower(state, state.hardState.term, null, reason);
    else setLeader(state, null, reason);
    return;
  }
  if (candidacy !== null && state.nowMs >= candidacy.resendAtMs) requestVotes(state);
  maybeEndYield(state);
}

/** Returns the next deadline of a node that is not the leader, or Infinity if it has none. */
function electionDeadlineMs(state: CoreState): MonotonicMs {
  const { candidacy, electionDeadlineMs: deadlineMs } = state;
  if (isSyncingVote(state)) return Infinity;
  if (candidacy !== null) {
    return Math.min(deadlineMs, candidacy.resendAtMs, candidacy.yieldUntilMs ?? Infinity);
  }
  return state.leader !== null || canCampaign(state) ? deadlineMs : Infinity;
}
