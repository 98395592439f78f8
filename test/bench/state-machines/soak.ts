/**
 * Reports whether memory and disk use stay constant while three replicas propose commands. Nothing
 * is configured, so the log stays bounded only if the replicas write snapshots and the leader
 * trims the log.
 */
import { sleep } from "../../support/e2e/wait.ts";
import { processUse } from "../process-use.ts";
import {
  type Measurement,
  measurement,
  type RunResult,
  type ScenarioContext,
} from "../scenario.ts";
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
const SAMPLES = 300;
const SAMPLES_PER_PROGRESS_LINE = 10;
/** The number of samples in each of the two periods whose peak resource use is compared. */
const WINDOW_SAMPLES = SAMPLES / 5;
/** The aim for the resource use at the end, as a percentage of the use after the warm-up. */
const MAX_PERCENT_OF_EARLY_USE = 125;

const RESOURCES = ["node memory", "replica memory", "disk"] as const;
/** The use of each resource in MB, with one value for each process. */
type Sample = Readonly<Record<(typeof RESOURCES)[number], readonly number[]>>;

/** Runs the soak, and then checks that the replicas and one new replica have the same state. */
export async function runSoak(context: ScenarioContext): Promise<RunResult> {
  const cluster = await context.startCluster();
  const startReplica = () => ReplicaProcess.start(context, cluster, NAME);
  const replicas = await Promise.all(Array.from({ length: SOAK_SETTINGS.replicas }, startReplica));
  const seconds = SOAK_SETTINGS.durationFactor * context.seconds;
  const load = { ...SOAK_SETTINGS.load, seconds };
  const loads = Promise.all(replicas.map((replica) => replica.runLoad(load)));
  const memoryOf = ({ pid }: { readonly pid: number }) => processUse(pid).rssBytes / 1e6;
  const samples: Sample[] = [];
  const startedMs = performance.now();
  while (samples.length < SAMPLES) {
    context.signal.throwIfAborted();
    const dueMs = startedMs + ((samples.length + 1) * seconds * 1_000) / SAMPLES;
    // The race ends the soak as soon as a load fails.
    await Promise.race([sleep(Math.max(0, dueMs - performance.now())), loads]);
    const sample: Sample = {
      "node memory": cluster.nodes.map(memoryOf),
      "replica memory": replicas.map(memoryOf),
      disk: cluster.ids.map((id) => cluster.diskBytesOf(id) / 1e6),
    };
    if (samples.push(sample) % SAMPLES_PER_PROGRESS_LINE === 0)
      context.reportProgress(`${samples.length} of ${SAMPLES}: ${formatSample(sample)}`);
  }
  const proposed = (await loads).reduce((sum, count) => sum + count);
  const all = [...replicas, await startReplica()];
  checkAgreement(await Promise.all(all.map((replica) => replica.summarize())), proposed);
  return {
    measurements: [
      measurement("proposals", proposed / seconds, "/s"),
      ...RESOURCES.flatMap((resource) => measureGrowth(resource, samples)),
    ],
    verified: proposed,
  };
}

/**
 * Compares the peak use of a resource in the last fifth of the soak with that in the second fifth,
 * and reports the process whose use grew most. In the first fifth, the log and the caches fill.
 */
function measureGrowth(resource: keyof Sample, samples: readonly Sample[]): readonly Measurement[] {
  const peak = (from: number, position: number) =>
    Math.max(
      ...samples.slice(from, from + WINDOW_SAMPLES).map((sample) => sample[resource][position]!),
    );
  const { early, late } = samples[0]![resource]
    .map((_, i) => ({ early: peak(WINDOW_SAMPLES, i), late: peak(SAMPLES - WINDOW_SAMPLES, i) }))
    .reduce((worst, next) => (next.late / next.early > worst.late / worst.early ? next : worst));
  const aim = { atMost: MAX_PERCENT_OF_EARLY_USE };
  return [
    measurement(`${resource} after warm-up`, early, "MB"),
    measurement(`${resource} at end`, late, "MB"),
    measurement(`${resource} at end / after warm-up`, (100 * late) / early, "%", aim),
  ];
}

function formatSample(sample: Sample): string {
  return RESOURCES.map((name) => `${name} ${sample[name].map(Math.round).join(", ")} MB`).join(
    "; ",
  );
}
