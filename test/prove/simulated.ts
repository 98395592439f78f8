/** Measures on simulated clusters under swarm settings, every invariant looking on: how many hours
 *  of them break nothing; and that a random quorum goes on that is healed after faults, while the
 *  rest stays dead or cut one way: it elects, takes entries, and its logs become equal. */
import { runSeed, type SeedWish, Tally } from "../sim/swarm.ts";
import { type Budget, grouped, type Measure } from "./measure.ts";

/** Faults strike for so many election timeouts of each seed: many short worlds differ more than a
 *  few long ones. */
const HOURS: SeedWish = { elections: 40 };
/** And so many times as often as usual: a cluster that nothing has hurt is not counted. */
const HEALING: SeedWish = { elections: 12, strikes: 6 };

/** Runs seeds until `done` is what is asked, or the time is over. What they went through, in
 *  words. */
async function runSeeds(
  { target, seconds, seed: first, progress }: Budget,
  wish: SeedWish,
  done: (tally: Tally) => number,
) {
  const endsMs = performance.now() + seconds * 1_000;
  const tally = new Tally();
  for (let seed = first; done(tally) < target && performance.now() < endsMs; seed++) {
    tally.add(await runSeed(seed, wish));
    progress(() => `${tally.seeds} seeds, ${tally.failures.length} violations`);
  }
  const sums = tally.summary();
  const faults =
    `${grouped(sums.strikes)} faults of whole nodes, disks and links ` +
    `and ${grouped(sums.faults)} of single datagrams, syncs and calls`;
  return { ...sums, done: done(tally), told: faults };
}

export const simulated: Measure = {
  name: "simulated",
  title: "simulated clusters of 3, 5 and 7 nodes under all kinds of faults: safety violations",
  unit: "cluster-hours",
  targets: { ci: 0.75, hour: 4_000 },
  demand: "0 violations",
  minutes: 8,
  async run(budget) {
    const startedMs = performance.now();
    const sums = await runSeeds(budget, HOURS, ({ worldHours }) => worldHours);
    const { done, seeds, events, operations, violations: bad, failures, told } = sums;
    const perSecond = events / ((performance.now() - startedMs) / 1_000);
    const hours = [3, 5, 7].map((nodes) => `${(sums.hours[nodes] ?? 0).toFixed(2)} with ${nodes}`);
    const text =
      `${bad} violations in ${done.toFixed(2)} h (${hours.join(", ")} nodes) of ` +
      `${seeds} seeds, under ${told}; ${grouped(operations)} operations, ` +
      `${grouped(Math.round(perSecond))} events/s; ` +
      "heartbeats of 50, 200 or 1,000 ms, election timeouts of 5 to 8 of them, as in the defaults";
    return { done, bad, text, failures };
  },
};

export const liveness: Measure = {
  name: "liveness",
  title: "simulated clusters, of which a random majority is healed: it goes on",
  unit: "seeds",
  targets: { ci: 25, hour: 10_000 },
  demand: "all: a leader within ten election timeouts, sends succeed, logs equal",
  minutes: 7,
  async run(budget) {
    const sums = await runSeeds(budget, HEALING, ({ healed }) => healed);
    const { done, seeds, livenessOk, slowestElection, failures, told } = sums;
    const text =
      `${livenessOk} of ${done} went on, the slowest with a leader after ` +
      `${slowestElection.toFixed(1)} election timeouts; in all ${seeds} seeds ` +
      `${failures.length} violations, under ${told}`;
    return { done, bad: Math.max(done - livenessOk, failures.length), text, failures };
  },
};
