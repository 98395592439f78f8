/** Defines the invariant that a node notices if the end of its log is gone. */

import type { Invariant } from "./invariant.ts";

/**
 * Checks that a node does not vote while it lacks an entry that was committed and on its disk. It
 * could otherwise elect a leader that lacks the entry too (§5.4.1). `ProtectedEntries` leaves out
 * the last writes before a crash.
 */
export const lossIsNoticed: Invariant = {
  name: "Loss is noticed",
  createCheck({ protectedEntries }) {
    return {
      onStateChange(machine, { core, log }) {
        const last = protectedEntries.lastOf(machine);
        if (last === null) return null;
        const { lastIndex: index, term } = last.header;
        if (index <= log.baseIndex || core.termAt(index) === term) return null;
        if (core.status().votingDisabledReason !== null) return null;
        return `node ${machine.id} has lost the committed entry ${index} of term ${term}, but may vote; its log ends at ${log.lastIndex}`;
      },
    };
  },
};
