/** Membership changes as the leader takes them (§6; thesis §4.1 to §4.3). */

import { assert } from "../base/assert.ts";
import type { LogIndex } from "../base/types.ts";
import { changeMembers, majorityOf, memberOf, votersOf, countVoterChanges } from "./membership.ts";
import { createProgress } from "./progress.ts";
import { type CoreState, hasCommittedInTerm, type LeaderState } from "./state.ts";
import type { Configuration, ConfigurationResult, Member, MembershipChange } from "./types.ts";

/** Appends a configuration entry, in force at once, or says why not. One uncommitted configuration
 *  entry at a time, inherited ones included: the own-term commit covers those. Without the own-term
 *  rule two leaders could build on configurations that do not know of each other (dissertation,
 *  single-server erratum). */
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

/** Gives a joining member its vote once it has caught up, whoever leads then. Called by
 *  `takeReady`, so that the node is told of the entry at once. */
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
  state.outbox.internalEntry = { ...configuration, term: state.hardState.term };
}

/** A newcomer copies in rounds: in each what the log held when that began. After one that took
 *  less than an election timeout nobody will have to wait for it for longer (thesis §4.2.1). */
function hasCaughtUp(state: CoreState, leadership: LeaderState, member: Member): boolean {
  const peer = leadership.peers.get(member.id);
  if (peer === undefined || peer.matchIndex < peer.catchUpRound.targetIndex) return false;
  const roundDurationMs = state.nowMs - peer.catchUpRound.startedMs;
  peer.catchUpRound = { targetIndex: state.log.lastIndex, startedMs: state.nowMs };
  return roundDurationMs < state.timings.electionMinMs && isReachable(state, leadership, member);
}

/** A configuration is in force as soon as it is appended. */
function appendConfiguration(
  state: CoreState,
  leadership: LeaderState,
  members: readonly Member[],
): Configuration {
  const difference = countVoterChanges(state.configurations.latest.members, members);
  assert(difference <= 1, `one configuration entry would change ${difference} voters`);
  const configuration = { index: state.log.lastIndex + 1, members };
  state.log.append(configuration.index, state.hardState.term);
  state.configurations.append(configuration);
  state.outbox.addEvent({ type: "configuration", configuration, reason: "appended" });
  syncPeers(state, leadership, configuration);
  return configuration;
}

/** Why the members cannot be changed just now. */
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

/** A change counts as soon as it is appended, so it needs a majority of those that it leaves. Were
 *  these silent, it could neither be committed nor, as this log is the longest, be taken back: with
 *  one of three voters dead, to remove the wrong one would end the cluster. One that raises the
 *  majority needs them all: else the cluster could lose fewer than before. */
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

function isReachable(
  { self, nowMs, timings }: CoreState,
  leadership: LeaderState,
  { id, incarnation }: Member,
): boolean {
  if (id === self.id) return incarnation === self.incarnation;
  const peer = leadership.peers.get(id);
  // A new leader takes everybody for heard; only an answer proves it.
  if (peer === undefined || peer.ackedRound === 0) return false;
  if (peer.state === "diverged" || peer.state === "lost data") return false;
  return nowMs - peer.lastContactMs < timings.electionMaxMs;
}

/** Peers come and go with the configuration in force. A new incarnation is another peer. */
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
