/** What one line of the scoreboard is: a target, a way to work towards it for so many seconds, and
 *  a figure that says how far that went. `run.ts` runs them all and writes SCOREBOARD.md. */

/** How much is asked. A measure stops at whichever comes first. */
export interface Budget {
  /** How many of the measure's units are wanted (cluster-hours, kills, datagrams...). */
  readonly target: number;
  /** The time budget in seconds, or Infinity. A measure exceeds it by a few seconds at most. */
  readonly seconds: number;
  /** Every random choice follows from it. */
  readonly seed: number;
  /** A line for a person who waits; asked for now and then, however often it is offered. */
  readonly progress: (text: () => string) => void;
}

/** What was reached. */
export interface Figure {
  /** How many of the measure's units were done. */
  readonly done: number;
  /** How many of them broke a promise. */
  readonly bad: number;
  /** The result in full sentences. The scoreboard adds the coverage and the upper bound 3/N. */
  readonly text: string;
  /** Nothing broke, but a time or a rate missed its demand. Such a figure depends on the machine
   *  and its neighbours, so it is shown and fails nothing. */
  readonly fallsShort?: boolean;
  /** True if a checker found a safety violation, such as a lost entry or two lock holders. */
  readonly isUnsafe?: boolean;
  /** One line for each bad thing: what, the seed, and the command that replays it. */
  readonly failures: readonly string[];
}

export interface Measure {
  /** As typed: `npm run chaos -- --only power-cuts`. */
  readonly name: string;
  /** The heading in the scoreboard. */
  readonly title: string;
  /** Full sentences that say what the campaign does. */
  readonly description: string;
  /** What `target` counts: "kills", "cluster-hours". */
  readonly unit: string;
  /** How many are wanted in CI and in an hour. */
  readonly targets: { readonly ci: number; readonly hour: number };
  /** Full sentences that say what must hold for the campaign to pass. */
  readonly demand: string;
  /** How much of an hour it gets; of a shorter run the same share. */
  readonly minutes: number;
  /** True if it runs real processes, so that its seed does not determine the result. */
  readonly isEndToEnd?: boolean;
  /** Why it cannot run on this machine ("needs root", "apt-get install strace"), or null. */
  readonly unavailable?: () => string | null;
  readonly run: (budget: Budget) => Promise<Figure>;
}

/** An error that reports a safety violation, as opposed to a lack of progress. */
export class SafetyViolation extends Error {}

/**
 * Reports whether CI may run a failed measure once more. A safety violation is a bug however rarely
 * it occurs, and a deterministic measure would only fail again.
 */
export function mayRetry(measure: Measure, figure: Figure): boolean {
  return figure.bad > 0 && measure.isEndToEnd === true && figure.isUnsafe !== true;
}

/** 12345 as "12,345". */
export function grouped(count: number): string {
  return count.toLocaleString("en");
}

/** Returns "1 wipe" or "2 wipes". */
export function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}

/** Tries one seed after the other, so many at once, until enough were tried or the time is over.
 *  `attempt`: what broke, or null. The first one is always tried. */
export async function trySeeds(
  { target, seconds, seed: first, progress }: Budget,
  { name, unit }: Pick<Measure, "name" | "unit">,
  lanes: number,
  attempt: (seed: number, lane: number) => Promise<string | null>,
): Promise<Pick<Figure, "done" | "bad" | "failures" | "isUnsafe">> {
  const endMs = performance.now() + seconds * 1_000;
  const failures: string[] = [];
  let [begun, done] = [0, 0];
  let isUnsafe = false;
  const describe = (error: unknown): string => {
    isUnsafe ||= error instanceof SafetyViolation;
    return String(error);
  };
  const work = async (lane: number): Promise<void> => {
    while (begun < target && (begun === 0 || performance.now() < endMs)) {
      const seed = first + begun++;
      const broken = await attempt(seed, lane).catch(describe);
      done++;
      if (broken !== null) failures.push(`seed ${seed}: ${broken}${replay(name, seed)}`);
      progress(() => `${done} ${unit}, ${failures.length} failed`);
    }
  };
  await Promise.all(Array.from({ length: Math.min(lanes, target) }, (_, lane) => work(lane)));
  return { done, bad: failures.length, failures, isUnsafe };
}

/** How a failure is seen again. */
export function replay(name: string, seed: number): string {
  return ` (npm run chaos -- --only ${name} --seed ${seed})`;
}
