/**
 * Decides whether this node may vote and campaign. The paper assumes that storage never fails, but
 * here a corrupt, incomplete or stalled disk disqualifies a node.
 */

import type { MonotonicMs } from "../base/types.ts";
import { formatRange } from "./reasons.ts";
import type { CoreState } from "./state.ts";

/**
 * The number of maximum election timeouts after which an unfinished disk write counts as stalled.
 */
const DISK_STALL_ELECTION_TIMEOUTS = 4;

/**
 * Checks whether this node may start an election.
 *
 * A voter that an uncommitted entry removes may still campaign, although its own vote does not
 * count. It may be the only node whose log is complete enough to win (thesis §4.2.2). Once the node
 * learns that its removal is committed, it stops campaigning.
 */
export function canCampaign(state: CoreState): boolean {
  const { id, incarnation } = state.self;
  if (state.removedAtIndex > 0 && state.configurations.latest.index <= state.removedAtIndex)
    return false;
  if (!state.configurations.mayHaveVoter(id, incarnation)) return false;
  if (state.isAbstaining) return false;
  return votingDisabledReason(state) === null && stalledDiskMs(state) === null;
}

/**
 * Returns the reason why the state of its log bars this node from voting and campaigning, as text
 * for the user. Returns null if the log is usable.
 */
export function votingDisabledReason(state: CoreState): string | null {
  if (state.lostRange !== null)
    return `its disk lost ${formatRange(state.lostRange)}, which it had acknowledged`;
  if (state.divergedAt !== null)
    return `its log differs from the leader's log at committed index ${state.divergedAt}`;
  if (!state.isLogStateKnown) {
    return "it cannot be sure who the members are, because its log has corrupt entries that may include a membership change";
  }
  if (state.commitIndex < state.minCommitIndexToVote) {
    return `corruption was found in its log, so it must first learn that index ${state.minCommitIndexToVote} is committed`;
  }
  return null;
}

/**
 * Returns the age of the oldest unfinished write in milliseconds if the disk has stalled, or else
 * null.
 *
 * A short delay does not count as a stall. The followers can commit entries without the leader's
 * disk, and an election would only add to the cost of an overloaded disk.
 */
export function stalledDiskMs(state: CoreState): number | null {
  const oldestMs = oldestWriteStartedMs(state);
  if (oldestMs === null || state.nowMs < diskStallDeadlineMs(state)) return null;
  return state.nowMs - oldestMs;
}

/**
 * Returns the time at which the disk counts as stalled unless its oldest write completes. Returns
 * Infinity if no write is in progress.
 */
export function diskStallDeadlineMs(state: CoreState): MonotonicMs {
  const oldestMs = oldestWriteStartedMs(state);
  return oldestMs === null
    ? Infinity
    : oldestMs + DISK_STALL_ELECTION_TIMEOUTS * state.timings.electionMaxMs;
}

/** Returns the start time of the oldest unfinished log or hard state write, or null if none. */
function oldestWriteStartedMs(state: CoreState): MonotonicMs | null {
  const logMs = state.durability.oldestStartedMs;
  if (logMs === null || state.hardStateWriteStartedMs === null)
    return logMs ?? state.hardStateWriteStartedMs;
  return Math.min(logMs, state.hardStateWriteStartedMs);
}
