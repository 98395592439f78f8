/**
 * Measures the delays to which the election timeout adapts (adaptive-timeout.ts).
 *
 * | Role      | Waits for                                                  |
 * | --------- | ---------------------------------------------------------- |
 * | Follower  | The next message from the leader                           |
 * | Candidate | The sync of its vote (as a voter does), and then the votes |
 * | Leader    | The next replies from a quorum, and the commit of an entry |
 *
 * A silence counts only once the same process is heard again, which proves that it was a false
 * alarm. A crashed process is never heard again, so crashes do not slow down the next failover.
 * Delays also count if a lengthened timeout has covered them, so that the timeout stays long for as
 * long as they recur.
 */

import type { MonotonicMs, NodeIdentity } from "../base/types.ts";
import { MAX_ADAPTED_TIMEOUT_MS } from "./adaptive-timeout.ts";
import { resetElectionTimer } from "./election-timer.ts";
import { isVoter, majorityValue } from "./membership.ts";
import type { Progress } from "./progress.ts";
import type { CoreState, LeaderState } from "./state.ts";

const LEADER_SILENCE = "nothing arrived from the leader for";
const QUORUM_SILENCE = "nothing arrived from a quorum for";

/**
 * Lengthens the election timeout if the gap since the leader's previous message was long enough to
 * risk an election. Call this function for each message from the leader.
 */
export function measureLeaderSilence(state: CoreState): void {
  state.timeout.recordDelay(LEADER_SILENCE, state.leaderContactMs, state.nowMs);
}

/**
 * Records that a follower has replied to the leader. If the reply ends a long period without
 * contact with a quorum, lengthens the election timeout.
 */
export function recordFollowerContact(
  state: CoreState,
  leadership: LeaderState,
  peer: Progress,
  { bootId }: NodeIdentity,
): void {
  const { timeout, nowMs } = state;
  const wasSilent = peer.bootId === bootId && timeout.isSignificant(nowMs - peer.lastContactMs);
  const sinceMs = wasSilent ? quorumContactMs(state, leadership) : null;
  peer.lastContactMs = nowMs;
  peer.bootId = bootId;
  if (sinceMs !== null && quorumContactMs(state, leadership) > sinceMs)
    timeout.recordDelay(QUORUM_SILENCE, sinceMs, nowMs);
}

/**
 * Returns the time of the leader's last contact with a quorum: a majority of the voters, counting
 * the leader, has replied at that time or later. Infinity if the leader is the only voter.
 */
export function quorumContactMs(state: CoreState, leadership: LeaderState): MonotonicMs {
  return majorityValue(state.configurations.latest, ({ id }) =>
    id === state.self.id ? Infinity : (leadership.peers.get(id)?.lastContactMs ?? 0),
  );
}

/**
 * Remembers since when the current leader has been silent, if that is long enough to suggest a
 * crash. If it later proves to be alive, `detectFalseAlarm` lengthens the election timeout. Call
 * this function before changing `state.leader`.
 */
export function maybeSuspectLeader(state: CoreState): void {
  const { leader, leaderContactMs: sinceMs } = state;
  if (leader === null || !state.timeout.isSignificant(state.nowMs - sinceMs)) return;
  state.suspicion = { bootIds: [leader.bootId], sinceMs, cause: LEADER_SILENCE };
}

/** Remembers the silent voters if this leader is stepping down without contact with a quorum. */
export function maybeSuspectFollowers(state: CoreState, leadership: LeaderState): void {
  const sinceMs = quorumContactMs(state, leadership);
  if (!state.timeout.isSignificant(state.nowMs - sinceMs)) return;
  const bootIds = [...leadership.peers.values()]
    .filter(({ id, incarnation }) => isVoter(state.configurations.latest, id, incarnation))
    .filter((peer) => peer.lastContactMs <= sinceMs && peer.state !== "lost data")
    .flatMap(({ bootId }) => bootId ?? []);
  state.suspicion = { bootIds, sinceMs, cause: QUORUM_SILENCE };
}

/**
 * Handles a sign of life from a peer. If this node had assumed that the peer crashed, it was only
 * slow, so its silence counts as a delay that can lengthen the election timeout.
 */
export function detectFalseAlarm(state: CoreState, from: NodeIdentity): void {
  const { suspicion } = state;
  if (suspicion === null || !suspicion.bootIds.includes(from.bootId)) return;
  state.suspicion = null;
  state.timeout.recordDelay(suspicion.cause, suspicion.sinceMs, state.nowMs);
}

/**
 * Lengthens the election timeout if syncing the term and vote to disk was slow. The usual limit on
 * growth per delay does not apply, because the other voters probably need as long, and the running
 * election must wait for them.
 */
export function measureVoteSync(state: CoreState, startedMs: MonotonicMs): void {
  const { timeout, nowMs } = state;
  if (!timeout.isSignificant(nowMs - startedMs)) return;
  timeout.cover("a disk sync took", nowMs - startedMs, nowMs);
  resetElectionTimer(state);
}

/** Remembers an election or pre-vote that has ended undecided, because votes may still arrive. */
export function recordExpiredCampaign(state: CoreState, round: number): void {
  const { expiredCampaigns, nowMs } = state;
  expiredCampaigns.set(round, state.electionDeadlineMs - state.electionTimeoutMs);
  for (const [oldRound, startedMs] of expiredCampaigns)
    if (nowMs - startedMs > MAX_ADAPTED_TIMEOUT_MS) expiredCampaigns.delete(oldRound);
}

/**
 * Lengthens the election timeout if a vote or pre-vote is granted after its election has timed out,
 * and there is still no leader. The timeout was then too short to collect the votes.
 */
export function measureLateVote(state: CoreState, round: number): void {
  const startedMs = state.expiredCampaigns.get(round);
  if (startedMs !== undefined && state.leader === null)
    state.timeout.recordDelay("a vote arrived after", startedMs, state.nowMs);
}

/**
 * Measures the time that the leader needs to commit an entry, for one entry at a time. This time
 * depends on the disks of a quorum, so one slow disk does not lengthen the leader's timeout.
 */
export function sampleCommitDelay(state: CoreState, leadership: LeaderState): void {
  const { commitIndex, log, nowMs } = state;
  if (leadership.commitSample !== null && commitIndex < leadership.commitSample.index) return;
  measureCommitDelay(state, leadership);
  leadership.commitSample =
    log.lastIndex > commitIndex ? { index: log.lastIndex, startedMs: nowMs } : null;
}

/** Measures how long the sampled entry has waited for its commit so far. */
export function measureCommitDelay(state: CoreState, { commitSample }: LeaderState): void {
  if (commitSample === null) return;
  state.timeout.recordDelay(
    "an entry waited for its commit for",
    commitSample.startedMs,
    state.nowMs,
  );
}
