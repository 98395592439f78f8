/**
 * Scenarios that measure throughput and latency for various entry sizes, numbers of clients and
 * numbers of entries in flight.
 */
import type { RunningProcess } from "../../support/e2e/running-process.ts";
import { sleep } from "../../support/e2e/wait.ts";
import {
  runRaftBench,
  type RaftBenchOptions,
  waitForResult,
  startRaftBench,
} from "../raft-bench.ts";
import type { BenchCluster } from "../cluster.ts";
import { measureCosts, measureSyscalls, sum } from "../costs.ts";
import { LibraryLoad } from "../library-load.ts";
import { startPolledUi } from "../polled-ui.ts";
import { measurement, type RunResult, type Scenario } from "../scenario.ts";

/**
 * The load that warms up a new cluster. The runtime compiles code as it runs, so nodes keep getting
 * faster for about 500,000 entries. Three consecutive loads of 3 seconds reached 84,000, 110,000
 * and 137,000 entries per second, and later loads were no faster.
 */
const WARM_UP_LOAD = { outstanding: 1_000, size: 100, seconds: 4 } as const;
/**
 * The time for which each of two alternating loads runs. With this value, each load gets exactly
 * half of any multiple of 500 ms, regardless of when the measurement starts.
 */
const TIME_SLICE_MS = 250;

/** The throughput and latency scenarios. */
export const throughputScenarios: readonly Scenario[] = [
  closedLoopScenario("closed-1", 1, 100, true),
  closedLoopScenario("closed-64", 64, 100, true),
  closedLoopScenario("closed-1000", 1_000, 100, true),
  closedLoopScenario("closed-10000", 10_000, 100, true),
  loadScenario(
    "clients-1000",
    "1,000 sessions, each with one entry of 100 B in flight",
    { clients: 1_000, outstanding: 1_000, size: 100 },
    true,
  ),
  loadScenario(
    "open-5000",
    "5,000 entries of 100 B per second, sent on a fixed schedule",
    { rate: 5_000, size: 100 },
    false,
  ),
  closedLoopScenario("size-16", 1_000, 16, false),
  closedLoopScenario("size-1k", 1_000, 1_024, true),
  closedLoopScenario("size-1k-64", 64, 1_024, false),
  closedLoopScenario("size-64k", 64, 65_536, false),
  closedLoopScenario("size-64k-1000", 1_000, 65_536, false),
  closedLoopScenario("size-1m", 16, 1_048_576, false),
  ...[1, 64, 1_000].map((outstanding) =>
    loadScenario(
      `loopback-${outstanding}`,
      `closed-${outstanding} with datagrams of 60,000 bytes, as within one machine`,
      { outstanding, size: 100 },
      false,
      true,
    ),
  ),
  alternatingScenario("alternating"),
  {
    ...alternatingScenario("alternating-ui", true),
    description: "alternating, while a page of raft ui polls this build's cluster",
  },
];

function closedLoopScenario(
  name: string,
  outstanding: number,
  size: number,
  isDefault: boolean,
): Scenario {
  const power = Math.floor(Math.log2(size) / 10);
  const bytes = `${size / 1_024 ** power} ${["B", "KiB", "MiB"][power]}`;
  const description = `entries of ${bytes}, ${outstanding.toLocaleString("en")} in flight`;
  return loadScenario(name, description, { outstanding, size }, isDefault);
}

function loadScenario(
  name: string,
  description: string,
  load: Omit<RaftBenchOptions, "seconds">,
  isDefault: boolean,
  hasLargeDatagrams = false,
): Scenario {
  return {
    name,
    description,
    isDefault,
    usesLoopback: hasLargeDatagrams,
    settings: load,
    async run(context) {
      const cluster = await context.startCluster({ hasLargeDatagrams });
      const warmUp = await runRaftBench(cluster, WARM_UP_LOAD);
      const { measurements, verified } = await runRaftBench(cluster, {
        ...load,
        seconds: context.seconds,
      });
      const costs = await measureEntryCosts(cluster, { ...load, seconds: context.seconds / 2 });
      return {
        measurements: [...measurements, ...costs.measurements],
        verified: warmUp.verified + verified + costs.verified,
      };
    },
  };
}

