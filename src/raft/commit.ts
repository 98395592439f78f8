/** Decides which entries are committed (§5.3, §5.4.2). */

import { assert } from "../base/assert.ts";
import type { LogIndex } from "../base/types.ts";
import { maybeScheduleCommitNotice } from "./heartbeat.ts";
import { isVoter, majorityValue } from "./membership.ts";
import { advanceReads } from "./read-index.ts";
import { becomeFollower } from "./roles.ts";
import { type CoreState, isSelfVoter, type LeaderState, nextRound, send } from "./state.ts";

/**
 * Advances the leader's commit index to the highest index that a quorum has synced to disk.
 *
 * The leader counts replicas only for an entry of its own term, because an entry of an earlier term
 * can be overwritten even after a quorum has stored it (§5.4.2, Figure 8). Earlier entries are
 * committed along with the leader's entry, by the Log Matching Property.
 *
 * The leader's disk counts like that of any other voter. An entry can therefore commit before the
 * leader has synced it (thesis §10.2.1).
 */
export function advanceCommitIndex(state: CoreState, leadership: LeaderState): void {
  const index = majorityIndex(state, leadership);
  if (index <= state.commitIndex || state.log.termAt(index) !== state.hardState.term) return;
  commitTo(state, index);
  leadership.uncommitted.dropThrough(index);
  leadership.lastCommitMs = state.nowMs;
  for (const peer of leadership.peers.values()) maybeScheduleCommitNotice(state, leadership, peer);
  advanceReads(state, leadership);
  maybeStepDownAfterRemoval(state, leadership);
}

/** Raises the commit index to `index`. Does nothing if the commit index is already that high. */
export function commitTo(state: CoreState, index: LogIndex): void {
  if (index <= state.commitIndex) return;
  assert(
    index <= state.log.lastIndex,
    () => `commit index ${index} is beyond the last index ${state.log.lastIndex}`,
  );
  const configuration = state.configurations.latest;
  const wasCommitted = configuration.index <= state.commitIndex;
  state.commitIndex = index;
  if (configuration.index <= index && !wasCommitted) {
    state.outbox.addEvent({ type: "configuration", configuration, reason: "committed" });
  }
  state.configurations.compact(index);
}

/** Returns the highest index that a quorum of the latest configuration has synced to disk. */
function majorityIndex(state: CoreState, leadership: LeaderState): LogIndex {
  return majorityValue(state.configurations.latest, (voter) => {
    if (voter.id === state.self.id) {
      return voter.incarnation === state.self.incarnation ? state.durability.durableIndex : 0;
    }
    const peer = leadership.peers.get(voter.id);
    const isCounted = peer?.incarnation === voter.incarnation && peer.state !== "lost data";
    return isCounted ? peer.matchIndex : 0;
  });
}

/**
 * Makes the leader step down once a configuration in which it is not a voter is committed (§6;
 * thesis §4.2.2). If a voter has the complete log, the leader first asks that voter to campaign.
 */
function maybeStepDownAfterRemoval(state: CoreState, leadership: LeaderState): void {
  const configuration = state.configurations.latest;
  if (configuration.index > state.commitIndex || isSelfVoter(state)) return;
  for (const peer of [...leadership.peers.values()].sort((a, b) => b.matchIndex - a.matchIndex)) {
    if (!isVoter(configuration, peer.id, peer.incarnation)) continue;
    if (peer.matchIndex !== state.log.lastIndex) continue;
    send(state, peer.id, {
      type: "timeoutNow",
      term: state.hardState.term,
      round: nextRound(state),
    });
    break;
  }
  becomeFollower(
    state,
    state.hardState.term,
    null,
    `this node is not a voter in the configuration committed at index ${configuration.index}`,
  );
}
