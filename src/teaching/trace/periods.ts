/** Divides the steps of a replay into the periods of its timeline. */

import type { NodeId, Term } from "../../base/types.ts";
import type { NodeView, Period, Step } from "./steps.ts";

/** Returns the runs of consecutive steps that have the same term and the same leader, or none. */
export function findPeriods(steps: readonly Step[]): readonly Period[] {
  const periods: { -readonly [Key in keyof Period]: Period[Key] }[] = [];
  let leaderTerm: Term = 0;
  let elected: NodeId | null = null;
  for (const [index, { scene }] of steps.entries()) {
    let highestTerm = periods.at(-1)?.term ?? 0;
    for (const { state } of scene.nodes) {
      if (state === null) continue;
      highestTerm = Math.max(highestTerm, state.term);
      if (state.leader === null || state.term <= leaderTerm) continue;
      leaderTerm = state.term;
      elected = state.leader;
    }
    const view = scene.nodes.find(({ id }) => id === elected);
    const leader = isLeading(view, leaderTerm) ? elected : null;
    const term = leader === null ? highestTerm : leaderTerm;
    const last = periods.at(-1);
    if (last?.term === term && last.leader === leader) last.stepCount += 1;
    else periods.push({ firstStep: index, stepCount: 1, term, leader });
  }
  return periods;
}

/** Checks whether the winner of `term` still leads. Its own events may be missing. */
function isLeading(view: NodeView | undefined, term: Term): boolean {
  if (view === undefined || view.down !== null) return false;
  const { state } = view;
  return state === null || state.term < term || (state.term === term && state.role === "leader");
}
