/**
 * Builds campaigns that inject faults into clusters of real processes.
 *
 * Such a campaign runs several rounds (round.ts) concurrently until it reaches its target or runs
 * out of time. Each campaign injects its own faults, but all rounds are checked in the same way.
 */
import { SETUP_FAILURE } from "../runner/retry.ts";
import {
  type Budget,
  type CampaignResult,
  formatNumber,
  type Campaign,
  formatRepeatCommand,
} from "./campaign.ts";
import {
  type LocateNode,
  FAST_ELECTION_FLAGS,
  type RoundPlan,
  runRound,
  type RoundContext,
} from "./round.ts";

/** The part of the time budget that is reserved for the final reads and checks of a round. */
const FINAL_CHECK_RESERVE_MS = 4_000;

/** The totals over all rounds. The strings are numbers formatted for the summary. */
interface Totals {
  /** The amount of work completed, in the campaign's unit. */
  completed: string;
  /** The number of failed checks. */
  failedChecks: number;
  operations: string;
  entries: string;
  /** The number of operations with an unknown outcome. */
  unknown: string;
  reads: string;
}

/** The definition of a campaign on real processes. `Stats` is the type of its own statistics. */
interface ClusterCampaignPlan<Stats> extends Omit<Campaign, "run"> {
  /** The maximum number of workers, each of which runs one round at a time. */
  readonly maxConcurrentRounds: number;
  /** The part of the target that justifies one worker. A small target uses fewer workers. */
  readonly unitsPerWorker: number;
  /** The amount of work after which a round ends, in the campaign's unit. */
  readonly unitsPerRound: number;
  readonly load: RoundPlan["load"];
  /** The options for `raft up`. The default is `FAST_ELECTION_FLAGS`. */
  readonly flags?: readonly string[];
  /** Matches the descriptions of node exits that the injected faults are expected to cause. */
  readonly expectedExit?: RegExp;
  /** Sets up the data directories for one round, if the default directories are not suitable. */
  readonly createStorage?: (seed: number) => { locate: LocateNode; remove: () => void };
  /** Creates the campaign's own statistics, which all rounds share. */
  readonly createStats: () => Stats;
  /**
   * Prepares the fault injection for one round.
   *
   * @returns A function that the round calls repeatedly. Each call injects a fault and returns the
   *   amount of work that it completed, in the campaign's unit.
   */
  readonly prepareFaults: (context: RoundContext, stats: Stats) => Promise<() => Promise<number>>;
  /** Describes the result of the campaign in full sentences. */
  readonly summarize: (totals: Totals, stats: Stats) => string;
  /** Returns a sentence for each speed target that the campaign missed. */
  readonly missedTargets?: (stats: Stats, budget: Budget) => readonly string[];
}

/** Creates a campaign that runs rounds on real processes according to `plan`. */
export function defineClusterCampaign<Stats>(plan: ClusterCampaignPlan<Stats>): Campaign {
  return { ...plan, isEndToEnd: true, run: (budget) => runRounds(plan, budget) };
}

async function runRounds<Stats>(
  plan: ClusterCampaignPlan<Stats>,
  budget: Budget,
): Promise<CampaignResult> {
  const { name, unit, load, flags = FAST_ELECTION_FLAGS, expectedExit, prepareFaults } = plan;
  const { target, seconds } = budget;
  const deadlineMs =
    performance.now() + Math.max(seconds * 1_000 - FINAL_CHECK_RESERVE_MS, seconds * 500);
  const stats = plan.createStats();
  const violations: string[] = [];
  const totals = { operations: 0, entries: 0, unknown: 0, reads: 0 };
  let completed = 0;
  let isUnsafe = false;
  const isFinished = () => completed >= target || performance.now() >= deadlineMs;
  const runOneRound = async (seed: number): Promise<void> => {
    const storage = plan.createStorage?.(seed);
    try {
      const roundPlan: RoundPlan = {
        title: `${name}, seed ${seed}`,
        seed,
        flags,
        load,
        locate: storage?.locate,
        expectedExit,
      };
      const report = await runRound(roundPlan, async (context) => {
        const injectFault = await prepareFaults(context, stats);
        for (let units = 0; units < plan.unitsPerRound && !isFinished();) {
          const completedUnits = await injectFault();
          units += completedUnits;
          completed += completedUnits;
          const failedChecks = violations.length;
          const formatProgress = () =>
            `${formatNumber(completed)} of ${formatNumber(target)} ${unit}, ${failedChecks} failed checks`;
          budget.progress(formatProgress);
        }
      });
      violations.push(...report.violations);
      isUnsafe ||= report.isUnsafe;
      const { counts, operations, entriesAcknowledged } = report.recorder;
      totals.operations += operations;
      totals.entries += entriesAcknowledged;
      totals.unknown += counts.unknown;
      totals.reads += counts.reads;
    } finally {
      storage?.remove();
    }
  };
  let { seed } = budget;
  const runWorker = async (): Promise<void> => {
    do await runOneRound(seed++);
    while (!isFinished());
  };
  const workerCount = Math.min(plan.maxConcurrentRounds, Math.ceil(target / plan.unitsPerWorker));
  const outcomes = await Promise.allSettled(Array.from({ length: workerCount }, runWorker));
  // A worker stops if it cannot run a round. The other workers still finish and check their rounds.
  const errors = outcomes.flatMap((each) => (each.status === "rejected" ? [`${each.reason}`] : []));
  violations.push(...errors.map((error) => `a round could not be run: ${error}`));
  const formattedTotals = Object.fromEntries(
    Object.entries(totals).map(([key, sum]) => [key, formatNumber(sum)]),
  );
  const failedChecks = violations.length;
  const missedTargets = completed === 0 ? [] : (plan.missedTargets?.(stats, budget) ?? []);
  return {
    completed,
    failed: failedChecks,
    failedSetups: errors.filter((error) => SETUP_FAILURE.test(error)).length,
    isUnsafe,
    summary: plan.summarize(
      { ...formattedTotals, completed: formatNumber(completed), failedChecks } as Totals,
      stats,
    ),
    isTooSlow: failedChecks === 0 && missedTargets.length > 0,
    failures: [
      ...violations.map((each) => each + formatRepeatCommand(name, budget.seed)),
      ...missedTargets,
    ],
  };
}
