/** Measures how fast a lagging follower catches up, and how much that slows the clients down. */
import { until } from "../../support/e2e/wait.ts";
import type { BenchCluster } from "../cluster.ts";
import { LibraryLoad } from "../library-load.ts";
import { measurement, type Scenario } from "../scenario.ts";

/** The length of the log as a multiple of `--seconds`, which makes 1 GB by default. */
const LOG_ENTRIES_PER_SECOND = 5_000_000;
const ENTRY_BYTES = 100;
const OUTSTANDING = 64;
/** The number of entries in flight while the log is being filled, chosen for high throughput. */
const FILL_OUTSTANDING = 2_000;
const MAX_FILL_SECONDS = 3_600;
const CATCH_UP_TIMEOUT_MS = 300_000;
const POLL_INTERVAL_MS = 10;
/** The load under which a follower pauses. */
const LARGE_ENTRY_BYTES = 100_000;
const LARGE_OUTSTANDING = 16;
const PAUSE_MS = 1_000;
/** The time after the pause at which the measurement ends, even if the follower still lags. */
const MAX_RECOVERY_MS = 10_000;

const megabytes = (entries: number) => (entries * ENTRY_BYTES) / 1e6;

/** The scenario in which a follower catches up with a large log. */
export const catchUpScenario: Scenario = {
  name: "catch-up",
  description: "an empty follower catches up on 1 GB while 64 entries are in flight",
  isDefault: false,
  settings: { entriesPerSecond: LOG_ENTRIES_PER_SECOND, size: ENTRY_BYTES },
  async run(context) {
    const cluster = await context.startCluster();
    const [, stoppedId = 0] = await cluster.roles();
    await cluster.node(stoppedId).stop();
    const entries = Math.ceil(LOG_ENTRIES_PER_SECOND * context.seconds);
    const fill = new LibraryLoad([await cluster.client()], ENTRY_BYTES, entries);
    await fill.run(FILL_OUTSTANDING, MAX_FILL_SECONDS, 0);
    context.reportProgress(`appended ${entries.toLocaleString("en")} entries`);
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
};

/** The scenario in which a follower recovers from a pause while the leader is saturated. */
export const largeCatchUpScenario: Scenario = {
  name: "catch-up-large",
  description:
    "a follower catches up after a pause of 1 s, while 16 entries of 100 kB are in flight",
  isDefault: false,
  settings: { size: LARGE_ENTRY_BYTES, pauseMs: PAUSE_MS },
  async run(context) {
    const cluster = await context.startCluster();
    const [, pausedId = 0] = await cluster.roles();
    const client = await cluster.client();
    const load = new LibraryLoad([await cluster.client()], LARGE_ENTRY_BYTES);
    const before = await load.run(LARGE_OUTSTANDING, context.seconds, 0.5);
    await cluster.node(pausedId).pause();
    await load.run(LARGE_OUTSTANDING, PAUSE_MS / 1_000, 0);
    const stopLoad = load.start(LARGE_OUTSTANDING);
    cluster.node(pausedId).resume();
    const startedMs = performance.now();
    const { lag, elapsedMs } = await until("the end of the catch-up", async () => {
      const { lastIndex } = load;
      const { nodes: rows } = await client.status();
      const lag = Math.max(0, lastIndex - (rows.find(({ id }) => id === pausedId)?.lastIndex ?? 0));
      const elapsedMs = performance.now() - startedMs;
      return (lag <= LARGE_OUTSTANDING || elapsedMs > MAX_RECOVERY_MS) && { lag, elapsedMs };
    });
    const during = await stopLoad();
    const share = during.entriesPerSecond / before.entriesPerSecond;
    return {
      measurements: [
        measurement("time, up to 10 s", elapsedMs, "ms"),
        measurement("remaining lag", (lag * LARGE_ENTRY_BYTES) / 1e6, "MB"),
        measurement("relative throughput", 100 * share, "%"),
        measurement("entries before", before.entriesPerSecond, "/s"),
      ],
      verified: await load.verify(),
    };
  },
};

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
