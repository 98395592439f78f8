/**
 * Defines a campaign: a long-running test that repeats one kind of trial until it reaches a target
 * or runs out of time. run.ts runs all campaigns and writes test/SCOREBOARD.md.
 */

/** The limits of one run. A campaign stops when it reaches the target or the time limit. */
export interface Budget {
  /** The amount of work to complete, in the campaign's unit, such as kills or datagrams. */
  readonly target: number;
  /** The time limit in seconds, or Infinity. A campaign exceeds it by a few seconds at most. */
  readonly seconds: number;
  /** The seed of all random choices. */
  readonly seed: number;
  /**
   * Reports progress to the user. It is cheap to call often, because `text` is evaluated only
   * occasionally.
   */
  readonly progress: (text: () => string) => void;
}

/** The result of one run of a campaign. */
export interface CampaignResult {
  /** The amount of work completed, in the campaign's unit. */
  readonly completed: number;
  /** The number of failed trials or checks. */
  readonly failed: number;
  /** The number of those failures in which a new cluster did not start in time. */
  readonly failedSetups?: number;
  /** The result in full sentences, as the scoreboard shows it. */
  readonly summary: string;
  /**
   * True if no check failed, but the campaign missed a speed target. This is reported but does not
   * fail the run, because speed depends on the machine and its other load.
   */
  readonly isTooSlow?: boolean;
  /** True if a checker found a safety violation, such as a lost entry or two lock holders. */
  readonly isUnsafe?: boolean;
  /** A description of each failure, with the seed and the command that repeats it. */
  readonly failures: readonly string[];
}

/** A long-running test, with the texts that describe it in the scoreboard. */
export interface Campaign {
  /** The name that selects the campaign, as in `npm run chaos -- --only power-cuts`. */
  readonly name: string;
  /** The heading in the scoreboard. */
  readonly title: string;
  /** Full sentences that say what the campaign does. */
  readonly description: string;
  /** The unit in which work is counted, such as "kills" or "seeds". */
  readonly unit: string;
  /** The amount of work at which the campaign stops, in CI and in a one-hour run. */
  readonly targets: { readonly ci: number; readonly hour: number };
  /** Full sentences that say what must hold for the campaign to pass. */
  readonly requirement: string;
  /** The campaign's share of a one-hour run. Other durations are divided in the same proportion. */
  readonly minutes: number;
  /** True if the campaign runs real processes, so that its seed does not determine the result. */
  readonly isEndToEnd?: boolean;
  /** Returns the reason why the campaign cannot run on this machine, or null if it can run. */
  readonly skipReason?: () => string | null;
  readonly run: (budget: Budget) => Promise<CampaignResult>;
}

/** An error that reports a safety violation, as opposed to a lack of progress. */
export class SafetyViolation extends Error {}

/**
 * Reports whether CI may run a failed campaign once more. That requires that only set-ups failed,
 * because a campaign exists to find rare failures, which a second run would hide.
 */
export function mayRetry(campaign: Campaign, result: CampaignResult): boolean {
  return result.failed > 0 && campaign.isEndToEnd === true && result.failedSetups === result.failed;
}

/** Formats a number with thousands separators, as in "12,345". */
export function formatNumber(count: number): string {
  return count.toLocaleString("en");
}

/** Formats a count with a singular or plural noun, as in "1 wipe" or "2 wipes". */
export function formatCount(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}

/**
 * Runs a trial for each consecutive seed until the budget is used up. The first trial runs even if
 * there is no time left.
 *
 * @param concurrency - The number of workers that run trials concurrently.
 * @param attempt - Runs one trial. Returns a description of the failure, or null if the trial
 *   passed.
 */
export async function runTrials(
  { target, seconds, seed: firstSeed, progress }: Budget,
  { name, unit }: Pick<Campaign, "name" | "unit">,
  concurrency: number,
  attempt: (seed: number, worker: number) => Promise<string | null>,
): Promise<Pick<CampaignResult, "completed" | "failed" | "failures" | "isUnsafe">> {
  const endMs = performance.now() + seconds * 1_000;
  const failures: string[] = [];
  let [started, completed] = [0, 0];
  let isUnsafe = false;
  const describe = (error: unknown): string => {
    isUnsafe ||= error instanceof SafetyViolation;
    return String(error);
  };
  const runWorker = async (worker: number): Promise<void> => {
    while (started < target && (started === 0 || performance.now() < endMs)) {
      const seed = firstSeed + started++;
      const failure = await attempt(seed, worker).catch(describe);
      completed++;
      if (failure !== null)
        failures.push(`seed ${seed}: ${failure}${formatRepeatCommand(name, seed)}`);
      progress(() => `${completed} ${unit}, ${failures.length} failed`);
    }
  };
  await Promise.all(
    Array.from({ length: Math.min(concurrency, Math.ceil(target)) }, (_, worker) =>
      runWorker(worker),
    ),
  );
  return { completed, failed: failures.length, failures, isUnsafe };
}

/** Formats the command that repeats a campaign with a seed, as a suffix for a failure message. */
export function formatRepeatCommand(name: string, seed: number): string {
  return ` (npm run chaos -- --only ${name} --seed ${seed})`;
}
