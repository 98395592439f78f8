/** Checks the consistency of the Raft core's state at run time. */

import { assert } from "../base/assert.ts";
import { hasStrandedReads } from "./read-index.ts";
import type { CoreState } from "./state.ts";

/**
 * Asserts the invariants that must hold between calls to the core. The checks cost only a few
 * comparisons, so they also run in production.
 */
export function assertInvariants(state: CoreState): void {
  const {
    log,
    durability,
    commitIndex,
    reportedCommitIndex,
    hardState,
    role,
    leadership,
    candidacy,
  } = state;
  assert(
    log.baseIndex <= commitIndex,
    () => `the base index ${log.baseIndex} is above commit index ${commitIndex}`,
  );
  assert(
    commitIndex <= log.lastIndex,
    () => `commit index ${commitIndex} is beyond the last index ${log.lastIndex}`,
  );
  assert(
    reportedCommitIndex <= commitIndex,
    () => `the commit index decreased from ${reportedCommitIndex} to ${commitIndex}`,
  );
  assert(durability.durableIndex <= log.lastIndex, "the durable index is beyond the last index");
  assert(
    log.lastTerm <= hardState.term,
    () => `the log has an entry of term ${log.lastTerm}, but the current term is ${hardState.term}`,
  );
  assert(
    (role === "leader") === (leadership !== null),
    () => `the leader state does not match the role ${role}`,
  );
  const isCampaigning = role === "candidate" || role === "pre-candidate";
  assert(
    isCampaigning === (candidacy !== null),
    () => `the candidate state does not match the role ${role}`,
  );
  assert(role !== "leader" || !hardState.isPending, "the leader has not persisted its term");
  assert(
    leadership === null || !hasStrandedReads(state, leadership),
    "a pending read is not being processed",
  );
  assert(hardState.isPending || !state.outbox.hasHeld, "a message waits for a completed write");
  assertRoleInvariants(state);
}

/** Asserts what a node may do in its role. */
function assertRoleInvariants(state: CoreState): void {
  const { role, self, log, hardState, commitIndex, leadership, candidacy } = state;
  assert((role === "leader") === (state.leader === self), "the role does not match the leader");
  assert(
    role === "leader" || state.outbox.coreEntry === null,
    "a node that is not the leader has created an entry",
  );
  if (role === "follower") return;
  assert(state.isLogStateKnown, "a node campaigns or leads without knowing the membership");
  assert(
    state.lostRange === null && commitIndex >= state.minCommitIndexToVote,
    "a node campaigns or leads although its log may lack acknowledged entries",
  );
  assert(
    role === "pre-candidate" || hardState.votedFor?.bootId === self.bootId,
    "a candidate or leader has not voted for itself (§5.2)",
  );
  if (candidacy !== null) {
    assert(candidacy.isPreVote === (role === "pre-candidate"), "a pre-vote counts as an election");
    assert(state.leader === null, "a node campaigns while it follows a leader");
    assert(!state.isAbstaining, "a node campaigns while it abstains");
  }
  if (leadership === null) return;
  assert(
    log.lastIndex >= leadership.noopIndex && log.lastTerm === hardState.term,
    "the leader has removed its own entries (§5.3, Leader Append-Only)",
  );
  assert(
    commitIndex < log.lastIndex || leadership.uncommitted.isEmpty,
    "a committed proposal still counts as uncommitted",
  );
}
