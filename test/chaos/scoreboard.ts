/** Formats the results of the fault campaigns for test/SCOREBOARD.md and for the console. */

import { formatMachine } from "../bench/machine.ts";
import type { CampaignResult, Campaign } from "./campaign.ts";

/** A campaign together with the budget and the result of one run. */
export interface CampaignRun {
  readonly campaign: Campaign;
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
  /** The result of `formatSocketBuffers`. */
  readonly socketBuffers: string;
  /** The duration of the whole run. */
  readonly minutes: number;
  readonly runs: readonly CampaignRun[];
}

/** Returns the whole scoreboard page in Markdown. */
export function renderScoreboard({ commit, socketBuffers, minutes, runs }: Scoreboard): string {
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
    `- Socket buffers: ${socketBuffers}`,
    `- Duration: ${minutes} minutes`,
    "",
    "| Campaign | What ran | Verdict |",
    "|---|---|---|",
    ...runs.map(renderRow),
    "",
    ...Object.entries(VERDICTS).map(([verdict, meaning]) => `- **${verdict}:** ${meaning}`),
    "",
    "The counts say what ran. They give no failure rate, because the trials are not independent:",
    "they share one machine, and many of them share a cluster.",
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
  passed: "No trial violated the requirement.",
  "no trials": "The time ran out before the first trial was completed, so nothing was tested.",
  FAILED: "At least one trial violated the requirement.",
  "too slow": "No guarantee was violated, but a time or a rate missed its target on this machine.",
  skipped: "The campaign needs a tool or a privilege that this machine does not have.",
} as const;

/** Returns the verdict for a run of a campaign. `VERDICTS` explains each verdict. */
export function verdictOf({ result }: CampaignRun): keyof typeof VERDICTS {
  if (typeof result === "string") return "skipped";
  if (result.failed > 0) return "FAILED";
  if (result.completed === 0) return "no trials";
  return result.isTooSlow === true ? "too slow" : "passed";
}

/** Returns the result of a campaign and the amount of work as one line for the console. */
export function formatResult(run: CampaignRun): string {
  const { result } = run;
  return typeof result === "string" ? result : `${result.summary} Ran ${formatCompleted(run)}.`;
}

/** Formats the amount of work and its duration, such as "200 kills in 3 min". */
function formatCompleted({ result, campaign, elapsedSeconds }: CampaignRun): string {
  if (typeof result === "string") return "nothing";
  return `${formatAmount(result.completed)} ${campaign.unit} in ${formatDuration(elapsedSeconds)}`;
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
  return seconds < 120 ? `${Math.round(seconds)} s` : `${Math.round(seconds / 60)} min`;
}

function formatAmount(count: number): string {
  const digits = count < 100 && !Number.isInteger(count) ? 1 : 0;
  return count.toLocaleString("en", { maximumFractionDigits: digits });
}

function escapeCell(text: string): string {
  return text.replaceAll("|", "\\|").replaceAll("\n", " ");
}
