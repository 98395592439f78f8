/**
 * Reports whether memory and disk use stay constant while three replicas propose commands. Nothing
 * is configured, so the log stays bounded only if the replicas write snapshots and the leader
 * trims the log.
 */
import { collectSamples, measureGrowth, memoryOf } from "../resource-growth.ts";
import { measurement, type RunResult, type ScenarioContext } from "../scenario.ts";
import { ReplicaProcess } from "./replica-process.ts";
import { checkAgreement } from "./store.ts";

/** The parameters of the soak. */
export const SOAK_SETTINGS = {
  replicas: 3,
  /** The load of each replica. Together, they add about 6.5 MB per second to a state of 5 MB. */
  load: { proposalsPerSecond: 4_000, keys: 10_000, valueBytes: 500 },
  /** The duration as a multiple of `--seconds`, which makes ten minutes by default. */
  durationFactor: 300,
} as const;

const NAME = "soak";

/** Runs the soak, and then checks that the replicas and one new replica have the same state. */
export async function runSoak(context: ScenarioContext): Promise<RunResult> {
  const cluster = await context.startCluster();
  const startReplica = () => ReplicaProcess.start(context, cluster, NAME);
  const replicas = await Promise.all(Array.from({ length: SOAK_SETTINGS.replicas }, startReplica));
  const seconds = SOAK_SETTINGS.durationFactor * context.seconds;
  const load = { ...SOAK_SETTINGS.load, seconds };
  const loads = Promise.all(replicas.map((replica) => replica.runLoad(load)));
  const samples = await collectSamples(context, seconds, loads, () => ({
    "node memory": cluster.pids.map(memoryOf),
    "replica memory": replicas.map(({ pid }) => memoryOf(pid)),
    disk: cluster.ids.map((id) => cluster.diskBytesOf(id) / 1e6),
  }));
  const proposed = (await loads).reduce((sum, count) => sum + count);
  const all = [...replicas, await startReplica()];
  checkAgreement(await Promise.all(all.map((replica) => replica.summarize())), proposed);
  return {
    measurements: [measurement("proposals", proposed / seconds, "/s"), ...measureGrowth(samples)],
    verified: proposed,
  };
}
