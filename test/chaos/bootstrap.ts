/** The scoreboard's line on founding: the whole space of three founders with wipes and restarts,
 *  stage by stage (test/support/node/bootstrap-search.ts).
 *
 *  It can fail. With rules of src/node/bootstrap/bootstrap-state.ts loosened by hand, one wipe suffices:
 *  - a record that a majority has signed makes members: a split;
 *  - a founder takes a record that names another incarnation of its id: it waits for ever and
 *    cannot say why;
 *  - the word of a member is not enough: an acknowledged entry is out of reach;
 *  - a founder never takes a record, or forgets who has signed: not everybody becomes a member. */

import { type SearchResult, searchBootstrapStates } from "../support/node/bootstrap-search.ts";
import { type Budget, type Figure, grouped, counted, type Measure, replay } from "./measure.ts";

/** What may happen beside every order of datagrams, late ones and lost ones included. The promised
 *  ones first; the last one is as long as the time that is given. */
const STAGES = [
  { wipes: 2, crashes: 0 },
  { wipes: 1, crashes: 1 },
  { wipes: 0, crashes: 3 },
  { wipes: 2, crashes: 1 },
] as const;

export const measure: Measure = {
  name: "bootstrap",
  title: "Model checking of the bootstrap protocol",
  description:
    "Explores the states of a three-node bootstrap systematically: every order of messages, including lost and late ones, combined with a limited number of wiped disks and restarts.",
  unit: "states",
  targets: { ci: 1_900_000, hour: 10_000_000 },
  demand: "The nodes never split into two clusters, and no acknowledged entry becomes unreachable.",
  minutes: 3,
  run: (budget) => Promise.resolve(run(budget)),
};

/** The seed chooses nothing: there is one space. */
function run(budget: Budget): Figure {
  const endMs = performance.now() + budget.seconds * 1_000;
  const stages: string[] = [];
  let done = 0;
  let failed: SearchResult | null = null;
  for (const { wipes, crashes } of STAGES) {
    if (done >= budget.target || performance.now() >= endMs || failed !== null) break;
    const before = done;
    const enough = (states: number): boolean => {
      budget.progress(() => `${grouped(before + states)} states, ${counted(wipes, "wipe")}`);
      return performance.now() >= endMs || before + states >= budget.target;
    };
    const found = searchBootstrapStates({ wipes, crashes, shouldStop: enough });
    done += found.states;
    if (found.failure !== null) failed = found;
    const extent = found.isComplete ? "all" : "the first";
    stages.push(
      `${extent} ${grouped(found.states)} states with ${counted(wipes, "wipe")} and ${counted(crashes, "restart")}`,
    );
  }
  const bad = failed === null ? 0 : 1;
  const text = `${bad} of ${grouped(done)} states violated the requirement. The search covered ${stages.join("; ")}.`;
  if (failed === null) return { done, bad, text, failures: [] };
  const steps = `after ${failed.path.length} steps: ${failed.path.at(-2)}`;
  return { done, bad, text, failures: [`${failed.failure}, ${steps}${replay("bootstrap", 0)}`] };
}
