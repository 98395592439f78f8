/** Timer. */

import type { CoreState } from "./state.ts";

const MAX_BACKOFF_DOUBLINGS = 2;

/** Starts the election timer anew with a fresh random timeout (§5.2, split votes), or with a
 *  multiple of one. */
export function resetElectionTimer(state: CoreState, multiplier = 1): void {
  const { electionMinMs, electionMaxMs } = state.timings;
  const timeoutMs = electionMinMs + state.random() * (electionMaxMs - electionMinMs);
  state.electionDeadlineMs = state.nowMs + multiplier * timeoutMs;
}

/** How many timeouts whoever has just voted waits for the outcome. The candidate's vote and then
 *  the others' have to reach their disks first. Where that takes longer than a timeout, each
 *  election would be overtaken by the next one, for ever: so after each one that came to nothing
 *  the next gets twice the time. */
export function electionBackoff(state: CoreState): number {
  const failedElections = state.hardState.term - state.lastTermWithLeader - 1;
  return 2 ** Math.min(Math.max(failedElections, 0), MAX_BACKOFF_DOUBLINGS);
}
