/** Measures the CPU time that a node uses while the cluster has no clients. */
import { sleep } from "../../support/e2e/wait.ts";
import { processUse } from "../process-use.ts";
import { measurement, type Scenario } from "../scenario.ts";

/**
 * The time that nodes get to finish starting. The runtime keeps compiling hot functions for a few
 * minutes longer.
 */
const WARM_UP_MS = 10_000;
/** Linux counts CPU time in steps of 10 ms, so a short period would be too coarse. */
const DURATION_MS = 30_000;

/** The scenario that measures the CPU use of idle nodes. */
export const idleScenario: Scenario = {
  name: "idle",
  description: "CPU use per node, in percent of one core, of a cluster without clients",
  isDefault: false,
  settings: { warmUpMs: WARM_UP_MS, durationMs: DURATION_MS },
  async run(context) {
    const { pids } = await context.startCluster();
    const cpuSeconds = (): number => pids.reduce((sum, pid) => sum + processUse(pid).cpuSeconds, 0);
    await sleep(WARM_UP_MS);
    const before = cpuSeconds();
    await sleep(DURATION_MS);
    const share = (cpuSeconds() - before) / pids.length / (DURATION_MS / 1_000);
    return { measurements: [measurement("CPU", 100 * share, "%")], verified: 0 };
  },
};
