/**
 * Looks up the term of an entry. Terms change rarely, so the state stores only the index at which
 * each term starts.
 */

import { partitionPoint } from "../../base/lists.ts";
import type { LogIndex, Term } from "../../base/types.ts";
import type { TermRun } from "../../raft/types.ts";

/**
 * Returns the term of the entry at `index`, or `termBefore` if that entry precedes the first of
 * `runs`.
 */
export function termAtIndex(runs: readonly TermRun[], index: LogIndex, termBefore: Term): Term {
  return runs[partitionPoint(runs, (run) => run.firstIndex <= index) - 1]?.term ?? termBefore;
}
