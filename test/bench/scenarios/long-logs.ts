/**
 * Scenarios with a large existing log. They measure how fast `raft log` reads it, how fast an empty
 * follower catches up with and without client load, and how fast the cluster restarts.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { until } from "../../support/e2e/wait.ts";
import type { Cluster } from "../cluster.ts";
import { LibraryLoad } from "../library-load.ts";
import { processUse } from "../process-use.ts";
import { type Bench, figure, type Scenario } from "../scenario.ts";

const SHORT = 1_000_000;
const LONG = 10_000_000;
const ENTRY_BYTES = 100;
const OUTSTANDING = 64;
/** The number of entries in flight while the log is being filled, chosen for high throughput. */
const FILL_OUTSTANDING = 2_000;
const FILL_SECONDS_MAX = 3_600;
const CATCH_UP_MAX_MS = 300_000;
const LOOK_MS = 10;
const FIRST_ENTRY_MAX_MS = 60_000;

const megabytes = (entries: number) => (entries * ENTRY_BYTES) / 1e6;

/** The scenarios for reading, catching up and restarting with a large log. */
export const longLogs: readonly Scenario[] = [
  {
    name: "read",
    about: "speed of raft log and of follower catch-up with a 100 MB log and no load",
    main: true,
    settings: { entries: SHORT, size: ENTRY_BYTES },
    async run(bench) {
      const { cluster, fill, away } = await filledWithout(bench, SHORT);
      /**
       * Returns how many seconds `raft log` takes. Its output is discarded, so that no reader slows
       * it down.
       */
      const readWhole = async (form: string): Promise<number> => {
        const startedMs = performance.now();
        const log = spawn(cluster.executable, ["log", form], { env: cluster.env, stdio: "ignore" });
        const [code] = await once(log, "exit");
        if (code !== 0) throw new Error(`raft log ${form}: exit code ${String(code)}`);
        return (performance.now() - startedMs) / 1_000;
      };
      const [raw, json] = [await readWhole("--raw"), await readWhole("--json")];
      return {
        figures: [
          figure("--raw", megabytes(SHORT) / raw, "MB/s"),
          figure("--json", SHORT / json, "/s"),
          figure("follower", await catchUp(cluster, away, fill.lastIndex), "MB/s"),
        ],
        verified: await fill.verify(),
      };
    },
  },
  ...[null, 1_200].map((mtu) => ({
    name: mtu === null ? "catch-up" : `catch-up-${mtu}`,
    about:
      mtu === null
        ? "an empty follower catches up on 1 GB while 64 entries are in flight"
        : "catch-up with datagrams of 1,200 bytes",
    main: false,
    settings: { entries: LONG, size: ENTRY_BYTES },
    async run(bench: Bench) {
      const args = mtu === null ? [] : ["--mtu", String(mtu)];
      const { cluster, fill, away } = await filledWithout(bench, LONG, args);
      const load = new LibraryLoad([await cluster.client()], ENTRY_BYTES);
      const before = await load.run(OUTSTANDING, bench.seconds, 0.5);
      const end = load.start(OUTSTANDING);
      const caughtUp = await catchUp(cluster, away, fill.lastIndex);
      const during = await end();
      return {
        figures: [
          figure("catch-up", caughtUp, "MB/s"),
          figure(
            "relative throughput",
            (100 * during.entriesPerSecond) / before.entriesPerSecond,
            "%",
          ),
          figure("entries before", before.entriesPerSecond, "/s"),
          figure("p50 before", before.p50Us / 1_000, "ms"),
          figure("p99 before", before.p99Us / 1_000, "ms"),
          figure("p50 during", during.p50Us / 1_000, "ms"),
          figure("p99 during", during.p99Us / 1_000, "ms"),
        ],
        verified: (await load.verify()) + (await fill.verify()),
      };
    },
  })),
  {
    name: "restart",
    about: "time from restarting three nodes with 10,000,000 entries to the first append",
    main: false,
    settings: { entries: LONG, size: ENTRY_BYTES },
    async run(bench) {
      const cluster = await bench.cluster();
      const fill = await filled(cluster, LONG);
      const most = (key: "rssBytes" | "rssPeakBytes") =>
        Math.max(...cluster.pids.map((pid) => processUse(pid)[key])) / 1e6;
      const [memory, atMost] = [most("rssBytes"), most("rssPeakBytes")];
      /**
       * Restarts all nodes, and returns the milliseconds until a new client gets its first
       * acknowledgment.
       */
      const restart = async (how: "stop" | "kill"): Promise<number> => {
        await Promise.all(cluster.nodes.map((node) => node[how]()));
        const client = await cluster.client();
        const startedMs = performance.now();
        for (const id of cluster.ids) cluster.restart(id);
        await client.send("again", { timeoutMs: FIRST_ENTRY_MAX_MS });
        return performance.now() - startedMs;
      };
      return {
        figures: [
          figure("after a stop", await restart("stop"), "ms"),
          figure("after kill -9", await restart("kill"), "ms"),
          figure("memory", memory, "MB"),
          figure("peak memory", atMost, "MB"),
          figure("memory after restart", most("rssBytes"), "MB"),
        ],
        verified: await fill.verify(),
      };
    },
  },
];

/** Appends `entries` entries as fast as possible. */
async function filled(cluster: Cluster, entries: number): Promise<LibraryLoad> {
  const load = new LibraryLoad([await cluster.client()], ENTRY_BYTES, entries);
  await load.run(FILL_OUTSTANDING, FILL_SECONDS_MAX, 0);
  return load;
}

/** Starts a cluster, stops one follower and then fills the log. */
async function filledWithout(bench: Bench, entries: number, args: readonly string[] = []) {
  const cluster = await bench.cluster({ args });
  const [, away = 0] = await cluster.roles();
  await cluster.node(away).stop();
  const fill = await filled(cluster, entries);
  bench.say(`appended ${entries.toLocaleString("en")} entries`);
  return { cluster, fill, away };
}

/**
 * Restarts a stopped follower and returns its catch-up speed in MB/s. The measurement starts when
 * the follower has a tenth of the log.
 */
async function catchUp(cluster: Cluster, id: number, target: number): Promise<number> {
  const client = await cluster.client();
  const reached = (index: number) => {
    const isThere = async () => {
      const { nodes: rows } = await client.status();
      const at = rows.find((row) => row.id === id)?.lastIndex ?? 0;
      return at >= index && at;
    };
    return until(`the follower reaches index ${index}`, isThere, CATCH_UP_MAX_MS, LOOK_MS);
  };
  cluster.restart(id);
  const from = await reached(target / 10);
  const startedMs = performance.now();
  const to = await reached(target);
  return megabytes(to - from) / ((performance.now() - startedMs) / 1_000);
}
