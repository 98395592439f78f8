/** Chooses randomized election timeouts (§5.2), and lengthens them after failed elections. */

import type { CoreState } from "./state.ts";

/** The maximum number of times that failed elections double the election timeout. */
const MAX_BACKOFF_DOUBLINGS = 2;

/**
 * Restarts the election timer with a random timeout, which makes split votes rare (§5.2).
 *
 * @param multiplier - The factor by which to lengthen the timeout (see `electionBackoff`).
 */
export function resetElectionTimer(state: CoreState, multiplier = 1): void {
  const { electionMinMs, electionMaxMs } = state.timings;
  const timeoutMs = electionMinMs + state.random() * (electionMaxMs - electionMinMs);
  state.electionTimeoutMs = multiplier * timeoutMs;
  state.electionDeadlineMs = state.nowMs + state.electionTimeoutMs;
}

/**
 * Returns the factor (1, 2 or 4) by which a node that has just voted lengthens its election
 * timeout. The factor doubles with each election that produced no leader.
 *
 * An election needs two disk syncs in sequence: the candidate's vote, and then the other votes. If
 * those take longer than the timeout, every election would be interrupted by the next one.
 */
export function electionBackoff(state: CoreState): number {
  const failedElections = state.hardState.term - state.lastTermWithLeader - 1;
  return 2 ** Math.min(Math.max(failedElections, 0), MAX_BACKOFF_DOUBLINGS);
}
