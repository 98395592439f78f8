/**
 * The `simulated` and `liveness` campaigns, which run simulated clusters with randomized settings
 * and check all invariants.
 *
 * `simulated` counts simulated hours without a violation. `liveness` repairs only a random majority
 * after the faults. That majority must elect a leader, accept entries and end up with equal logs.
 */
import { runSeed, type SeedOptions, SwarmStats } from "../../support/simulator/swarm.ts";
import { type Budget, grouped, type Measure } from "../campaign.ts";

/**
 * The settings of the safety campaign. Faults last for only 40 election timeouts per seed, because
 * many short simulations cover more cases than a few long ones.
 */
const HOURS: SeedOptions = { elections: 40 };
/**
 * The settings of the liveness campaign. Faults are six times as frequent as by default, because a
 * cluster that no fault has affected does not count.
 */
const HEALING: SeedOptions = { elections: 12, intensity: 6 };

/**
 * Simulates consecutive seeds until the budget is used up.
 *
 * @param completed - Returns the amount of work completed so far, in the campaign's unit.
 * @returns The statistics of all simulations, with a sentence about the injected faults.
 */
async function runSeeds(
  { target, seconds, seed: first, progress }: Budget,
  wish: SeedOptions,
  done: (tally: SwarmStats) => number,
) {
  const endsMs = performance.now() + seconds * 1_000;
  const tally = new SwarmStats();
  for (let seed = first; done(tally) < target && performance.now() < endsMs; seed++) {
    tally.add(await runSeed(seed, wish));
    progress(() => `${tally.seeds} seeds, ${tally.failures.length} violations`);
  }
  const sums = tally.summary();
  const faults =
    `The simulator injected ${grouped(sums.majorFaults)} faults into whole nodes, disks and links, ` +
    `and ${grouped(sums.minorFaults)} into single datagrams, syncs and calls.`;
  return { ...sums, done: done(tally), told: faults };
}

/** The campaign that checks the safety invariants in simulation. */
export const simulated: Measure = {
  name: "simulated",
  title: "Safety in simulation",
  description:
    "Runs the real node and client code in a deterministic simulator, as clusters of 3, 5 and 7 nodes with process, disk, network and clock faults, and checks the safety invariants throughout. The heartbeat interval is 50, 200 or 1,000 ms, and the election timeout is 5 to 8 times as long, as in the default settings.",
  unit: "cluster-hours",
  targets: { ci: 0.75, hour: 4_000 },
  demand: "No invariant is violated.",
  minutes: 8,
  async run(budget) {
    const startedMs = performance.now();
    const sums = await runSeeds(budget, HOURS, ({ simulatedHours }) => simulatedHours);
    const { done, seeds, events, operations, violations: bad, failures, told } = sums;
    const perSecond = events / ((performance.now() - startedMs) / 1_000);
    const hours = [3, 5, 7].map(
      (nodes) => `${(sums.hours[nodes] ?? 0).toFixed(2)} h with ${nodes} nodes`,
    );
    const text =
      `${bad} violations in ${done.toFixed(2)} simulated hours (${hours.join(", ")}), with ` +
      `${seeds} seeds and ${grouped(operations)} client operations. ${told} ` +
      `It processed ${grouped(Math.round(perSecond))} events per second.`;
    return { done, bad, text, failures };
  },
};

/** The campaign that checks in simulation that a repaired majority makes progress. */
export const liveness: Measure = {
  name: "liveness",
  title: "Liveness in simulation",
  description:
    "Injects faults into a simulated cluster, and then repairs only a random majority of the nodes. The other nodes stay down or partly unreachable.",
  unit: "seeds",
  targets: { ci: 25, hour: 10_000 },
  demand:
    "The majority elects a leader within ten election timeouts, appends succeed, and its logs become identical.",
  minutes: 7,
  async run(budget) {
    const sums = await runSeeds(budget, HEALING, ({ healed }) => healed);
    const { done, seeds, livenessOk, slowestElection, failures, told } = sums;
    const text =
      `${livenessOk} of ${done} repaired clusters resumed. The slowest needed ` +
      `${slowestElection.toFixed(1)} election timeouts to elect a leader. There were ` +
      `${failures.length} violations in all ${seeds} seeds that were run. ${told}`;
    return { done, bad: Math.max(done - livenessOk, failures.length), text, failures };
  },
};
