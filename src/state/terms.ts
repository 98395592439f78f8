/** Looks up the term of an entry. */

import { partitionPoint } from "../base/lists.ts";
import type { LogIndex, Term } from "../base/types.ts";
import type { TermRun } from "../raft/types.ts";

/** The term of `index` by the runs, or `before` when it lies in front of the first. */
export function termInRuns(runs: readonly TermRun[], index: LogIndex, before: Term): Term {
  return runs[partitionPoint(runs, (run) => run.firstIndex <= index) - 1]?.term ?? before;
}
