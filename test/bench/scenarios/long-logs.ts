/**
 * Scenarios with a large existing log. They measure how fast `raft log` reads it, how fast an empty
 * follower catches up with and without client load, and how fast the cluster restarts.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { until } from "../../support/e2e/wait.ts";
import type { BenchCluster } from "../cluster.ts";
import { LibraryLoad } from "../library-load.ts";
import { processUse } from "../process-use.ts";
import { type ScenarioContext, measurement, type Scenario } from "../scenario.ts";

const SHORT_LOG_ENTRIES = 1_000_000;
const LONG_LOG_ENTRIES = 10_000_000;
const ENTRY_BYTES = 100;
const OUTSTANDING = 64;
/** The number of entries in flight while the log is being filled, chosen for high throughput. */
const FILL_OUTSTANDING = 2_000;
const MAX_FILL_SECONDS = 3_600;
const CATCH_UP_TIMEOUT_MS = 300_000;
const POLL_INTERVAL_MS = 10;
const FIRST_APPEND_TIMEOUT_MS = 60_000;

const megabytes = (entries: number) => (entries * ENTRY_BYTES) / 1e6;

/** The scenarios for reading, catching up and restarting with a large log. */
export const longLogScenarios: readonly Scenario[] = [
  {
    name: "read",
    description: "speed of raft log and of follower catch-up with a 100 MB log and no load",
    isDefault: true,
    settings: { entries: SHORT_LOG_ENTRIES, size: ENTRY_BYTES },
    async run(context) {
      const { cluster, fill, stoppedId } = await fillLogWithoutFollower(context, SHORT_LOG_ENTRIES);
      /**
       * Returns how many seconds `raft log` takes. Its output is discarded, so that no reader slows
       * it down.
       */
      const timeRead = async (formatFlag: string): Promise<number> => {
        const startedMs = performance.now();
        const log = spawn(cluster.executable, ["log", formatFlag], {
          env: cluster.env,
          stdio: "ignore",
        });
        const [code] = await once(log, "exit");
        if (code !== 0) throw new Error(`raft log ${formatFlag}: exit code ${String(code)}`);
        return (performance.now() - startedMs) / 1_000;
      };
      const [raw, json] = [await timeRead("--raw"), await timeRead("--json")];
      return {
        measurements: [
          measurement("--raw", megabytes(SHORT_LOG_ENTRIES) / raw, "MB/s"),
          measurement("--json", SHORT_LOG_ENTRIES / json, "/s"),
          measurement("follower", await catchUp(cluster, stoppedId, fill.lastIndex), "MB/s"),
        ],
        verified: await fill.verify(),
      };
    },
  },
  {
    name: "catch-up",
    description: "an empty follower catches up on 1 GB while 64 entries are in flight",
    isDefault: false,
    settings: { entries: LONG_LOG_ENTRIES, size: ENTRY_BYTES },
    async run(context) {
      const { cluster, fill, stoppedId } = await fillLogWithoutFollower(context, LONG_LOG_ENTRIES);
      const load = new LibraryLoad([await cluster.client()], ENTRY_BYTES);
      const before = await load.run(OUTSTANDING, context.seconds, 0.5);
      const stopLoad = load.start(OUTSTANDING);
      const caughtUp = await catchUp(cluster, stoppedId, fill.lastIndex);
      const during = await stopLoad();
      return {
        measurements: [
          measurement("catch-up", caughtUp, "MB/s"),
          measurement(
            "relative throughput",
            (100 * during.entriesPerSecond) / before.entriesPerSecond,
            "%",
          ),
          measurement("entries before", before.entriesPerSecond, "/s"),
          measurement("p50 before", before.p50Us / 1_000, "ms"),
          measurement("p99 before", before.p99Us / 1_000, "ms"),
          measurement("p50 during", during.p50Us / 1_000, "ms"),
          measurement("p99 during", during.p99Us / 1_000, "ms"),
        ],
        verified: (await load.verify()) + (await fill.verify()),
      };
    },
  },
  {
    name: "restart",
    description: "time from restarting three nodes with 10,000,000 entries to the first append",
    isDefault: false,
    settings: { entries: LONG_LOG_ENTRIES, size: ENTRY_BYTES },
    async run(context) {
      const cluster = await context.startCluster();
      const fill = await fillLog(cluster, LONG_LOG_ENTRIES);
      const maxMegabytes = (key: "rssBytes" | "rssPeakBytes") =>
        Math.max(...cluster.pids.map((pid) => processUse(pid)[key])) / 1e6;
      const [memory, peakMemory] = [maxMegabytes("rssBytes"), maxMegabytes("rssPeakBytes")];
      /**
       * Restarts all nodes, and returns the milliseconds until a new client gets its first
       * acknowledgment.
       */
      const restart = async (method: "stop" | "kill"): Promise<number> => {
        await Promise.all(cluster.nodes.map((node) => node[method]()));
        const client = await cluster.client();
        const startedMs = performance.now();
        for (const id of cluster.ids) cluster.restart(id);
        await client.send("again", { timeoutMs: FIRST_APPEND_TIMEOUT_MS });
        return performance.now() - startedMs;
      };
      return {
        measurements: [
          measurement("after a stop", await restart("stop"), "ms"),
          measurement("after kill -9", await restart("kill"), "ms"),
          measurement("memory", memory, "MB"),
          measurement("peak memory", peakMemory, "MB"),
          measurement("memory after restart", maxMegabytes("rssBytes"), "MB"),
        ],
        verified: await fill.verify(),
      };
    },
  },
];

/** Appends `entries` entries as fast as possible. */
async function fillLog(cluster: BenchCluster, entries: number): Promise<LibraryLoad> {
  const load = new LibraryLoad([await cluster.client()], ENTRY_BYTES, entries);
  await load.run(FILL_OUTSTANDING, MAX_FILL_SECONDS, 0);
  return load;
}

/** Starts a cluster, stops one follower and then fills the log. */
async function fillLogWithoutFollower(context: ScenarioContext, entries: number) {
  const cluster = await context.startCluster();
  const [, stoppedId = 0] = await cluster.roles();
  await cluster.node(stoppedId).stop();
  const fill = await fillLog(cluster, entries);
  context.reportProgress(`appended ${entries.toLocaleString("en")} entries`);
  return { cluster, fill, stoppedId };
}

/**
 * Restarts a stopped follower and returns its catch-up speed in MB/s. The measurement starts when
 * the follower has a tenth of the log.
 */
async function catchUp(cluster: BenchCluster, id: number, target: number): Promise<number> {
  const client = await cluster.client();
  const waitForIndex = (index: number) => {
    const hasReached = async () => {
      const { nodes: rows } = await client.status();
      const lastIndex = rows.find((row) => row.id === id)?.lastIndex ?? 0;
      return lastIndex >= index && lastIndex;
    };
    return until(
      `the follower reaches index ${index}`,
      hasReached,
      CATCH_UP_TIMEOUT_MS,
      POLL_INTERVAL_MS,
    );
  };
  cluster.restart(id);
  const from = await waitForIndex(target / 10);
  const startedMs = performance.now();
  const to = await waitForIndex(target);
  return megabytes(to - from) / ((performance.now() - startedMs) / 1_000);
}
