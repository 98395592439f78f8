/**
 * Measures the rows of one setup. All systems run at the same time and take turns in short rounds,
 * so that a change in the machine's speed affects all of them.
 */
import { seededRandom } from "../../../src/base/random.ts";
import { shuffled } from "../../../src/teaching/simulator/random-streams.ts";
import { measureCosts, measureSyscalls, noSyscallsReason, sum } from "../costs.ts";
import { childPids, processUse } from "../process-use.ts";
import type { ScenarioContext } from "../scenario.ts";
import type { DriverResult } from "./driver-process.ts";
import { formatWork, type Load, type Row } from "./plan.ts";
import type { ComparedSystem, Deployment } from "./system.ts";

/** The measurements of one system under one load in one round. */
export interface Sample extends DriverResult {
  /** For each member, with the leader first, the CPU time of its process and of each child. */
  readonly memberCpuSeconds: readonly (readonly number[])[];
  readonly clientCpuSeconds: number;
  /** The packets on the LAN, or NaN on the loopback interface. */
  readonly packets: number;
  /** The resident memory of the leader and its children after the load. */
  readonly leaderRssBytes: number;
}

/** The measurements of one system under one load. They are added as the rounds proceed. */
export interface Series {
  readonly system: string;
  /** The rows that show the series. etcd's puts are compared with each of raft's APIs. */
  readonly rows: readonly Row[];
  readonly samples: Sample[];
  /** The system calls of all members and the client per operation, or NaN if not counted. */
  syscalls: number;
  /** The error that ended the series early. The other series continue. */
  failure: string | null;
}

/** The systems and the duration of a comparison. */
export interface RoundOptions {
  readonly systems: readonly ComparedSystem[];
  readonly rounds: number;
  /** The duration of the first turn of each series, which is not measured. */
  readonly warmUpSeconds: number;
}

interface Turn {
  readonly deployment: Deployment;
  readonly load: Load;
  readonly series: Series;
}

/**
 * Starts the systems, and runs a warm-up, the measured rounds and a round that counts system calls.
 *
 * @param results - Receives each series before it is measured, so that it survives an interruption.
 * @returns The number of verified writes.
 */
export async function runRounds(
  context: ScenarioContext,
  rows: readonly Row[],
  options: RoundOptions,
  results: Series[],
): Promise<number> {
  const turnsByLoad = await startSystems(context, rows, options.systems);
  const random = seededRandom(1);
  results.push(...turnsByLoad.flat().map(({ series }) => series));
  let verified = 0;
  const runRound = async (name: string, seconds: number, measure: typeof takeSample) => {
    context.reportProgress(name);
    // No system may always follow the same other system, whose background work could slow it down.
    const order = turnsByLoad.flatMap((turns) => shuffled(random, turns));
    for (const turn of order.filter(({ series }) => series.failure === null)) {
      const {
        deployment: { driver, restoreLeader },
        load,
        series,
      } = turn;
      try {
        let operations = 0;
        await restoreLeader?.();
        await driver.request({ ...load, seconds, call: "prepare" });
        await measure(
          turn,
          async () => ({ operations } = await driver.request({ ...load, seconds })),
        );
        await driver.request({ ...load, seconds, call: "verify" });
        if (load.call === "put") verified += operations;
      } catch (error) {
        context.signal.throwIfAborted();
        series.failure = `${series.system}, ${formatWork(series.rows[0]!)}: ${String(error)}`;
        context.reportProgress(`FAILED: ${series.failure}`);
      }
    }
  };
  await runRound("warming up", options.warmUpSeconds, async (_, run) => void (await run()));
  for (let round = 1; round <= options.rounds; round++)
    await runRound(`measurement ${round} of ${options.rounds}`, context.seconds, takeSample);
  if (noSyscallsReason === null)
    await runRound("counting system calls", context.seconds, countSyscalls);
  return verified;
}

/** Returns the turns of one round, in one group for each load. */
async function startSystems(
  context: ScenarioContext,
  allRows: readonly Row[],
  systems: readonly ComparedSystem[],
): Promise<Turn[][]> {
  const apis = allRows.map(({ api }) => api);
  const started: { system: string; deployment: Deployment }[] = [];
  // Start one system at a time, because an overloaded machine causes elections.
  for (const system of systems) {
    for (const deployment of await system.start(context, allRows[0]!.setup, apis))
      started.push({ system: system.name, deployment });
    context.reportProgress(`${system.name} is ready`);
  }
  const groups = Map.groupBy(allRows, ({ load }) => JSON.stringify(load));
  return [...groups.values()].map((group) =>
    started.flatMap(({ system, deployment }) => {
      const rows = group.filter(({ api }) => deployment.apis.includes(api));
      const series = { system, rows, samples: [], syscalls: NaN, failure: null };
      return rows.length === 0 ? [] : [{ deployment, load: rows[0]!.load, series }];
    }),
  );
}

async function takeSample(
  { deployment, series }: Turn,
  run: () => Promise<DriverResult>,
): Promise<void> {
  const members = processesOf(deployment);
  const pids = [deployment.driver.pid, ...members.flat()];
  const { result, cpuSeconds, packets } = await measureCosts(pids, deployment.hosts, run);
  series.samples.push({
    ...result,
    memberCpuSeconds: members.map((member) => member.map((pid) => cpuSeconds[pids.indexOf(pid)]!)),
    clientCpuSeconds: cpuSeconds[0]!,
    packets,
    leaderRssBytes: sum(members[0]!.map((pid) => processUse(pid).rssBytes)),
  });
}

async function countSyscalls(
  { deployment, series }: Turn,
  run: () => Promise<DriverResult>,
): Promise<void> {
  const pids = [deployment.driver.pid, ...processesOf(deployment).flat()];
  series.syscalls = await measureSyscalls(pids, async () => (await run()).operations);
}

function processesOf({ pids }: Deployment): readonly (readonly number[])[] {
  return pids.map((pid) => [pid, ...childPids(pid)]);
}
