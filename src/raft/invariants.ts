/** Invariants. */

import { assert } from "../base/assert.ts";
import { hasStrandedReads } from "./read-index.ts";
import type { CoreState } from "./state.ts";

/** What must hold after every step, at the price of a few comparisons. */
export function assertInvariants(state: CoreState): void {
  const {
    log,
    durability,
    commitIndex,
    reportedCommitIndex: commitTaken,
    hardState: hard,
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
    commitTaken <= commitIndex,
    () => `the commit index decreased from ${commitTaken} to ${commitIndex}`,
  );
  assert(durability.durableIndex <= log.lastIndex, "the durable index is beyond the last index");
  assert(
    log.lastTerm <= hard.term,
    () => `the log has an entry of term ${log.lastTerm}, but the current term is ${hard.term}`,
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
  assert(role !== "leader" || !hard.isPending, "the leader has not persisted its term");
  assert(
    leadership === null || !hasStrandedReads(state, leadership),
    "a pending read is not being processed",
  );
}
