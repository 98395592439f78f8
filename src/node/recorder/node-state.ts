/** Copies the state of the Raft core into the form that events carry. */

import type { MonotonicMs } from "../../base/types.ts";
import type { Core } from "../../raft/core.ts";
import { MAX_TERM_RUNS, type NodeState } from "../../formats/trace/events.ts";

/**
 * Returns the current state of the core.
 *
 * @param previous - An earlier result. Its lists are reused if they are unchanged, because the
 *   buffer holds thousands of states that differ only in a few numbers.
 */
export function captureState(
  core: Pick<Core, "status" | "newestTermRuns">,
  nowMs: MonotonicMs,
  previous: NodeState | null,
): NodeState {
  const status = core.status();
  const { role, term, leader, lastIndex, durableIndex, commitIndex, electionTimer } = status;
  const { members } = status.configuration;
  const voters = members.filter((member) => member.role === "voter").map(({ id }) => id);
  const learners = members.filter((member) => member.role !== "voter").map(({ id }) => id);
  return {
    role,
    term,
    votedFor: status.votedFor?.id ?? null,
    leader,
    voters: reuse(previous?.voters, voters, Object.is),
    learners: reuse(previous?.learners, learners, Object.is),
    termRuns: reuse(
      previous?.termRuns,
      core.newestTermRuns(MAX_TERM_RUNS),
      (a, b) => a.firstIndex === b.firstIndex && a.term === b.term,
    ),
    lastIndex,
    durableIndex,
    commitIndex,
    votes: reuse(previous?.votes, status.votes, Object.is),
    matchIndexes: reuse(
      previous?.matchIndexes,
      status.peers.map(({ id, matchIndex }) => ({ id, matchIndex })),
      (a, b) => a.id === b.id && a.matchIndex === b.matchIndex,
    ),
    timer: electionTimer && {
      timeoutMs: electionTimer.timeoutMs,
      remainingMs: Math.max(0, electionTimer.deadlineMs - nowMs),
    },
  };
}

/** Returns `previous` if it has the same items as `next`, and otherwise `next`. */
function reuse<T>(
  previous: readonly T[] | undefined,
  next: readonly T[],
  isEqual: (a: T, b: T) => boolean,
): readonly T[] {
  const isSame =
    previous?.length === next.length && previous.every((item, i) => isEqual(item, next[i]!));
  return isSame ? previous : next;
}
