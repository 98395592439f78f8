/**
 * Makes a leader step down if it cannot reach a quorum (thesis §6.2; CheckQuorum in etcd) or cannot
 * write to its disk, so that another node can take over.
 */

import type { MonotonicMs, NodeId } from "../base/types.ts";
import { measureCommitDelay, quorumContactMs } from "./delays.ts";
import { stalledDiskMs } from "./eligibility.ts";
import { votersOf } from "./membership.ts";
import { formatMs, formatNodeIds } from "./reasons.ts";
import { becomeFollower } from "./roles.ts";
import type { CoreState, LeaderState } from "./state.ts";

/** Makes the leader step down if no quorum has replied within the longest election timeout. */
export function checkQuorum(state: CoreState, leadership: LeaderState): void {
  if (state.nowMs < quorumDeadlineMs(state, leadership)) return;
  const { electionMaxMs } = state.timings;
  const contacts = voterContactTimes(state, leadership);
  const unresponsive = contacts.filter((voter) => voter.contactMs + electionMaxMs <= state.nowMs);
  const latestMs = Math.max(...unresponsive.map((voter) => voter.contactMs));
  const elapsed = formatMs(state.nowMs - latestMs);
  const reachableCount = contacts.length - unresponsive.length;
  const reason =
    `no response from ${formatNodeIds(unresponsive.map((voter) => voter.id))} for ${elapsed}, ` +
    `so it cannot reach a quorum (${reachableCount} of ${contacts.length} voters reachable)`;
  becomeFollower(state, state.hardState.term, null, reason);
}

/**
 * Returns the time at which the leader must step down unless more replies arrive. Returns Infinity
 * if the leader is the only voter.
 */
export function quorumDeadlineMs(state: CoreState, leadership: LeaderState): MonotonicMs {
  return quorumContactMs(state, leadership) + state.timings.electionMaxMs;
}

/**
 * Makes the leader step down if its disk has stalled. Otherwise its heartbeats would keep the other
 * nodes from electing a leader that can write.
 */
export function checkLocalDisk(state: CoreState, leadership: LeaderState): void {
  if (stalledDiskMs(state) === null) return;
  // The leader's disk is stalled. If the followers have not committed without it, their disks are
  // probably slow too, and another leader would do no better. Let the slow commit lengthen the
  // election timeout, and step down only if the disk still counts as stalled.
  measureCommitDelay(state, leadership);
  const stalledMs = stalledDiskMs(state);
  if (stalledMs === null) return;
  const reason = `this node's disk has not completed a write for ${formatMs(stalledMs)}`;
  becomeFollower(state, state.hardState.term, null, reason);
}

/**
 * Returns the time of each voter's last reply, with Infinity for the leader itself.
 *
 * The time does not advance for a voter that lost data, because that voter may also have lost its
 * term and vote.
 */
function voterContactTimes(
  state: CoreState,
  leadership: LeaderState,
): readonly { readonly id: NodeId; readonly contactMs: MonotonicMs }[] {
  return votersOf(state.configurations.latest).map((voter) => {
    if (voter.id === state.self.id) return { id: voter.id, contactMs: Infinity };
    const peer = leadership.peers.get(voter.id);
    return { id: voter.id, contactMs: peer?.lastContactMs ?? 0 };
  });
}
