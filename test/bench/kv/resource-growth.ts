/** Samples the use of resources during a soak, and reports whether it has grown. */
import { sleep } from "../../support/e2e/wait.ts";
import { processUse } from "../process-use.ts";
import { type Measurement, measurement, type ScenarioContext } from "../scenario.ts";

const SAMPLES = 300;
const SAMPLES_PER_PROGRESS_LINE = 10;
/** The number of samples in each of the two periods whose peak resource use is compared. */
const WINDOW_SAMPLES = SAMPLES / 5;

/** The use of each resource in MB, with one value for each process. */
export type Sample = Readonly<Record<string, readonly number[]>>;

/** Returns the resident memory of a process in MB. */
export function memoryOf(pid: number): number {
  return processUse(pid).rssBytes / 1e6;
}

/**
 * Calls `takeSample` at regular intervals for `seconds`, and returns the samples.
 *
 * @param load - The running load. If it rejects, so does this function.
 */
export async function collectSamples(
  context: ScenarioContext,
  seconds: number,
  load: Promise<unknown>,
  takeSample: () => Sample,
): Promise<readonly Sample[]> {
  const samples: Sample[] = [];
  const startedMs = performance.now();
  while (samples.length < SAMPLES) {
    context.signal.throwIfAborted();
    const dueMs = startedMs + ((samples.length + 1) * seconds * 1_000) / SAMPLES;
    await Promise.race([sleep(Math.max(0, dueMs - performance.now())), load]);
    const sample = takeSample();
    if (samples.push(sample) % SAMPLES_PER_PROGRESS_LINE === 0)
      context.reportProgress(`${samples.length} of ${SAMPLES}: ${formatSample(sample)}`);
  }
  return samples;
}

/**
 * Compares each resource's peak use in the last fifth of the soak with that in the second fifth,
 * and reports the process whose use grew most. In the first fifth, the log and the caches fill.
 */
export function measureGrowth(samples: readonly Sample[]): readonly Measurement[] {
  return Object.keys(samples[0]!).flatMap((resource) => measureResource(resource, samples));
}

function measureResource(resource: string, samples: readonly Sample[]): readonly Measurement[] {
  const peak = (from: number, position: number) =>
    Math.max(
      ...samples.slice(from, from + WINDOW_SAMPLES).map((sample) => sample[resource]![position]!),
    );
  const peaks = samples[0]![resource]!.map((_, i) => ({
    early: peak(WINDOW_SAMPLES, i),
    late: peak(SAMPLES - WINDOW_SAMPLES, i),
  }));
  const { early, late } = peaks.reduce((worst, next) =>
    next.late / next.early > worst.late / worst.early ? next : worst,
  );
  return [
    measurement(`${resource} after warm-up`, early, "MB"),
    measurement(`${resource} at end`, late, "MB"),
    measurement(`${resource} at end / after warm-up`, (100 * late) / early, "%"),
  ];
}

function formatSample(sample: Sample): string {
  return Object.entries(sample)
    .map(([name, values]) => `${name} ${values.map(Math.round).join(", ")} MB`)
    .join("; ");
}
