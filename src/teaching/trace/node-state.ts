/** Answers questions about the recorded state of nodes, for the replay and for the live view. */

import type { LogIndex, NodeId, Term } from "../../base/types.ts";
import { majorityOf } from "../../raft/membership.ts";
import type { NodeState } from "../../formats/trace/events.ts";

/** The term of a run of entries that the log has, but does not list. */
export const UNLISTED_TERM = -1;

/**
 * Returns the term of the entry at `index`. Returns undefined if the log does not have that entry,
 * or if the entry is too old to be listed.
 */
export function termAt(
  log: Pick<NodeState, "termRuns" | "lastIndex">,
  index: LogIndex,
): Term | undefined {
  if (index > log.lastIndex) return undefined;
  for (let position = log.termRuns.length - 1; position >= 0; position--) {
    const run = log.termRuns[position]!;
    if (run.firstIndex <= index) return run.term === UNLISTED_TERM ? undefined : run.term;
  }
  return undefined;
}

/**
 * Returns the latest term that has had a leader according to `states`, or 0 if they show none. A
 * follower that knows its leader is evidence too.
 */
export function latestLeaderTerm(states: readonly (NodeState | null)[]): Term {
  let term = 0;
  for (const state of states) {
    if (state === null) continue;
    const hasLeader = state.role === "leader" || state.leader !== null;
    // Only a leader creates entries, so the term of an entry has had a leader.
    term = Math.max(term, hasLeader ? state.term : (state.termRuns.at(-1)?.term ?? 0));
  }
  return term;
}

/**
 * Checks whether a node still acts as leader although a later term has had a leader (§5.1).
 *
 * @param leaderTerm - The result of `latestLeaderTerm` for all nodes.
 */
export function isOldLeader(state: NodeState | null, leaderTerm: Term): boolean {
  return state?.role === "leader" && state.term < leaderTerm;
}

/** Returns the number of votes, or of copies of an entry, that form a majority of the voters. */
export function quorumOf(state: NodeState): number {
  return majorityOf(state.voters.length);
}

/** Returns the last index that a voter has synced, as far as the leader with `state` knows. */
export function syncedIndexOf(state: NodeState, voter: NodeId): LogIndex {
  if (voter === state.leader) return state.durableIndex;
  return state.matchIndexes.find(({ id }) => id === voter)?.matchIndex ?? 0;
}

/** Returns the last index that a majority has synced, as far as the leader with `state` knows. */
export function majorityIndexOf(state: NodeState): LogIndex {
  const indexes = state.voters.map((voter) => syncedIndexOf(state, voter));
  return indexes.sort((a, b) => b - a)[quorumOf(state) - 1] ?? 0;
}

/** Checks whether two states differ in anything that the page draws, except for the timer. */
export function hasChanged(before: NodeState | null, after: NodeState): boolean {
  return (
    before === null ||
    before.role !== after.role ||
    before.term !== after.term ||
    before.leader !== after.leader ||
    before.votedFor !== after.votedFor ||
    before.lastIndex !== after.lastIndex ||
    before.durableIndex !== after.durableIndex ||
    before.commitIndex !== after.commitIndex
  );
}
