/**
 * The `bootstrap` campaign: model checking of a three-node bootstrap with wiped disks and restarts.
 * The search itself is `searchBootstrapStates`.
 *
 * To confirm that the search can fail, rules in src/node/bootstrap/bootstrap-state.ts were weakened
 * by hand. A single wipe exposed each of these mistakes:
 *
 * - If acceptance by a majority completes the bootstrap, the nodes split into two clusters.
 * - If a node accepts a record that names another incarnation of its ID, the node waits
 *   indefinitely and cannot report why.
 * - If a member's announcement does not count as proof, an acknowledged entry becomes unreachable.
 * - If a node never adopts a record, or forgets which nodes have accepted the record, some nodes
 *   never become members.
 */

import { type SearchResult, searchBootstrapStates } from "../../support/node/bootstrap-search.ts";
import {
  type Budget,
  type CampaignResult,
  formatNumber,
  formatCount,
  type Campaign,
  formatRepeatCommand,
} from "../campaign.ts";

/**
 * The numbers of wiped disks and crashes that each stage of the search combines with every order of
 * datagrams, including late and lost ones. The stages that must be searched completely come first.
 * The last stage continues until the budget is used up.
 */
const STAGES = [
  { wipes: 2, crashes: 0 },
  { wipes: 1, crashes: 1 },
  { wipes: 0, crashes: 3 },
  { wipes: 2, crashes: 1 },
] as const;

/** The campaign that checks the bootstrap protocol in every reachable state. */
export const bootstrapCampaign: Campaign = {
  name: "bootstrap",
  title: "Model checking of the bootstrap protocol",
  description:
    "Explores the states of a three-node bootstrap systematically: every order of messages, including lost and late ones, combined with a limited number of wiped disks and restarts.",
  unit: "states",
  targets: { ci: 1_900_000, hour: 10_000_000 },
  requirement:
    "The nodes never split into two clusters, and no acknowledged entry becomes unreachable.",
  minutes: 1.5,
  run: (budget) => Promise.resolve(run(budget)),
};

/** Searches the stages in order. The seed is unused, because the search is exhaustive. */
function run(budget: Budget): CampaignResult {
  const endMs = performance.now() + budget.seconds * 1_000;
  const stages: string[] = [];
  let completed = 0;
  let failedSearch: SearchResult | null = null;
  for (const { wipes, crashes } of STAGES) {
    if (completed >= budget.target || performance.now() >= endMs || failedSearch !== null) break;
    const before = completed;
    const shouldStop = (states: number): boolean => {
      budget.progress(
        () => `${formatNumber(before + states)} states, ${formatCount(wipes, "wipe")}`,
      );
      return performance.now() >= endMs || before + states >= budget.target;
    };
    const search = searchBootstrapStates({ wipes, crashes, shouldStop });
    completed += search.states;
    if (search.failure !== null) failedSearch = search;
    const extent = search.isComplete ? "all" : "the first";
    stages.push(
      `${extent} ${formatNumber(search.states)} states with ${formatCount(wipes, "wipe")} and ${formatCount(crashes, "restart")}`,
    );
  }
  const failed = failedSearch === null ? 0 : 1;
  const summary = `${failed} of ${formatNumber(completed)} states violated the requirement. The search covered ${stages.join("; ")}.`;
  if (failedSearch === null) return { completed, failed, summary, failures: [] };
  const steps = `after ${failedSearch.path.length} steps: ${failedSearch.path.at(-2)}`;
  return {
    completed,
    failed,
    summary,
    failures: [`${failedSearch.failure}, ${steps}${formatRepeatCommand("bootstrap", 0)}`],
  };
}
