/** Looks up the term of an entry. */

import { partitionPoint } from "../base/lists.ts";
import type { LogIndex, Term } from "../base/types.ts";
import type { TermRun } from "../raft/types.ts";

/** The term of `index` by the runs, or `termBefore` when it lies in front of the first. */
export function termAtIndex(runs: readonly TermRun[], index: LogIndex, termBefore: Term): Term {
  return runs[partitionPoint(runs, (run) => run.firstIndex <= index) - 1]?.term ?? termBefore;
}