/**
 * Measures what an entry of a closed loop costs. The load comes from this process, because
 * `raft bench` also reads its entries back.
 */
async function measureEntryCosts(
  cluster: BenchCluster,
  { outstanding, clients = 1, size, seconds }: RaftBenchOptions,
): Promise<RunResult> {
  if (outstanding === undefined) return { measurements: [], verified: 0 };
  const client = await cluster.client();
  const sessions = Array.from({ length: clients - 1 }, () => client.session());
  const load = new LibraryLoad([client, ...sessions], size);
  const append = async (): Promise<number> => {
    const before = load.count;
    await load.run(outstanding, seconds, 0);
    return load.count - before;
  };
  const syscalls = await measureSyscalls(cluster.pids, append);
  const {
    result: entries,
    cpuSeconds,
    packets,
  } = await measureCosts(cluster.pids, cluster.hosts, append);
  const measurements = [
    measurement("nodes' CPU per entry", (1e6 * sum(cpuSeconds)) / entries, "µs"),
    measurement("datagrams per entry", packets / entries, ""),
    measurement("nodes' system calls per entry", syscalls, ""),
  ];
  return { measurements, verified: await load.verify() };
}

/**
 * Creates a scenario that compares two builds by running both clusters and alternating between
 * their loads. Consecutive runs are less precise, because the speed of a shared machine varies
 * within seconds by more than the builds differ.
 *
 * @param hasUi - True to run `raft ui` on this build's cluster. It is paused together with that
 *   cluster's load, so that its CPU use does not slow down the other cluster too.
 */
function alternatingScenario(name: string, hasUi = false): Scenario {
  const description = "throughput relative to --before, alternating between the two builds";
  const run: Scenario["run"] = async (context, round) => {
    const current = await context.startCluster();
    const pair = [current, await context.startCluster({ executable: context.before })];
    if (round % 2 === 1) pair.reverse();
    let verified = 0;
    for (const cluster of pair) verified += (await runRaftBench(cluster, WARM_UP_LOAD)).verified;
    // The run that compares the other build with itself shows the noise, so it has no page.
    const ui = hasUi && !context.isBefore ? await startPolledUi(current, context) : null;
    const measurements = [];
    for (const outstanding of [64, 1, 1_000]) {
      const load = { outstanding, size: 100, seconds: Math.ceil(2 * context.seconds) };
      const running = pair.map((cluster) => startRaftBench(cluster, load));
      const [results] = await Promise.all([
        Promise.all(running.map(waitForResult)),
        alternate(running, (i) => ui?.signal(pair[i] === current ? "SIGCONT" : "SIGSTOP")),
      ]);
      ui?.signal("SIGCONT");
      if (pair[0] !== current) results.reverse();
      const [currentRate = NaN, beforeRate = NaN] = results.map(
        (item) => item.measurements[0]?.value,
      );
      measurements.push(measurement(`${outstanding} in flight`, currentRate / beforeRate, "times"));
      for (const result of results) verified += result.verified;
    }
    if (ui?.isRunning === false) throw new Error(`raft ui exited:\n${ui.lines.join("\n")}`);
    return { measurements, verified };
  };
  return {
    name,
    description,
    isDefault: false,
    settings: { TIME_SLICE_MS },
    run,
  };
}

/**
 * Pauses and resumes the processes so that only one runs at a time, until all have exited.
 *
 * @param onSlice - Receives the position of the process whose time slice begins.
 */
async function alternate(
  processes: readonly RunningProcess[],
  onSlice: (position: number) => void,
): Promise<void> {
  const startMs = performance.now();
  for (let slice = 0; processes.some(({ isRunning }) => isRunning); slice++) {
    processes.forEach((item, i) =>
      item.signal(i === slice % processes.length ? "SIGCONT" : "SIGSTOP"),
    );
    onSlice(slice % processes.length);
    await sleep(startMs + (slice + 1) * TIME_SLICE_MS - performance.now());
  }
}
