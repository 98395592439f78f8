/** Logs that are there already: how fast one is read, by `raft log` and by a follower that holds
 *  none of it, at rest or while clients load the leader; and how fast all nodes start again over
 *  one. */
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
/** What makes a log quickly. */
const FILL_OUTSTANDING = 2_000;
const FILL_SECONDS_MAX = 3_600;
const CATCH_UP_MAX_MS = 300_000;
const LOOK_MS = 10;
const FIRST_ENTRY_MAX_MS = 60_000;

const megabytes = (entries: number) => (entries * ENTRY_BYTES) / 1e6;

export const longLogs: readonly Scenario[] = [
  {
    name: "read",
    about: "100 MB of log: raft log --raw and --json, then an empty follower, at rest",
    main: true,
    settings: { entries: SHORT, size: ENTRY_BYTES },
    async run(bench) {
      const { cluster, fill, away } = await filledWithout(bench, SHORT);
      /** The whole process, which nobody's reading holds up, s. */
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
        ? "an empty follower over 1 GB of log, 64 outstanding beside it"
        : "the same with datagrams of 1,200 bytes",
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
          figure("caught up", caughtUp, "MB/s"),
          figure("kept", (100 * during.entriesPerSecond) / before.entriesPerSecond, "%"),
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
    about: "three nodes over 10,000,000 entries: from their start to the first entry taken",
    main: false,
    settings: { entries: LONG, size: ENTRY_BYTES },
    async run(bench) {
      const cluster = await bench.cluster();
      const fill = await filled(cluster, LONG);
      const most = (key: "rssBytes" | "rssPeakBytes") =>
        Math.max(...cluster.pids.map((pid) => processUse(pid)[key])) / 1e6;
      const [memory, atMost] = [most("rssBytes"), most("rssPeakBytes")];
      /** From the start of the processes to the receipt, ms. The client is new as well. */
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
          figure("memory at most", atMost, "MB"),
          figure("memory restarted", most("rssBytes"), "MB"),
        ],
        verified: await fill.verify(),
      };
    },
  },
];

/** As many entries as that, at full speed. */
async function filled(cluster: Cluster, entries: number): Promise<LibraryLoad> {
  const load = new LibraryLoad([await cluster.client()], ENTRY_BYTES, entries);
  await load.run(FILL_OUTSTANDING, FILL_SECONDS_MAX, 0);
  return load;
}

/** Fills the log while a follower is away. */
async function filledWithout(bench: Bench, entries: number, args: readonly string[] = []) {
  const cluster = await bench.cluster({ args });
  const [, away = 0] = await cluster.roles();
  await cluster.node(away).stop();
  const fill = await filled(cluster, entries);
  bench.say(`${entries.toLocaleString("en")} entries are there`);
  return { cluster, fill, away };
}

/** Starts that follower again; how fast it takes over what it lacks, from a tenth of the log on,
 *  MB/s. */
async function catchUp(cluster: Cluster, id: number, target: number): Promise<number> {
  const client = await cluster.client();
  const reached = (index: number) => {
    const isThere = async () => {
      const { nodes: rows } = await client.status();
      const at = rows.find((row) => row.id === id)?.lastIndex ?? 0;
      return at >= index && at;
    };
    return until(`the follower has ${index}`, isThere, CATCH_UP_MAX_MS, LOOK_MS);
  };
  cluster.restart(id);
  const from = await reached(target / 10);
  const startedMs = performance.now();
  const to = await reached(target);
  return megabytes(to - from) / ((performance.now() - startedMs) / 1_000);
}
