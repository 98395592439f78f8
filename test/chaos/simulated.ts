/** Measures on simulated clusters under swarm settings, every invariant looking on: how many hours
 *  of them break nothing; and that a random quorum goes on that is healed after faults, while the
 *  rest stays dead or cut one way: it elects, takes entries, and its logs become equal. */
import { runSeed, type SeedOptions, SwarmStats } from "../support/simulator/swarm.ts";
import { type Budget, grouped, type Measure } from "./measure.ts";

/** Faults strike for so many election timeouts of each seed: many short worlds differ more than a
 *  few long ones. */
const HOURS: SeedOptions = { elections: 40 };
/** And so many times as often as usual: a cluster that nothing has hurt is not counted. */
const HEALING: SeedOptions = { elections: 12, intensity: 6 };

/** Runs seeds until `done` is what is asked, or the time is over. What they went through, in
 *  words. */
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
