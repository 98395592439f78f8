/** Formats the results of the fault campaigns for test/SCOREBOARD.md and for the console. */

import { formatMachine } from "../bench/machine.ts";
import type { CampaignResult, Campaign } from "./campaign.ts";

/** A campaign together with the budget and the result of one run. */
export interface CampaignRun {
  readonly campaign: Campaign;
  /** The planned amount of work, in the campaign's unit. */
  readonly target: number;
  /** The time limit of the run in seconds, or Infinity. */
  readonly seconds: number;
  /** The actual duration of the run, which may exceed the time limit. */
  readonly elapsedSeconds: number;
  readonly seed: number;
  /** The result, or the reason why the campaign was skipped. */
  readonly result: CampaignResult | string;
  /** The failure of the first attempt, if the campaign was run twice. */
  readonly flakyFailure?: string | undefined;
}

/** The content of test/SCOREBOARD.md. */
export interface Scoreboard {
  readonly commit: string;
  /** The duration of the whole run. */
  readonly minutes: number;
  readonly runs: readonly CampaignRun[];
}

/** Returns the whole scoreboard page in Markdown. */
export function renderScoreboard({ commit, minutes, runs }: Scoreboard): string {
  const date = new Date().toISOString().slice(0, 10);
  return [
    "# Scoreboard",
    "",
    "This page shows the results of the fault campaigns. A campaign is a long-running test that",
    "repeats one kind of trial, such as killing a node, and checks that the guarantees still hold.",
    "`npm run chaos` runs all campaigns and generates this page.",
    "",
    `- Commit: ${commit} (measured on ${date})`,
    `- Machine: ${formatMachine()}`,
    `- Duration: ${minutes} minutes`,
    "",
    "| Campaign | Completed | Verdict |",
    "|---|---|---|",
    ...runs.map(renderRow),
    "",
    ...Object.entries(VERDICTS).map(([verdict, meaning]) => `- **${verdict}:** ${meaning}`),
    "",
    "Testing cannot prove that a failure is impossible. If none of N independent trials fails, the",
    "failure rate is below 3/N with 95% confidence. The sections below state this bound.",
    "",
    "An operation has an *unknown outcome* if the client received neither an acknowledgment nor a",
    "rejection. Its entries must then be in the log either once or not at all.",
    "",
    ...runs.map((run) => renderSection(run, null)),
  ].join("\n");
}

/**
 * Returns the scoreboard `page` with new rows and sections for campaigns that were rerun at
 * `commit`.
 */
export function updateScoreboard(
  page: string,
  runs: readonly CampaignRun[],
  commit: string,
): string {
  const [summary = "", ...sections] = page.split(/\n(?=## )/);
  const rows = summary.split("\n").map((row) => {
    const run = runs.find(({ campaign }) => row.startsWith(`| ${escapeCell(campaign.title)} |`));
    return run === undefined ? row : renderRow(run);
  });
  const updated = sections.map((section) => {
    const run = runs.find(({ campaign }) => section.startsWith(`## ${campaign.title}\n`));
    return run === undefined ? section : renderSection(run, commit);
  });
  return [...rows, ...updated].join("\n");
}

/** Returns the command that repeats one campaign with the same time limit and seed. */
function formatCommand({ campaign, seconds, seed }: CampaignRun): string {
  return `npm run chaos -- --only ${campaign.name} --seconds ${Math.ceil(seconds)} --seed ${seed}`;
}

/** The verdicts and their meanings. */
export const VERDICTS = {
  passed: "All planned trials were completed, and none failed.",
  "passed so far":
    "No trial failed, but the time ran out before all planned trials were completed. " +
    "A run with a different `--seed` covers more trials.",
  "no trials": "The time ran out before the first trial was completed, so nothing was tested.",
  FAILED: "At least one trial violated the requirement.",
  "too slow": "No guarantee was violated, but a time or a rate missed its target on this machine.",
  skipped: "The campaign needs a tool or a privilege that this machine does not have.",
} as const;

/** Returns the verdict for a run of a campaign. `VERDICTS` explains each verdict. */
export function verdictOf({ result, target }: CampaignRun): keyof typeof VERDICTS {
  if (typeof result === "string") return "skipped";
  if (result.failed > 0) return "FAILED";
  if (result.completed === 0) return "no trials";
  if (result.isTooSlow === true) return "too slow";
  return result.completed >= target ? "passed" : "passed so far";
}

/** Returns the result and the coverage of a campaign as one line for the console. */
export function formatResult(run: CampaignRun): string {
  const { result } = run;
  return typeof result === "string" ? result : `${result.summary} ${formatCoverage(run, result)}`;
}

/**
 * Describes how much work was completed, how long all planned work would take, and the upper bound
 * on the failure rate.
 */
function formatCoverage(
  run: CampaignRun,
  { completed, failed, isTooSlow }: CampaignResult,
): string {
  const { target, elapsedSeconds } = run;
  const sentences = [`Completed ${formatCompleted(run)}.`];
  if (completed > 0 && completed < target) {
    const total = formatDuration((elapsedSeconds * target) / completed);
    sentences.push(`All of them would take about ${total} on this machine.`);
  }
  if (failed === 0 && isTooSlow !== true && completed > 3)
    sentences.push(
      `With 95% confidence, the failure rate is below ${formatPercent(3 / completed)}.`,
    );
  return sentences.join(" ");
}

function formatCompleted({ result, campaign, target }: CampaignRun): string {
  const completed = typeof result === "string" ? 0 : result.completed;
  return `${formatAmount(completed)} of ${formatAmount(target)} planned ${campaign.unit}`;
}

function renderRow(run: CampaignRun): string {
  return `| ${escapeCell(run.campaign.title)} | ${formatCompleted(run)} | ${verdictOf(run)} |`;
}

/**
 * Returns the scoreboard section of one campaign.
 *
 * @param commit - The commit of a separate run, or null if the run used the scoreboard's commit.
 */
function renderSection(run: CampaignRun, commit: string | null): string {
  const { campaign, result } = run;
  const results =
    typeof result === "string"
      ? [`- **Result:** ${result}`]
      : [
          `- **Result:** ${result.summary}`,
          `- **Coverage:** ${formatCoverage(run, result)}`,
          ...result.failures.map((failure) => `- **Problem:** ${failure.split("\n")[0]}`),
        ];
  return [
    `## ${campaign.title}`,
    "",
    campaign.description,
    "",
    `- **Requirement:** ${campaign.requirement}`,
    ...results,
    ...(commit === null ? [] : [`- **Commit:** ${commit} (this campaign was rerun separately).`]),
    `- **To repeat:** \`${formatCommand(run)}\``,
    "",
  ].join("\n");
}

function formatDuration(seconds: number): string {
  const hours = seconds / 3_600;
  if (hours < 1) return `${Math.ceil(seconds / 60)} min`;
  return `${hours < 10 ? hours.toFixed(1) : Math.round(hours)} h`;
}

function formatPercent(share: number): string {
  return `${(share * 100).toPrecision(2)}%`;
}

function formatAmount(count: number): string {
  const digits = count < 100 && !Number.isInteger(count) ? 1 : 0;
  return count.toLocaleString("en", { maximumFractionDigits: digits });
}

function escapeCell(text: string): string {
  return text.replaceAll("|", "\\|").replaceAll("\n", " ");
}
