/**
 * `npm run chaos`: runs the fault campaigns and writes test/SCOREBOARD.md.
 *
 *     npm run chaos                              run all campaigns, for one hour in total
 *     npm run chaos -- --minutes 10              run all campaigns, for ten minutes in total
 *     npm run chaos -- --ci                      do a fixed amount of work, without a time limit
 *     npm run chaos -- --only kill --seconds 30  run some campaigns (NAME,NAME), for 30 s each
 *     --again                                    with --only: update those parts of the scoreboard
 *     --seed 7                                   the first seed (default 1); see also `npm run explore`
 *     --json FILE                                also write the results to FILE as JSON
 *
 * Campaigns that measure speed or need two cores run first, one at a time. The others then run two
 * at a time. Time that a campaign does not use goes to the later ones. Each campaign runs in its
 * own process. `--ci` and `--only` do not write the scoreboard, unless `--again` is given.
 *
 * The exit code is 1 if a campaign failed or completed no trial, 2 for invalid usage, and 130 after
 * Ctrl-C.
 *
 * With `--ci` and the environment variable CI, a campaign on real processes that fails is run once
 * more and reported as flaky if it then passes. A safety violation is never retried.
 */

import { readFileSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { commitHere } from "../bench/machine.ts";
import { GATE_SEED } from "../runner/seeds.ts";
import { type Figure, mayRetry, type Measure } from "./campaign.ts";
import { ALONE, BESIDE, MEASURES } from "./schedule.ts";
import { OwnProcess, progressFile } from "./campaign-process.ts";
import {
  figureText,
  renderScoreboard,
  VERDICTS,
  verdictOf,
  withLinesAgain,
  type Line,
} from "./scoreboard.ts";
import { answer, lengthOf, namesOf, wholeOf } from "../support/command-line.ts";

const HOUR_MINUTES = 60;
/** The time after which a campaign without a time limit is considered to hang. */
const HANG_SECONDS = 600;
/**
 * The time that a campaign gets after its time limit to finish the trials in progress. A campaign
 * that takes longer is considered to hang.
 */
const LATE_SECONDS_MAX = 180;
const SELF = fileURLToPath(import.meta.url);
const PAGE = fileURLToPath(new URL("../SCOREBOARD.md", import.meta.url));
/** How often a campaign process writes its progress to a file. */
const WRITTEN_EVERY_MS = 1_000;
const SAID_EVERY_MS = 5_000;
/** The exit codes that a shell reports for a process killed by each signal. */
const SIGNAL_CODES = { SIGHUP: 129, SIGINT: 130, SIGTERM: 143 } as const;

interface Asked {
  readonly wanted: readonly Measure[];
  /** The time limit of the whole run, or null if it has none. */
  readonly minutes: number | null;
  /** The time limit of each campaign, or null to give each its share of `minutes`. */
  readonly seconds: number | null;
  readonly seed: number;
  /** True to use the small targets for CI instead of the targets for a one-hour run. */
  readonly small: boolean;
  /**
   * Whether to write the whole scoreboard, update only the selected campaigns, or (if null) leave
   * the scoreboard unchanged.
   */
  readonly page: "whole" | "again" | null;
  readonly json?: string;
  readonly figure?: string;
  readonly target?: string;
}

await answer(
  import.meta.url,
  () => {
    const asked = typed();
    const { figure, target } = asked;
    if (figure === undefined) return new Proof(asked).run();
    return runOne(asked, figure, lengthOf("--target", target ?? ""));
  },
  () => `\nCampaigns:\n\n${MEASURES.map(renderMeasure).join("\n")}`,
);

function typed(): Asked {
  const { values } = parseArgs({
    options: {
      minutes: { type: "string" },
      ci: { type: "boolean", default: false },
      only: { type: "string" },
      again: { type: "boolean", default: false },
      seconds: { type: "string" },
      seed: { type: "string" },
      json: { type: "string" },
      /**
       * Internal option. It makes this process run one campaign and write the result to this file.
       */
      figure: { type: "string" },
      target: { type: "string" },
    },
  });
  const { ci, only, again, seed } = values;
  const known = MEASURES.map(({ name }) => name);
  const names = only === undefined ? known : namesOf("--only", only, known);
  const minutes = values.minutes === undefined ? null : lengthOf("--minutes", values.minutes);
  const seconds = values.seconds === undefined ? null : lengthOf("--seconds", values.seconds);
  return {
    ...values,
    wanted: MEASURES.filter(({ name }) => names.includes(name)),
    minutes: minutes ?? (ci || seconds !== null ? null : HOUR_MINUTES),
    seconds,
    seed: seed === undefined ? GATE_SEED : wholeOf("--seed", seed),
    small: ci,
    // A CI run or a run of selected campaigns must not replace the results of a full run.
    page: again ? "again" : only === undefined && !ci ? "whole" : null,
  };
}

function renderMeasure({ name, title, unavailable }: Measure): string {
  const reason = unavailable?.() ?? null;
  return `    ${name.padEnd(14)} ${title}${reason === null ? "" : ` (cannot run on this machine: ${reason})`}`;
}

/** Runs the selected campaigns, each in a child process, and reports their results. */
class Proof {
  readonly #asked: Asked;
  readonly #startedMs = performance.now();
  readonly #lines: Line[] = [];
  readonly #running = new Set<OwnProcess>();
  #begun = 0;
  #signal: keyof typeof SIGNAL_CODES | null = null;

  constructor(asked: Asked) {
    this.#asked = asked;
    for (const signal of ["SIGHUP", "SIGINT", "SIGTERM"] as const)
      process.on(signal, () => this.#interrupt(signal));
  }

  async run(): Promise<number> {
    const { wanted, minutes, seconds, seed, json, page } = this.#asked;
    // Read the commit now, because the checkout may change while the campaigns are running.
    const commit = commitHere();
    const total = minutes === null ? "no time limit" : `time limit: ${minutes} min in total`;
    const time = seconds === null ? total : `time limit: ${seconds} s each`;
    console.log(`campaigns: ${wanted.length}; ${time}; seed: ${seed}`);
    await this.#runList(ALONE, this.#minutesBeside);
    await Promise.all(BESIDE.map((list) => this.#runList(list, 0)));
    const lines = this.#lines.toSorted(
      (a, b) => MEASURES.indexOf(a.measure) - MEASURES.indexOf(b.measure),
    );
    tell(lines);
    if (json !== undefined) writeFileSync(json, asJson(lines));
    if (this.#signal !== null) return this.#tellInterrupted(this.#signal);
    if (page !== null) {
      const took = Math.round((performance.now() - this.#startedMs) / 60_000);
      const text =
        page === "whole"
          ? renderScoreboard({ commit, minutes: took, lines })
          : withLinesAgain(readFileSync(PAGE, "utf8"), lines, commit);
      writeFileSync(PAGE, text);
      console.log("Wrote test/SCOREBOARD.md.");
    }
    const bad = new Set(["FAILED", "no trials"]);
    return lines.some((line) => bad.has(verdictOf(line))) ? 1 : 0;
  }

  /**
   * Runs the selected campaigns of a list one at a time.
   *
   * @param laterMinutes - The planned minutes of the campaigns that run after this list.
   */
  async #runList(list: readonly Measure[], later: number): Promise<void> {
    const { wanted, seconds } = this.#asked;
    for (const [at, next] of list.entries()) {
      if (!wanted.includes(next)) continue;
      if (this.#signal !== null) return;
      const toCome = this.#minutesOf(list.slice(at)) + later;
      await this.#runMeasure(next, seconds ?? this.#shareOf(next, toCome));
    }
  }

  /**
   * Returns a campaign's time limit in seconds. The campaign gets extra time if earlier campaigns
   * finished early, but never less than its planned share.
   *
   * @param remainingMinutes - The planned minutes of this campaign and all later campaigns.
   */
  #shareOf({ minutes }: Measure, toCome: number): number {
    if (this.#asked.minutes === null) return Infinity;
    const allS = this.#asked.minutes * 60;
    const leftS = allS - (performance.now() - this.#startedMs) / 1_000;
    const all = this.#minutesOf(ALONE) + this.#minutesBeside;
    return minutes * Math.max(allS / all, leftS / toCome);
  }

  get #minutesBeside(): number {
    return Math.max(...BESIDE.map((list) => this.#minutesOf(list)));
  }

  #minutesOf(list: readonly Measure[]): number {
    const wanted = list.filter((measure) => this.#asked.wanted.includes(measure));
    return wanted.reduce((sum, { minutes }) => sum + minutes, 0);
  }

  async #runMeasure(measure: Measure, seconds: number): Promise<void> {
    const { seed, small } = this.#asked;
    const target = small ? measure.targets.ci : measure.targets.hour;
    this.#begun += 1;
    const reason = measure.unavailable?.() ?? null;
    const startedMs = performance.now();
    const add = (figure: Figure | string, flakyFailure?: string): void => {
      const tookSeconds = (performance.now() - startedMs) / 1_000;
      this.#add({ measure, target, seconds, tookSeconds, seed, figure, flakyFailure });
    };
    if (reason !== null) return add(`This campaign cannot run on this machine: ${reason}.`);
    const first = await this.#runProcess(measure, target, seconds);
    if (first === null) return;
    if (!small || !process.env["CI"] || !mayRetry(measure, first)) return add(first);
    console.log(`${"retrying".padEnd(13)} ${measure.title}:\n${first.failures.join("\n")}`);
    const second = await this.#runProcess(measure, target, seconds);
    if (second !== null) add(second, first.failures[0] ?? first.text);
  }

  /** Runs a campaign in a child process. Returns null if the user interrupted the run. */
  async #runProcess(measure: Measure, target: number, seconds: number): Promise<Figure | null> {
    const hasBudget = Number.isFinite(seconds);
    const own = new OwnProcess(measure.name, SELF, [
      ...["--only", measure.name, "--seed", String(this.#asked.seed), "--target", String(target)],
      ...(hasBudget ? ["--seconds", seconds.toFixed(3)] : []),
    ]);
    this.#running.add(own);
    const figure = await own.figure(hasBudget ? seconds + LATE_SECONDS_MAX : HANG_SECONDS);
    this.#running.delete(own);
    if (typeof figure !== "string") return figure;
    if (this.#signal === null) return broken(figure);
    const said = own.said === "" ? "no progress was reported" : own.said;
    console.log(`${"stopped".padEnd(13)} ${measure.title}: ${said}`);
    return null;
  }

  #add(line: Line): void {
    this.#lines.push(line);
    console.log(`${verdictOf(line).padEnd(13)} ${line.measure.title}: ${figureText(line)}`);
  }

  #interrupt(signal: keyof typeof SIGNAL_CODES): void {
    if (this.#signal === null)
      console.error(`\n${signal}: stopping the running campaigns and cleaning up`);
    this.#signal ??= signal;
    for (const own of this.#running) own.interrupt(signal);
  }

  #tellInterrupted(signal: keyof typeof SIGNAL_CODES): number {
    const done = this.#lines.length;
    const unbegun = this.#asked.wanted.length - this.#begun;
    const seconds = Math.round((performance.now() - this.#startedMs) / 1_000);
    console.log(
      `interrupted by ${signal} after ${seconds} s: ${done} campaigns completed, ` +
        `${this.#begun - done} stopped, ${unbegun} not started; the scoreboard was not written`,
    );
    return SIGNAL_CODES[signal];
  }
}

function tell(lines: readonly Line[]): void {
  for (const { figure } of lines) {
    if (typeof figure !== "string") for (const failure of figure.failures) console.log(failure);
  }
  for (const [verdict, meaning] of Object.entries(VERDICTS)) {
    const count = lines.filter((line) => verdictOf(line) === verdict).length;
    if (count > 0) console.log(`${count} ${verdict}. ${meaning}`);
  }
}

function asJson(lines: readonly Line[]): string {
  const plain = lines.map((line) => ({
    name: line.measure.name,
    verdict: verdictOf(line),
    figure: line.figure,
    flakyFailure: line.flakyFailure,
  }));
  return JSON.stringify(plain, null, 2);
}

function broken(what: string): Figure {
  return { done: 0, bad: 1, text: what, failures: [what] };
}

/**
 * Runs one campaign in this process, which is a child of the runner, and writes the result to
 * `file`.
 */
async function runOne(
  { wanted, seconds, seed }: Asked,
  file: string,
  target: number,
): Promise<number> {
  const [measure] = wanted;
  if (measure === undefined) throw new Error("no campaign was specified");
  let [writtenMs, saidMs] = [-Infinity, -Infinity];
  const progress = (text: () => string): void => {
    const nowMs = performance.now();
    if (nowMs - writtenMs < WRITTEN_EVERY_MS) return;
    writtenMs = nowMs;
    writeFileSync(progressFile(file), text());
    if (nowMs - saidMs < SAID_EVERY_MS) return;
    saidMs = nowMs;
    if (!process.env["CI"]) console.error(`  ${measure.name}: ${text()}`);
  };
  const figure = await measure.run({ target, seconds: seconds ?? Infinity, seed, progress });
  writeFileSync(file, JSON.stringify(figure));
  // Exit explicitly, because a campaign may leave timers running.
  return process.exit(0);
}
