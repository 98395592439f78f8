/**
 * Checks that memory, file descriptors and disk use stay constant while the log is continuously
 * appended to and trimmed. Each load lasts ten times `--seconds`, so the default total is one hour.
 */
import { readdirSync, rmSync } from "node:fs";
import { sleep } from "../../support/e2e/wait.ts";
import type { BenchCluster } from "../cluster.ts";
import { processUse } from "../process-use.ts";
import { runRaftBench } from "../raft-bench.ts";
import { measurement, type Measurement, type RunResult, type Scenario } from "../scenario.ts";

/**
 * The number of consecutive loads. Each load verifies its entries while the next load runs, before
 * the retention policy trims them.
 */
const LOADS = 180;
/**
 * The loads at which a follower stops, the follower restarts, and the leader is replaced. In a
 * one-hour run, these are minutes 10, 20 and 35.
 */
const [STOP_FOLLOWER_AT, RESTART_FOLLOWER_AT, REPLACE_LEADER_AT] = [30, 60, 105];
const RETENTION_MB = 2_000;
/**
 * The allowed ratio of a process's final resource use to its initial use, and of disk use to the
 * retention limit.
 */
const MAX_GROWTH_FACTOR = 1.25;
/** The number of loads at the start and at the end whose peak resource use is compared. */
const WINDOW_LOADS = LOADS / 6;

type NodeUsage = ReturnType<typeof readUsage>;

/** The scenario that looks for resource leaks under an hour of load. */
export const soakScenario: Scenario = {
  name: "soak",
  description: "one hour at half the peak rate with 2 GB retention, an outage and a replacement",
  isDefault: false,
  settings: {
    LOADS,
    STOP_FOLLOWER_AT,
    RESTART_FOLLOWER_AT,
    REPLACE_LEADER_AT,
    RETENTION_MB,
  },
  async run({ startCluster, seconds, signal, reportProgress }) {
    const cluster = await startCluster();
    await cluster.administer(["retention", `${RETENTION_MB}MB`, "--yes"]);
    let peakRate = 0;
    for (const outstanding of [1_000, 10_000, 1_000, 10_000]) {
      const { measurements } = await runRaftBench(cluster, {
        outstanding,
        size: 100,
        seconds: 2 * seconds,
      });
      peakRate = Math.max(peakRate, measurements[0]!.value);
    }
    // Each load lasts `10 * seconds` in total, so subtract its warm-up to get the measured time.
    const measuredSeconds = Number(Math.max(10 * seconds - 1, (20 * seconds) / 3).toFixed(1));
    const load = { rate: Math.round(peakRate / 2), size: 100, seconds: measuredSeconds };
    const loads: RunResult[] = [];
    const samples: (readonly NodeUsage[])[] = [];
    const pending: Promise<unknown>[] = [];
    const failed = Promise.withResolvers<never>();
    const [, followerId = 0] = await cluster.roles();
    for (let i = 0; i < LOADS; i++) {
      signal.throwIfAborted();
      pending.push(runRaftBench(cluster, load).then((done) => loads.push(done), failed.reject));
      if (i === STOP_FOLLOWER_AT)
        pending.push(cluster.node(followerId).stop().catch(failed.reject));
      if (i === RESTART_FOLLOWER_AT) cluster.restart(followerId);
      if (i === REPLACE_LEADER_AT) pending.push(replaceLeader(cluster).catch(failed.reject));
      await Promise.race([sleep(10_000 * seconds), failed.promise]);
      const sample = cluster.ids
        .filter((id) => cluster.node(id).isRunning)
        .map((id) => readUsage(cluster, id));
      samples.push(sample);
      const summaries = sample.map(
        (usage) => `${usage.memory} MB, ${usage.descriptors} descriptors, disk ${usage.disk} MB`,
      );
      reportProgress(`${i + 1} of ${LOADS}: ${summaries.join("; ")}`);
    }
    await Promise.race([Promise.all(pending), failed.promise]);
    await cluster.waitUntilHealthy();
    const valuesOf = (name: string) =>
      loads.map(({ measurements }) => measurements.find((item) => item.name === name)!.value);
    const measurements = [
      measurement("peak rate", peakRate, "/s"),
      measurement("mean rate", valuesOf("entries").reduce((sum, rate) => sum + rate) / LOADS, "/s"),
      measurement("max latency", Math.max(...valuesOf("max")), "ms"),
      ...checkNoGrowth(samples),
    ];
    return {
      measurements,
      verified: loads.reduce((sum, { verified }) => sum + verified, 0),
    };
  },
};

async function replaceLeader(cluster: BenchCluster): Promise<void> {
  const { id } = await cluster.leader();
  await cluster.node(id).kill();
  rmSync(cluster.dataDirOf(id), { recursive: true });
  await cluster.restart(id).waitForLine(/members replace/);
  await cluster.administer(["members", "replace", String(id)], 600_000);
}

/** Returns the memory (MB), open file descriptors and disk use (MB) of a node. */
function readUsage(cluster: BenchCluster, id: number) {
  const { pid } = cluster.node(id);
  const descriptors = readdirSync(`/proc/${pid}/fd`).length;
  const memory = Math.round(processUse(pid).rssBytes / 1e6);
  return { pid, memory, descriptors, disk: Math.round(cluster.diskBytesOf(id) / 1e6) };
}

/**
 * Checks that resource use did not grow, and returns the peak values. A leader uses more than a
 * follower, so the periods before and after the leader is replaced are checked separately.
 *
 * @param samples - The resource use of every running node after each load.
 * @throws If memory, file descriptors or disk use exceeded `MAX_GROWTH_FACTOR`.
 */
function checkNoGrowth(samples: readonly (readonly NodeUsage[])[]): readonly Measurement[] {
  const disk = Math.max(...samples.flat().map((usage) => usage.disk));
  if (disk > MAX_GROWTH_FACTOR * RETENTION_MB) throw new Error(`a node had ${disk} MB on its disk`);
  const compared = (["memory", "descriptors"] as const).flatMap((resource) => {
    const peak = (window: typeof samples, pid?: number) =>
      Math.max(
        ...window.flat().map((usage) => (usage.pid === (pid ?? usage.pid) ? usage[resource] : 0)),
      );
    for (const period of [samples.slice(0, REPLACE_LEADER_AT), samples.slice(REPLACE_LEADER_AT)]) {
      for (const { pid } of period[WINDOW_LOADS - 1]!) {
        const [first, last] = [
          peak(period.slice(0, WINDOW_LOADS), pid),
          peak(period.slice(-WINDOW_LOADS), pid),
        ];
        if (last > MAX_GROWTH_FACTOR * first)
          throw new Error(`${resource} grew from ${first} to ${last}`);
      }
    }
    const windows = {
      "at start": samples.slice(0, WINDOW_LOADS),
      "at end": samples.slice(-WINDOW_LOADS),
      "at peak": samples,
    };
    return Object.entries(windows).map(([when, window]) =>
      measurement(`${resource} ${when}`, peak(window), resource === "memory" ? "MB" : ""),
    );
  });
  return [...compared, measurement("disk at peak", disk, "MB")];
}
