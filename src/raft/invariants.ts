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
}
