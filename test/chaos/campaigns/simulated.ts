/**
 * The `simulated` and `liveness` campaigns, which run simulated clusters with randomized settings
 * and check all invariants.
 *
 * `simulated` counts client operations without a violation. `liveness` repairs only a random
 * majority after the faults. That majority must elect a leader, accept entries and end up with
 * equal logs.
 */
import { runSeed, type SeedOptions, SwarmStats } from "../../support/simulator/swarm.ts";
import { type Budget, formatNumber, type Campaign } from "../campaign.ts";

/**
 * The settings of the safety campaign. Faults last for only 40 election timeouts per seed, because
 * many short simulations cover more cases than a few long ones.
 */
const SAFETY_OPTIONS: SeedOptions = { elections: 40 };
/**
 * The settings of the liveness campaign. Faults are six times as frequent as by default, because a
 * cluster that no fault has affected does not count.
 */
const LIVENESS_OPTIONS: SeedOptions = { elections: 12, intensity: 6 };

/**
 * Simulates consecutive seeds until the budget is used up.
 *
 * @param completed - Returns the amount of work completed so far, in the campaign's unit.
 * @returns The statistics of all simulations, with a sentence about the injected faults.
 */
async function runSeeds(
  { target, seconds, seed: firstSeed, progress }: Budget,
  options: SeedOptions,
  completed: (stats: SwarmStats) => number,
) {
  const deadlineMs = performance.now() + seconds * 1_000;
  const stats = new SwarmStats();
  for (let seed = firstSeed; completed(stats) < target && performance.now() < deadlineMs; seed++) {
    stats.add(await runSeed(seed, options));
    progress(() => `${stats.seeds} seeds, ${stats.failures.length} violations`);
  }
  const totals = stats.summary();
  const faultsText =
    `The simulator injected ${formatNumber(totals.majorFaults)} faults into whole nodes, disks and links, ` +
    `and ${formatNumber(totals.minorFaults)} into single datagrams, syncs and calls.`;
  return { ...totals, completed: completed(stats), faultsText };
}

/** The campaign that checks the safety invariants in simulation. */
export const simulatedCampaign: Campaign = {
  name: "simulated",
  title: "Safety in simulation",
  description:
    "Runs the real node and client code in a deterministic simulator, as clusters of 3, 5 and 7 nodes with process, disk, network and clock faults, and checks the safety invariants throughout. The heartbeat interval is 50, 200 or 1,000 ms, and the election timeout is 5 to 8 times as long, as in the default settings.",
  unit: "client operations",
  targets: { ci: 3_500, hour: 1_000_000 },
  requirement: "No invariant is violated.",
  minutes: 3.5,
  async run(budget) {
    const startedMs = performance.now();
    const totals = await runSeeds(budget, SAFETY_OPTIONS, ({ operations }) => operations);
    const {
      completed,
      seeds,
      events,
      operations,
      violations: failed,
      failures,
      faultsText,
    } = totals;
    const perSecond = events / ((performance.now() - startedMs) / 1_000);
    const summary =
      `${failed} violations in ${seeds} runs with ${formatNumber(operations)} client operations. ${faultsText} ` +
      `It processed ${formatNumber(Math.round(perSecond))} events per second.`;
    return { completed, failed, summary, failures };
  },
};

/** The campaign that checks in simulation that a repaired majority makes progress. */
export const livenessCampaign: Campaign = {
  name: "liveness",
  title: "Liveness in simulation",
  description:
    "Injects faults into a simulated cluster, and then repairs only a random majority of the nodes. The other nodes stay down or partly unreachable.",
  unit: "seeds",
  targets: { ci: 16, hour: 10_000 },
  requirement:
    "The majority elects a leader in time, appends succeed, and its logs become identical. The limit for the election is ten times the longest election timeout of any running node. Nodes lengthen their timeouts after delays, so that limit can exceed ten configured timeouts.",
  minutes: 2.5,
  async run(budget) {
    const totals = await runSeeds(budget, LIVENESS_OPTIONS, ({ healed }) => healed);
    const { completed, seeds, livenessOk, slowestElection, failures, faultsText } = totals;
    const summary =
      `${livenessOk} of ${completed} repaired clusters resumed. The slowest needed ` +
      `${slowestElection.toFixed(1)} configured election timeouts to elect a leader. There were ` +
      `${failures.length} violations in all ${seeds} seeds that were run. ${faultsText}`;
    return {
      completed,
      failed: Math.max(completed - livenessOk, failures.length),
      summary,
      failures,
    };
  },
};
