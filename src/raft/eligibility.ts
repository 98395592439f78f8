/** Eligibility. */

import type { MonotonicMs } from "../base/types.ts";
import { formatRange } from "./reasons.ts";
import type { CoreState } from "./state.ts";

/** A disk that owes a write for so many of the longest election timeouts is stalled. */
const DISK_STALL_ELECTION_TIMEOUTS = 4;

/** A node that an uncommitted entry removes still campaigns, counting the others only: it may be
 *  the only one whose log is complete enough to commit that entry (thesis §4.2.2). Once it is known
 *  committed the others have it, and do without this node until a later one names it. */
export function canCampaign(state: CoreState): boolean {
  const { id, incarnation } = state.self;
  if (state.removedAtIndex > 0 && state.configurations.latest.index <= state.removedAtIndex)
    return false;
  if (!state.configurations.mayHaveVoter(id, incarnation)) return false;
  if (state.isAbstaining) return false;
  return votingDisabledReason(state) === null && stalledDiskMs(state) === null;
}

/** Why this node neither votes nor campaigns, as a sentence, or null. */
export function votingDisabledReason(state: CoreState): string | null {
  if (state.lostRange !== null)
    return `its disk lost ${formatRange(state.lostRange)}, which it had acknowledged`;
  if (state.divergedAt !== null)
    return `its log differs from the leader's log at committed index ${state.divergedAt}`;
  if (!state.isMembershipKnown) {
    return "it cannot be sure who the members are, because its log has corrupt entries that may include a membership change";
  }
  if (state.commitIndex < state.minCommitIndexToVote) {
    return `corruption was found in its log, so it must first learn that index ${state.minCommitIndexToVote} is committed`;
  }
  return null;
}

/** How long this node's disk has been stalled, or null: a leader or candidate that cannot write is
 *  of no use in the long run, however well it sends heartbeats. In the short run it is: the
 *  others commit, so an election would only add to what a saturated disk costs. */
export function stalledDiskMs(state: CoreState): number | null {
  const oldestMs = oldestWriteStartedMs(state);
  if (oldestMs === null || state.nowMs < diskStallDeadlineMs(state)) return null;
  return state.nowMs - oldestMs;
}

/** When this node's disk counts as stalled if the oldest write does not end; Infinity without
 *  one. */
export function diskStallDeadlineMs(state: CoreState): MonotonicMs {
  const oldestMs = oldestWriteStartedMs(state);
  return oldestMs === null
    ? Infinity
    : oldestMs + DISK_STALL_ELECTION_TIMEOUTS * state.timings.electionMaxMs;
}

/** When the oldest write under way began, of log or hard state. */
function oldestWriteStartedMs(state: CoreState): MonotonicMs | null {
  const logMs = state.durability.oldestStartedMs;
  if (logMs === null || state.hardStateWriteStartedMs === null)
    return logMs ?? state.hardStateWriteStartedMs;
  return Math.min(logMs, state.hardStateWriteStartedMs);
}
