/** Measures what a user waits for first: the start of a node, and a short command. */
import { median } from "../../support/quantile.ts";
import { processUse } from "../process-use.ts";
import { measurement, type Scenario } from "../scenario.ts";

const SEND_COUNT = 20;

/** The scenario that starts a new cluster, and then runs `raft send` a few times. */
export const startScenario: Scenario = {
  name: "start",
  description: "CPU time of a node until its new cluster is ready, and the duration of raft send",
  isDefault: false,
  settings: { sendCount: SEND_COUNT },
  async run(context) {
    const cluster = await context.startCluster();
    const { pids } = cluster;
    const cpuSeconds = pids.reduce((sum, pid) => sum + processUse(pid).cpuSeconds, 0);
    const entries = Array.from({ length: SEND_COUNT }, (_, index) => `entry ${index}\n`);
    const durationsMs: number[] = [];
    for (const entry of entries)
      durationsMs.push((await cluster.run(["send", entry.trim()])).elapsedMs);
    if ((await cluster.mustRun(["log", "--raw"])) !== entries.join(""))
      throw new Error("the log does not have the entries that were sent");
    const measurements = [
      measurement("CPU of a start", (1_000 * cpuSeconds) / pids.length, "ms"),
      measurement("raft send", median(durationsMs), "ms"),
    ];
    return { measurements, verified: SEND_COUNT };
  },
};
