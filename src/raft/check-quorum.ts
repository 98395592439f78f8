/** CheckQuorum. */

import type { MonotonicMs, NodeId } from "../base/types.ts";
import { stalledDiskMs } from "./eligibility.ts";
import { majorityValue, votersOf } from "./membership.ts";
import { formatMs, formatNodeIds } from "./reasons.ts";
import { becomeFollower } from "./roles.ts";
import type { CoreState, LeaderState } from "./state.ts";

/** Steps down when fewer than a majority answered within an election timeout. */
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

/** When this leader steps down if nobody answers any more; Infinity with a majority of one. */
export function quorumDeadlineMs(state: CoreState, leadership: LeaderState): MonotonicMs {
  const { self, configurations, timings } = state;
  const majorityMs = majorityValue(configurations.latest, ({ id }) =>
    id === self.id ? Infinity : (leadership.peers.get(id)?.lastContactMs ?? 0),
  );
  return majorityMs + timings.electionMaxMs;
}

/** A leader whose disk is stalled can lead nobody for long: its heartbeats would keep the others
 *  waiting while it writes nothing. */
export function checkLocalDisk(state: CoreState): void {
  const stalledMs = stalledDiskMs(state);
  if (stalledMs === null) return;
  const reason = `this node's disk has not completed a write for ${formatMs(stalledMs)}`;
  becomeFollower(state, state.hardState.term, null, reason);
}

/** When each voter of the configuration in force last answered; this node itself always does. A
 *  peer that lost its data may have lost its term and vote too: it counts as silent. */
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
