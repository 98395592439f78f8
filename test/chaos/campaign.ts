/** A measure on real processes: several rounds side by side until its target is reached or its time
 *  is over. Each has trouble of its own; all are judged alike. */
import { type Budget, type Figure, grouped, type Measure, replay } from "./measure.ts";
import { type Home, QUICK_FLAGS, type RoundPlan, runRound, type Troubled } from "./round.ts";

/** Kept for the last reads and the checks of a round, ms. */
const JUDGE_MS = 4_000;

/** What all rounds did, for the figure. */
interface Sums {
  /** In units of the measure. */
  done: string;
  broken: number;
  operations: string;
  entries: string;
  unknown: string;
  reads: string;
}

interface CampaignPlan<Tally> extends Omit<Measure, "run"> {
  /** Rounds at once, at most; so many units are worth one of them. */
  readonly lanes: readonly [most: number, unitsEach: number];
  /** A round ends after so many units. */
  readonly perRound: number;
  readonly load: RoundPlan["load"];
  readonly flags?: readonly string[];
  readonly excused?: RegExp;
  /** Makes the places in which the nodes of a round have their data. */
  readonly homes?: (seed: number) => { home: Home; end: () => void };
  /** What is counted beside units. */
  readonly tally: () => Tally;
  /** Prepares the trouble of a round. What comes back is called again and again: it troubles, and
   *  says how many units that were. */
  readonly trouble: (troubled: Troubled, tally: Tally) => Promise<() => Promise<number>>;
  readonly text: (sums: Sums, tally: Tally) => string;
  /** What else is demanded and was missed, as sentences. */
  readonly missed?: (tally: Tally, budget: Budget) => readonly string[];
}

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
  // Another round could not be run either; the other lanes judge what they have.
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
