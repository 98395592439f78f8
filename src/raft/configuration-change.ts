/** Implements the leader's side of membership changes, one voter at a time (thesis §4.1, §4.2). */

import { assert } from "../base/assert.ts";
import type { LogIndex } from "../base/types.ts";
import { changeMembers, majorityOf, memberOf, votersOf, countVoterChanges } from "./membership.ts";
import { createProgress, hasShutDown } from "./progress.ts";
import { type CoreState, hasCommittedInTerm, type LeaderState } from "./state.ts";
import type { Configuration, ConfigurationResult, Member, MembershipChange } from "./types.ts";

/**
 * Appends a configuration entry that applies `change`, or returns the reason for rejecting it.
 *
 * Only one configuration entry may be uncommitted at a time. A new leader must also commit an entry
 * of its own term first. Otherwise, two leaders could each change the same configuration, and the
 * quorums of the two results might not overlap. Ongaro published this rule in 2015 as a correction
 * to thesis §4.1.
 */
export function proposeConfiguration(
  state: CoreState,
  change: MembershipChange,
  expectedIndex: LogIndex,
): ConfigurationResult {
  const { leadership } = state;
  if (leadership === null)
    return { ok: false, kind: "not leader", reason: "the node is not the leader" };
  const problem = readinessProblem(state, leadership, expectedIndex);
  if (problem !== null) return { ok: false, kind: "retryable", reason: problem };
  const changed = changeMembers(state.configurations.latest, change);
  if ("problem" in changed) return { ok: false, kind: "invalid", reason: changed.problem };
  const unsafeReason = quorumProblem(state, leadership, changed.members);
  if (unsafeReason !== null) return { ok: false, kind: "retryable", reason: unsafeReason };
  const configuration = appendConfiguration(state, leadership, changed.members);
  return { ok: true, configuration, term: state.hardState.term };
}

/**
 * Promotes a joining member to voter if it has caught up with the leader (thesis §4.2.1).
 *
 * `Core.takeReady` calls this function, so the caller receives the new entry immediately.
 */
export function maybePromote(state: CoreState, leadership: LeaderState): void {
  const { index, members } = state.configurations.latest;
  const caughtUp = members.find(
    (member) => member.role === "joining" && hasCaughtUp(state, leadership, member),
  );
  if (caughtUp === undefined || readinessProblem(state, leadership, index) !== null) return;
  const promoted = members.map((member): Member => {
    return member === caughtUp ? { ...member, role: "voter" } : member;
  });
  if (quorumProblem(state, leadership, promoted) !== null) return;
  const configuration = appendConfiguration(state, leadership, promoted);
  state.outbox.coreEntry = { ...configuration, term: state.hardState.term };
}

/**
 * Checks whether a joining member has caught up, and starts its next catch-up round if it has
 * finished the current round (thesis §4.2.1).
 *
 * In each round, the member copies the entries that the log had when the round started. If a round
 * takes less than an election timeout, the member is close enough not to delay commits.
 */
function hasCaughtUp(state: CoreState, leadership: LeaderState, member: Member): boolean {
  const peer = leadership.peers.get(member.id);
  if (peer === undefined || peer.matchIndex < peer.catchUpRound.targetIndex) return false;
  const roundDurationMs = state.nowMs - peer.catchUpRound.startedMs;
  peer.catchUpRound = { targetIndex: state.log.lastIndex, startedMs: state.nowMs };
  return roundDurationMs < state.timings.electionMinMs && isReachable(state, leadership, member);
}

/** Appends a configuration entry, which takes effect immediately (thesis §4.1). */
function appendConfiguration(
  state: CoreState,
  leadership: LeaderState,
  members: readonly Member[],
): Configuration {
  const difference = countVoterChanges(state.configurations.latest.members, members);
  assert(difference <= 1, `one configuration entry would change ${difference} voters`);
  assert(
    members.some(({ role }) => role === "voter"),
    "a configuration entry would leave no voter",
  );
  assert(
    state.configurations.latest.index <= state.commitIndex && hasCommittedInTerm(state, leadership),
    "a membership change has started before the previous one and the leader's no-op are committed",
  );
  const configuration = { index: state.log.lastIndex + 1, members };
  state.log.append(configuration.index, state.hardState.term);
  state.configurations.append(configuration);
  state.outbox.addEvent({ type: "configuration", configuration, reason: "appended" });
  syncPeers(state, leadership, configuration);
  return configuration;
}

/** Returns the reason why the leader cannot start a membership change now, or null if it can. */
function readinessProblem(
  state: CoreState,
  leadership: LeaderState,
  expectedIndex: LogIndex,
): string | null {
  const { index } = state.configurations.latest;
  if (leadership.transfer !== null)
    return `a leadership transfer to node ${leadership.transfer.transferee} is in progress`;
  if (!hasCommittedInTerm(state, leadership))
    return "the new leader has not committed an entry in its term yet";
  if (index > state.commitIndex)
    return `the previous membership change (index ${index}) is not committed yet`;
  if (index !== expectedIndex)
    return `another membership change (index ${index}) was made while this request was in flight`;
  return null;
}

/**
 * Returns an explanation if too few voters of the new configuration are reachable, or else null.
 *
 * A configuration takes effect when it is appended. Without a reachable quorum of the new voters,
 * the entry could never be committed. It could not be overwritten either, because the leader's log
 * is the longest. For example, if one of three voters is down, removing one of the other two would
 * stop the cluster.
 *
 * A change that enlarges the quorum requires all voters to be reachable, because the cluster would
 * otherwise tolerate fewer further failures than before.
 */
function quorumProblem(
  state: CoreState,
  leadership: LeaderState,
  members: readonly Member[],
): string | null {
  const voters = members.filter(({ role }) => role === "voter");
  const reachable = voters.filter((voter) => isReachable(state, leadership, voter));
  const majority = majorityOf(voters.length);
  const isQuorumLarger = majority > majorityOf(votersOf(state.configurations.latest).length);
  const needed = isQuorumLarger ? voters.length : majority;
  if (reachable.length >= needed) return null;
  return `the membership change is unsafe: only ${reachable.length} of the resulting ${voters.length} voters would be reachable, and ${needed} must be`;
}

/** Checks whether a member is the leader itself, or is a healthy follower that replied recently. */
function isReachable(
  { self, nowMs, timings }: CoreState,
  leadership: LeaderState,
  { id, incarnation }: Member,
): boolean {
  if (id === self.id) return incarnation === self.incarnation;
  const peer = leadership.peers.get(id);
  // A new leader initializes `lastContactMs` to the time of its election, so a recent contact time
  // proves nothing until the peer has replied.
  if (peer === undefined || peer.ackedRound === 0 || hasShutDown(peer)) return false;
  if (peer.state === "diverged" || peer.state === "lost data") return false;
  return nowMs - peer.lastContactMs < timings.electionMaxMs;
}

/**
 * Adds and removes the leader's progress records to match `configuration`. A member with a new data
 * directory (incarnation) gets a new progress record.
 */
function syncPeers(state: CoreState, leadership: LeaderState, configuration: Configuration): void {
  for (const peer of leadership.peers.values()) {
    const member = memberOf(configuration, peer.id);
    if (member?.incarnation !== peer.incarnation) leadership.peers.delete(peer.id);
  }
  for (const member of configuration.members) {
    if (member.id === state.self.id || leadership.peers.has(member.id)) continue;
    leadership.peers.set(member.id, createProgress(member, configuration.index, state.nowMs));
  }
}
