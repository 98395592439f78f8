/** Chooses randomized election timeouts (§5.2). */

import type { CoreState } from "./state.ts";

/** Restarts the election timer with a random timeout, which makes split votes rare (§5.2). */
export function resetElectionTimer(state: CoreState): void {
  const { electionMinMs, electionMaxMs } = state.timings;
  state.electionTimeoutMs = electionMinMs + state.random() * (electionMaxMs - electionMinMs);
  state.electionDeadlineMs = state.nowMs + state.electionTimeoutMs;
}

/**
 * Checks whether this node is syncing its vote in an undecided election. Its election timer starts
 * only afterward, because the node can send nothing until then, and another election would only
 * need another sync.
 */
export function isSyncingVote({ hardState, leader }: CoreState): boolean {
  return hardState.isPending && hardState.votedFor !== null && leader === null;
}
