/**
 * Builds campaigns that inject faults into clusters of real processes.
 *
 * Such a campaign runs several rounds (round.ts) concurrently until it reaches its target or runs
 * out of time. Each campaign injects its own faults, but all rounds are checked in the same way.
 */
import { type Budget, type Figure, grouped, type Measure, replay } from "./campaign.ts";
import { type Home, QUICK_FLAGS, type RoundPlan, runRound, type Troubled } from "./round.ts";

/** The part of the time budget that is reserved for the final reads and checks of a round. */
const JUDGE_MS = 4_000;

/** The totals over all rounds. The strings are numbers formatted for the summary. */
interface Sums {
  /** The amount of work completed, in the campaign's unit. */
  done: string;
  /** The number of failed checks. */
  broken: number;
  operations: string;
  entries: string;
  /** The number of operations with an unknown outcome. */
  unknown: string;
  reads: string;
}

interface CampaignPlan<Tally> extends Omit<Measure, "run"> {
  /**
   * The maximum number of concurrent rounds, and the part of the target that justifies each
   * additional concurrent round.
   */
  readonly lanes: readonly [most: number, unitsEach: number];
  /** The amount of work after which a round ends, in the campaign's unit. */
  readonly perRound: number;
  readonly load: RoundPlan["load"];
  /** The options for `raft up`. The default is `FAST_ELECTION_FLAGS`. */
  readonly flags?: readonly string[];
  /** Matches the descriptions of node exits that the injected faults are expected to cause. */
  readonly excused?: RegExp;
  /** Sets up the data directories for one round, if the default directories are not suitable. */
  readonly homes?: (seed: number) => { home: Home; end: () => void };
  /** Creates the campaign's own statistics, which all rounds share. */
  readonly tally: () => Tally;
  /**
   * Prepares the fault injection for one round.
   *
   * @returns A function that the round calls repeatedly. Each call injects a fault and returns the
   *   amount of work that it completed, in the campaign's unit.
   */
  readonly trouble: (troubled: Troubled, tally: Tally) => Promise<() => Promise<number>>;
  /** Describes the result of the campaign in full sentences. */
  readonly text: (sums: Sums, tally: Tally) => string;
  /** Returns a sentence for each speed target that the campaign missed. */
  readonly missed?: (tally: Tally, budget: Budget) => readonly string[];
}

/** Creates a campaign that runs rounds on real processes according to `plan`. */
export function campaign<Tally>(plan: CampaignPlan<Tally>): Measure {
  return { ...plan, isEndToEnd: true, run: (budget) => run(plan, budget) };
}

async function run<Tally>(plan: CampaignPlan<Tally>, budget: Budget): Promise<Figure> {
  const { name, unit, load, flags = QUICK_FLAGS, excused, trouble } = plan;
  const { target, seconds } = budget;
  const untilMs = performance.now() + Math.max(seconds * 1_000 - JUDGE_MS, seconds * 500);
  const tally = plan.tally();
  const violations: string[] = [];
  const sums = { operations: 0, entries: 0, unknown: 0, reads: 0 };
  let done = 0;
  let isUnsafe = false;
  const isOver = () => done >= target || performance.now() >= untilMs;
  const round = async (seed: number): Promise<void> => {
    const homes = plan.homes?.(seed);
    try {
      const place = { ...(homes && { home: homes.home }), ...(excused && { excused }) };
      const own = { title: `${name}, seed ${seed}`, seed, flags, load, ...place };
      const report = await runRound(own, async (troubled) => {
        const strike = await trouble(troubled, tally);
        for (let units = 0; units < plan.perRound && !isOver();) {
          const more = await strike();
          units += more;
          done += more;
          const broken = violations.length;
          const so = () =>
            `${grouped(done)} of ${grouped(target)} ${unit}, ${broken} failed checks`;
          budget.progress(so);
        }
      });
      violations.push(...report.violations);
      isUnsafe ||= report.isUnsafe;
      const { counts, operations, entriesAcknowledged } = report.recorder;
      sums.operations += operations;
      sums.entries += entriesAcknowledged;
      sums.unknown += counts.unknown;
      sums.reads += counts.reads;
    } finally {
      homes?.end();
    }
  };
  let { seed } = budget;
  const lane = async (): Promise<void> => {
    do await round(seed++);
    while (!isOver());
  };
  const lanes = Math.min(plan.lanes[0], Math.ceil(target / plan.lanes[1]));
  const ended = await Promise.allSettled(Array.from({ length: lanes }, lane));
  // A worker stops if it cannot run a round. The other workers still finish and check their rounds.
  for (const each of ended)
    if (each.status === "rejected") violations.push(`a round could not be run: ${each.reason}`);
  const told = Object.fromEntries(Object.entries(sums).map(([key, sum]) => [key, grouped(sum)]));
  const broken = violations.length;
  const missed = done === 0 ? [] : (plan.missed?.(tally, budget) ?? []);
  return {
    done,
    bad: broken,
    isUnsafe,
    text: plan.text({ ...told, done: grouped(done), broken } as Sums, tally),
    fallsShort: broken === 0 && missed.length > 0,
    failures: [...violations.map((each) => each + replay(name, budget.seed)), ...missed],
  };
}
