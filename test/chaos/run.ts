/**
 * `npm run chaos`: runs the fault campaigns and writes test/SCOREBOARD.md.
 *
 *     npm run chaos                              run all campaigns, for one hour in total
 *     npm run chaos -- --minutes 10              run all campaigns, for ten minutes in total
 *     npm run chaos -- --ci                      do a fixed amount of work, without a time limit
 *     npm run chaos -- --only kill --seconds 30  run some campaigns (NAME,NAME), for 30 s each
 *     --again                                    with --only: update those parts of the scoreboard
 *     --scale 0.25                               multiply the target of each campaign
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
 * With `--ci` and the environment variable CI, a campaign is run once more if its only failure is
 * that a new cluster did not start in time. It is reported as flaky if it then passes.
 */

import { readFileSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { currentCommit, formatSocketBuffers } from "../bench/machine.ts";
import isolateExecutable from "../runner/isolate-executable.ts";
import { GATE_SEED } from "../runner/seeds.ts";
import { type CampaignResult, mayRetry, type Campaign } from "./campaign.ts";
import { SERIAL_CAMPAIGNS, PARALLEL_GROUPS, CAMPAIGNS } from "./schedule.ts";
import { CampaignProcess, progressFile } from "./campaign-process.ts";
import {
  formatResult,
  renderScoreboard,
  VERDICTS,
  verdictOf,
  updateScoreboard,
  type CampaignRun,
} from "./scoreboard.ts";
import {
  runScript,
  parsePositiveNumber,
  parseNames,
  parseInteger,
} from "../support/command-line.ts";

const HOUR_MINUTES = 60;
/**
 * How much longer than its share of an hour a campaign without a time limit may take, before it is
 * considered to hang.
 */
const HANG_TIMEOUT_SECONDS = 1_200;
/**
 * The time that a campaign gets after its time limit to finish the trials in progress. A campaign
 * that takes longer is considered to hang.
 */
const MAX_OVERRUN_SECONDS = 180;
const SCRIPT_PATH = fileURLToPath(import.meta.url);
const SCOREBOARD_PATH = fileURLToPath(new URL("../SCOREBOARD.md", import.meta.url));
/** How often a campaign process writes its progress to a file. */
const PROGRESS_WRITE_INTERVAL_MS = 1_000;
const PROGRESS_PRINT_INTERVAL_MS = 5_000;
/** The exit codes that a shell reports for a process killed by each signal. */
const SIGNAL_EXIT_CODES = { SIGHUP: 129, SIGINT: 130, SIGTERM: 143 } as const;

interface RunOptions {
  readonly selected: readonly Campaign[];
  /** The time limit of the whole run, or null if it has none. */
  readonly minutes: number | null;
  /** The time limit of each campaign, or null to give each its share of `minutes`. */
  readonly seconds: number | null;
  readonly seed: number;
  /** True to use the small targets for CI instead of the targets for a one-hour run. */
  readonly usesCiTargets: boolean;
  /** The factor by which the target of each campaign is multiplied. */
  readonly scale: number;
  /**
   * Whether to write the whole scoreboard, update only the selected campaigns, or (if null) leave
   * the scoreboard unchanged.
   */
  readonly scoreboardMode: "whole" | "again" | null;
  readonly json?: string;
  /** The file for the result. It is set only in the child process that runs one campaign. */
  readonly resultFile?: string | undefined;
  readonly target?: string;
}

await runScript(
  import.meta.url,
  () => {
    const options = parseOptions();
    const { resultFile, target } = options;
    if (resultFile === undefined) {
      process.once("exit", isolateExecutable());
      return new CampaignRunner(options).run();
    }
    return runInChild(options, resultFile, parsePositiveNumber("--target", target ?? ""));
  },
  () => `\nCampaigns:\n\n${CAMPAIGNS.map(formatHelpLine).join("\n")}`,
);

function parseOptions(): RunOptions {
  const { values } = parseArgs({
    options: {
      minutes: { type: "string" },
      ci: { type: "boolean", default: false },
      only: { type: "string" },
      again: { type: "boolean", default: false },
      seconds: { type: "string" },
      scale: { type: "string", default: "1" },
      seed: { type: "string" },
      json: { type: "string" },
      /**
       * Internal option. It makes this process run one campaign and write the result to this file.
       */
      "result-file": { type: "string" },
      target: { type: "string" },
    },
  });
  const { ci, only, again, seed } = values;
  const known = CAMPAIGNS.map(({ name }) => name);
  const names = only === undefined ? known : parseNames("--only", only, known);
  const minutes =
    values.minutes === undefined ? null : parsePositiveNumber("--minutes", values.minutes);
  const seconds =
    values.seconds === undefined ? null : parsePositiveNumber("--seconds", values.seconds);
  return {
    ...values,
    resultFile: values["result-file"],
    selected: CAMPAIGNS.filter(({ name }) => names.includes(name)),
    minutes: minutes ?? (ci || seconds !== null ? null : HOUR_MINUTES),
    seconds,
    seed: seed === undefined ? GATE_SEED : parseInteger("--seed", seed),
    usesCiTargets: ci,
    scale: parsePositiveNumber("--scale", values.scale),
    // A CI run or a run of selected campaigns must not replace the results of a full run.
    scoreboardMode: again ? "again" : only === undefined && !ci ? "whole" : null,
  };
}

function formatHelpLine({ name, title, skipReason }: Campaign): string {
  const reason = skipReason?.() ?? null;
  return `    ${name.padEnd(14)} ${title}${reason === null ? "" : ` (cannot run on this machine: ${reason})`}`;
}

/** Runs the selected campaigns, each in a child process, and reports their results. */
class CampaignRunner {
  readonly #options: RunOptions;
  readonly #startedMs = performance.now();
  readonly #runs: CampaignRun[] = [];
  readonly #running = new Set<CampaignProcess>();
  #startedCount = 0;
  #signal: keyof typeof SIGNAL_EXIT_CODES | null = null;

  constructor(options: RunOptions) {
    this.#options = options;
    for (const signal of ["SIGHUP", "SIGINT", "SIGTERM"] as const)
      process.on(signal, () => this.#interrupt(signal));
  }

  async run(): Promise<number> {
    const { selected, minutes, seconds, seed, json, scoreboardMode } = this.#options;
    // Read the commit now, because the checkout may change while the campaigns are running.
    const commit = currentCommit();
    const socketBuffers = await formatSocketBuffers();
    const total = minutes === null ? "no time limit" : `time limit: ${minutes} min in total`;
    const time = seconds === null ? total : `time limit: ${seconds} s each`;
    console.log(`campaigns: ${selected.length}; ${time}; seed: ${seed}`);
    await this.#runList(SERIAL_CAMPAIGNS, this.#parallelMinutes);
    await Promise.all(PARALLEL_GROUPS.map((list) => this.#runList(list, 0)));
    const runs = this.#runs.toSorted(
      (a, b) => CAMPAIGNS.indexOf(a.campaign) - CAMPAIGNS.indexOf(b.campaign),
    );
    printSummary(runs);
    if (json !== undefined) writeFileSync(json, formatJson(runs));
    if (this.#signal !== null) return this.#reportInterruption(this.#signal);
    if (scoreboardMode !== null) {
      const elapsedMinutes = Math.round((performance.now() - this.#startedMs) / 60_000);
      const text =
        scoreboardMode === "whole"
          ? renderScoreboard({ commit, socketBuffers, minutes: elapsedMinutes, runs })
          : updateScoreboard(readFileSync(SCOREBOARD_PATH, "utf8"), runs, commit);
      writeFileSync(SCOREBOARD_PATH, text);
      console.log("Wrote test/SCOREBOARD.md.");
    }
    const failingVerdicts = new Set(["FAILED", "no trials"]);
    return runs.some((run) => failingVerdicts.has(verdictOf(run))) ? 1 : 0;
  }

  /**
   * Runs the selected campaigns of a list one at a time.
   *
   * @param laterMinutes - The planned minutes of the campaigns that run after this list.
   */
  async #runList(list: readonly Campaign[], laterMinutes: number): Promise<void> {
    const { selected, seconds } = this.#options;
    for (const [position, campaign] of list.entries()) {
      if (!selected.includes(campaign)) continue;
      if (this.#signal !== null) return;
      const remainingMinutes = this.#minutesOf(list.slice(position)) + laterMinutes;
      await this.#runCampaign(campaign, seconds ?? this.#timeLimitOf(campaign, remainingMinutes));
    }
  }

  /**
   * Returns a campaign's time limit in seconds. The campaign gets extra time if earlier campaigns
   * finished early, but never less than its planned share.
   *
   * @param remainingMinutes - The planned minutes of this campaign and all later campaigns.
   */
  #timeLimitOf({ minutes }: Campaign, remainingMinutes: number): number {
    if (this.#options.minutes === null) return Infinity;
    const totalSeconds = this.#options.minutes * 60;
    const remainingSeconds = totalSeconds - (performance.now() - this.#startedMs) / 1_000;
    const plannedMinutes = this.#minutesOf(SERIAL_CAMPAIGNS) + this.#parallelMinutes;
    return minutes * Math.max(totalSeconds / plannedMinutes, remainingSeconds / remainingMinutes);
  }

  get #parallelMinutes(): number {
    return Math.max(...PARALLEL_GROUPS.map((list) => this.#minutesOf(list)));
  }

  #minutesOf(list: readonly Campaign[]): number {
    const selected = list.filter((campaign) => this.#options.selected.includes(campaign));
    return selected.reduce((sum, { minutes }) => sum + minutes, 0);
  }

  async #runCampaign(campaign: Campaign, seconds: number): Promise<void> {
    const { seed, scale, usesCiTargets } = this.#options;
    const target = scale * (usesCiTargets ? campaign.targets.ci : campaign.targets.hour);
    this.#startedCount += 1;
    const reason = campaign.skipReason?.() ?? null;
    const startedMs = performance.now();
    const add = (result: CampaignResult | string, flakyFailure?: string): void => {
      const elapsedSeconds = (performance.now() - startedMs) / 1_000;
      this.#add({ campaign, seconds, elapsedSeconds, seed, result, flakyFailure });
    };
    if (reason !== null) return add(`This campaign cannot run on this machine: ${reason}.`);
    const first = await this.#runProcess(campaign, target, seconds);
    if (first === null) return;
    if (!usesCiTargets || !process.env["CI"] || !mayRetry(campaign, first)) return add(first);
    console.log(`${"retrying".padEnd(13)} ${campaign.title}:\n${first.failures.join("\n")}`);
    const second = await this.#runProcess(campaign, target, seconds);
    if (second !== null) add(second, first.failures[0] ?? first.summary);
  }

  /** Runs a campaign in a child process. Returns null if the user interrupted the run. */
  async #runProcess(
    campaign: Campaign,
    target: number,
    seconds: number,
  ): Promise<CampaignResult | null> {
    const hasBudget = Number.isFinite(seconds);
    const child = new CampaignProcess(campaign.name, SCRIPT_PATH, [
      ...[
        "--only",
        campaign.name,
        "--seed",
        String(this.#options.seed),
        "--target",
        String(target),
      ],
      ...(hasBudget ? ["--seconds", seconds.toFixed(3)] : []),
    ]);
    this.#running.add(child);
    const result = await child.waitForResult(
      hasBudget ? seconds + MAX_OVERRUN_SECONDS : campaign.minutes * 60 + HANG_TIMEOUT_SECONDS,
    );
    this.#running.delete(child);
    if (typeof result !== "string") return result;
    if (this.#signal === null) return failedResult(result);
    const progress = child.lastProgress === "" ? "no progress was reported" : child.lastProgress;
    console.log(`${"stopped".padEnd(13)} ${campaign.title}: ${progress}`);
    return null;
  }

  #add(run: CampaignRun): void {
    this.#runs.push(run);
    const { campaign, result } = run;
    console.log(`${verdictOf(run).padEnd(13)} ${campaign.title}: ${formatResult(run)}`);
    if (typeof result !== "string") for (const failure of result.failures) console.log(failure);
  }

  #interrupt(signal: keyof typeof SIGNAL_EXIT_CODES): void {
    if (this.#signal === null)
      console.error(`\n${signal}: stopping the running campaigns and cleaning up`);
    this.#signal ??= signal;
    for (const child of this.#running) child.interrupt(signal);
  }

  #reportInterruption(signal: keyof typeof SIGNAL_EXIT_CODES): number {
    const completed = this.#runs.length;
    const notStarted = this.#options.selected.length - this.#startedCount;
    const seconds = Math.round((performance.now() - this.#startedMs) / 1_000);
    console.log(
      `interrupted by ${signal} after ${seconds} s: ${completed} campaigns completed, ` +
        `${this.#startedCount - completed} stopped, ${notStarted} not started; the scoreboard was not written`,
    );
    return SIGNAL_EXIT_CODES[signal];
  }
}

function printSummary(runs: readonly CampaignRun[]): void {
  for (const [verdict, meaning] of Object.entries(VERDICTS)) {
    const count = runs.filter((run) => verdictOf(run) === verdict).length;
    if (count > 0) console.log(`${count} ${verdict}. ${meaning}`);
  }
}

function formatJson(runs: readonly CampaignRun[]): string {
  const plain = runs.map((run) => ({
    name: run.campaign.name,
    verdict: verdictOf(run),
    result: run.result,
    flakyFailure: run.flakyFailure,
  }));
  return JSON.stringify(plain, null, 2);
}

function failedResult(reason: string): CampaignResult {
  return { completed: 0, failed: 1, summary: reason, failures: [reason] };
}

/**
 * Runs one campaign in this process, which is a child of the runner, and writes the result to
 * `file`.
 */
async function runInChild(
  { selected, seconds, seed }: RunOptions,
  file: string,
  target: number,
): Promise<number> {
  const [campaign] = selected;
  if (campaign === undefined) throw new Error("no campaign was specified");
  let [writtenMs, printedMs] = [-Infinity, -Infinity];
  const progress = (text: () => string): void => {
    const nowMs = performance.now();
    if (nowMs - writtenMs < PROGRESS_WRITE_INTERVAL_MS) return;
    writtenMs = nowMs;
    writeFileSync(progressFile(file), text());
    if (nowMs - printedMs < PROGRESS_PRINT_INTERVAL_MS) return;
    printedMs = nowMs;
    if (!process.env["CI"]) console.error(`  ${campaign.name}: ${text()}`);
  };
  const result = await campaign.run({ target, seconds: seconds ?? Infinity, seed, progress });
  writeFileSync(file, JSON.stringify(result));
  // Exit explicitly, because a campaign may leave timers running.
  return process.exit(0);
}
