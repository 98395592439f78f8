/**
 * Runs the simulator with many seeds from the command line, and prints the violations.
 *
 *     npx bun test/support/simulator/run.ts [options]
 *
 *     --seconds 60           Run seeds from 1 upward for this long (default: 60)
 *     --seed 4711            Run only this seed, without a time limit
 *     --from 100 --seeds 20  Run the seeds 100 to 119, without a time limit
 *     --nodes 5              Use this cluster size (default: 3, 5 or 7, by seed)
 *     --elections 40         Inject faults for this many election timeouts
 *     --intensity 6          Multiply the fault rate by this factor
 *     --quiet                Use a light workload
 *     --state-machines       Run replicas of state machines with every seed
 *     --store                Run the key-value store with every seed instead. With
 *                            --state-machines, the replicas keep their snapshots in it
 *     --bad-blocks           Destroy disk blocks in every run
 *     --no-commit-file       Deny the nodes their .commit file (for seeds without bad blocks)
 *     --first                Stop at the first seed that fails
 *     --faults               Print the faults and the liveness result of each seed
 *     --verbose              Print every node event and every major fault
 *     --json                 Print only the totals, as one JSON object
 *
 * If a seed fails, the output includes the command that repeats it, and the exit code is 1.
 * `raft simulate --seed` uses a different plan, so it does not repeat these runs.
 */

import { parseArgs } from "node:util";
import { formatNumber } from "../../chaos/campaign.ts";
import { runScript, parsePositiveNumber, parseInteger } from "../command-line.ts";
import type { RunObserver } from "./simulation.ts";
import { runSeed, SwarmStats } from "./swarm.ts";

/** The time budget of a run that is given neither a number of seeds nor a time. */
const DEFAULT_SECONDS = 60;

const VERBOSE_OBSERVER: RunObserver = {
  onEvent: ({ id }, event, nowMs) =>
    console.log(nowMs.toFixed(2), id, JSON.stringify(event).slice(0, 300)),
  onLog: (message, nowMs) => console.log(nowMs.toFixed(2), message),
};

await runScript(import.meta.url, async () => {
  const { values } = parseArgs({
    options: {
      seed: { type: "string" },
      from: { type: "string", default: "1" },
      seeds: { type: "string" },
      seconds: { type: "string" },
      nodes: { type: "string" },
      elections: { type: "string" },
      intensity: { type: "string" },
      verbose: { type: "boolean", default: false },
      faults: { type: "boolean", default: false },
      json: { type: "boolean", default: false },
      quiet: { type: "boolean", default: false },
      "state-machines": { type: "boolean", default: false },
      store: { type: "boolean", default: false },
      "bad-blocks": { type: "boolean", default: false },
      "no-commit-file": { type: "boolean", default: false },
      first: { type: "boolean", default: false },
    },
  });
  const { seed, verbose, json, quiet } = values;
  const countOf = (name: "seeds" | "nodes" | "elections" | "intensity"): number | undefined =>
    values[name] === undefined ? undefined : parseInteger(`--${name}`, values[name], 1);
  const first =
    seed === undefined ? parseInteger("--from", values.from) : parseInteger("--seed", seed);
  const count = seed === undefined ? (countOf("seeds") ?? Infinity) : 1;
  const defaultSeconds = count === Infinity ? DEFAULT_SECONDS : Infinity;
  const seconds =
    values.seconds === undefined
      ? defaultSeconds
      : parsePositiveNumber("--seconds", values.seconds);
  const endMs = performance.now() + seconds * 1_000;
  const [nodes, elections, intensity] = [
    countOf("nodes"),
    countOf("elections"),
    countOf("intensity"),
  ];
  const options = {
    nodes,
    elections,
    intensity,
    verbose,
    quiet,
    stateMachines: values["state-machines"],
    store: values.store,
    forbidsCommitFile: values["no-commit-file"],
    badBlocks: values["bad-blocks"],
  };
  const startedMs = performance.now();
  const stats = new SwarmStats();
  for (let next = first; next < first + count; next++) {
    // Always run the first seed, even if the time is already used up.
    if (next > first && performance.now() > endMs) break;
    const outcome = await runSeed(next, options, verbose ? VERBOSE_OBSERVER : {});
    const failure = stats.add(outcome);
    if (values.faults && !json) {
      const faultCounts = [outcome.majorFaults, outcome.minorFaults].map((counts) =>
        Object.fromEntries(counts),
      );
      console.log(next, ...faultCounts, outcome.liveness, outcome.fingerprint);
    }
    if (failure !== null && !json) console.log(failure);
    if (failure !== null && values.first) break;
  }
  const summary = { ...stats.summary(), seconds: (performance.now() - startedMs) / 1_000 };
  console.log(json ? JSON.stringify(summary) : summary);
  if (!json) console.log(formatVerdict(stats, first));
  return stats.failures.length === 0 ? 0 : 1;
});
// Exit explicitly, because a run may leave timers behind.
process.exit();

function formatVerdict(
  { seeds, minorFaults, operations, failures }: SwarmStats,
  first: number,
): string {
  const seedRange =
    seeds === 1 ? `seed ${first}` : `${seeds} seeds, ${first} to ${first + seeds - 1}`;
  const totals = `${formatNumber(minorFaults)} faults, ${formatNumber(operations)} operations`;
  if (failures.length === 0) return `ok: no violations (${seedRange}: ${totals})`;
  return `BROKEN in ${failures.length} of ${seedRange} (${totals}): ${failures.map(({ seed }) => seed).join(", ")}`;
}
