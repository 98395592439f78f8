/** Measures the CPU time and memory that a cluster uses while it has no clients. */
import { sleep } from "../../support/e2e/wait.ts";
import { startStore } from "../kv/start-store.ts";
import { childPids, type ProcessUse, processUse } from "../process-use.ts";
import { type Measurement, measurement, type Scenario } from "../scenario.ts";

/** The time that nodes get to finish starting. */
const WARM_UP_MS = 10_000;
/** Linux counts CPU time in steps of 10 ms, so a short period would be too coarse. */
const DURATION_MS = 15_000;

/** The scenarios that measure idle clusters, with and without a key-value store. */
export const idleScenarios: readonly Scenario[] = [true, false].map((hasStore) => ({
  name: hasStore ? "idle" : "idle-log",
  description: `CPU use and memory of an idle node ${hasStore ? "and its" : "without a"} store service`,
  isDefault: false,
  settings: { warmUpMs: WARM_UP_MS, durationMs: DURATION_MS, hasStore },
  async run(context) {
    const { pids } = hasStore ? (await startStore(context)).cluster : await context.startCluster();
    await sleep(WARM_UP_MS);
    const servicePids = pids.flatMap(childPids);
    if (hasStore && servicePids.length !== pids.length)
      throw new Error(`expected ${pids.length} store services, but found ${servicePids.length}`);
    const results = await Promise.all([
      measureProcesses("node", pids),
      ...(hasStore ? [measureProcesses("store", servicePids)] : []),
    ]);
    return { measurements: results.flat(), verified: 0 };
  },
}));

/** Returns the average CPU use, in percent of one core, and the average memory of processes. */
async function measureProcesses(name: string, pids: readonly number[]): Promise<Measurement[]> {
  const average = (field: keyof ProcessUse): number =>
    pids.reduce((sum, pid) => sum + processUse(pid)[field], 0) / pids.length;
  const startSeconds = average("cpuSeconds");
  await sleep(DURATION_MS);
  const share = (average("cpuSeconds") - startSeconds) / (DURATION_MS / 1_000);
  return [
    measurement(`${name} CPU`, 100 * share, "%"),
    measurement(`${name} RSS`, average("rssBytes") / 1e6, "MB"),
    measurement(`${name} private`, average("privateBytes") / 1e6, "MB"),
  ];
}
