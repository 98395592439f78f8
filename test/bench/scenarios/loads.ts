/**
 * Scenarios that measure throughput and latency for various entry sizes, numbers of clients and
 * numbers of entries in flight.
 */
import type { RunningProcess } from "../../support/e2e/running-process.ts";
import { sleep } from "../../support/e2e/wait.ts";
import { drive, type LoadOptions, resultOf, startLoad } from "../drive.ts";
import { figure, type Scenario } from "../scenario.ts";

/**
 * The load that warms up a new cluster. The runtime compiles code as it runs, so nodes keep getting
 * faster for about 500,000 entries. Three consecutive loads of 3 seconds reached 84,000, 110,000
 * and 137,000 entries per second, and later loads were no faster.
 */
const FIRST_LOAD = { outstanding: 1_000, size: 100, seconds: 4 } as const;
/**
 * The time for which each of two alternating loads runs. With this value, each load gets exactly
 * half of any multiple of 500 ms, regardless of when the measurement starts.
 */
const TURN_MS = 250;

/** The throughput and latency scenarios. */
export const loads: readonly Scenario[] = [
  closed("closed-1", 1, 100, true),
  closed("closed-64", 64, 100, true),
  closed("closed-1000", 1_000, 100, true),
  closed("closed-10000", 10_000, 100, true),
  scenario(
    "clients-1000",
    "1,000 sessions, each with one entry of 100 B in flight",
    { clients: 1_000, outstanding: 1_000, size: 100 },
    true,
  ),
  scenario(
    "open-5000",
    "5,000 entries of 100 B per second, sent on a fixed schedule",
    { rate: 5_000, size: 100 },
    false,
  ),
  closed("size-16", 1_000, 16, false),
  closed("size-1k", 1_000, 1_024, true),
  closed("size-1k-64", 64, 1_024, false),
  closed("size-64k", 64, 65_536, false),
  closed("size-64k-1000", 1_000, 65_536, false),
  closed("size-1m", 16, 1_048_576, false),
  ...[1, 64, 1_000].map((outstanding) =>
    scenario(
      `mtu-1200-${outstanding}`,
      `closed-${outstanding} with datagrams of 1,200 bytes between nodes, as on a LAN`,
      { outstanding, size: 100 },
      false,
      ["--mtu", "1200"],
    ),
  ),
  alternating("alternating", []),
  alternating("alternating-1200", ["--mtu", "1200"]),
];

function closed(name: string, outstanding: number, size: number, main: boolean): Scenario {
  const power = Math.floor(Math.log2(size) / 10);
  const bytes = `${size / 1_024 ** power} ${["B", "KiB", "MiB"][power]}`;
  const about = `entries of ${bytes}, ${outstanding.toLocaleString("en")} in flight`;
  return scenario(name, about, { outstanding, size }, main);
}

function scenario(
  name: string,
  about: string,
  load: Omit<LoadOptions, "seconds">,
  main: boolean,
  args: readonly string[] = [],
): Scenario {
  return {
    name,
    about,
    main,
    settings: { ...load, args },
    async run(bench) {
      const cluster = await bench.cluster({ args });
      const first = await drive(cluster, FIRST_LOAD);
      const { figures, verified } = await drive(cluster, { ...load, seconds: bench.seconds });
      return { figures, verified: first.verified + verified };
    },
  };
}

/**
 * Creates a scenario that compares two builds by running both clusters and alternating between
 * their loads. Consecutive runs are less precise, because the speed of a shared machine varies
 * within seconds by more than the builds differ.
 */
function alternating(name: string, args: readonly string[]): Scenario {
  const about = "throughput relative to --before, alternating between the two builds";
  const run: Scenario["run"] = async (bench, round) => {
    const own = await bench.cluster({ args });
    const pair = [own, await bench.cluster({ args, executable: bench.before })];
    if (round % 2 === 1) pair.reverse();
    let verified = 0;
    for (const cluster of pair) verified += (await drive(cluster, FIRST_LOAD)).verified;
    const figures = [];
    for (const outstanding of [64, 1, 1_000]) {
      const load = { outstanding, size: 100, seconds: Math.ceil(2 * bench.seconds) };
      const running = pair.map((cluster) => startLoad(cluster, load));
      const [results] = await Promise.all([Promise.all(running.map(resultOf)), alternate(running)]);
      if (pair[0] !== own) results.reverse();
      const [ours = NaN, theirs = NaN] = results.map((one) => one.figures[0]?.value);
      figures.push(figure(`${outstanding} in flight`, ours / theirs, "times"));
      for (const result of results) verified += result.verified;
    }
    return { figures, verified };
  };
  return { name, about, main: false, settings: { args, TURN_MS }, run };
}

/** Pauses and resumes the processes so that only one runs at a time, until all have exited. */
async function alternate(all: readonly RunningProcess[]): Promise<void> {
  const startMs = performance.now();
  for (let turn = 0; all.some(({ isRunning }) => isRunning); turn++) {
    all.forEach((one, at) => one.signal(at === turn % all.length ? "SIGCONT" : "SIGSTOP"));
    await sleep(startMs + (turn + 1) * TURN_MS - performance.now());
  }
}
