/** Scenarios that measure the throughput and latency of the log, and the costs of an entry. */
import { runRaftBench, type RaftBenchOptions } from "../raft-bench.ts";
import type { BenchCluster } from "../cluster.ts";
import { measureCosts, measureSyscalls, sum } from "../costs.ts";
import { LibraryLoad } from "../library-load.ts";
import { measurement, type RunResult, type Scenario } from "../scenario.ts";

/**
 * The load that warms up a new cluster. With the just-in-time compiler, which `--before` may have,
 * nodes keep getting faster for about 500,000 entries.
 */
const WARM_UP_LOAD = { outstanding: 1_000, size: 100, seconds: 4 } as const;
const ENTRY_BYTES = 100;

/** The throughput and latency scenarios. */
export const throughputScenarios: readonly Scenario[] = [1, 64, 1_000].map(closedLoopScenario);

function closedLoopScenario(outstanding: number): Scenario {
  const load = { outstanding, size: ENTRY_BYTES };
  return {
    name: `closed-${outstanding}`,
    description: `entries of ${ENTRY_BYTES} B, ${outstanding.toLocaleString("en")} in flight`,
    isDefault: true,
    settings: load,
    async run(context) {
      const cluster = await context.startCluster();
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
  { outstanding, size, seconds }: RaftBenchOptions,
): Promise<RunResult> {
  const load = new LibraryLoad([await cluster.client()], size);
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
