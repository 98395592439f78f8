/** Formats the results of the fault campaigns for test/SCOREBOARD.md and for the console. */

import { machineText } from "../bench/machine.ts";
import type { Figure, Measure } from "./campaign.ts";

/** A campaign together with the budget and the result of one run. */
export interface Line {
  readonly measure: Measure;
  /** The planned amount of work, in the campaign's unit. */
  readonly target: number;
  /** The time limit of the run in seconds, or Infinity. */
  readonly seconds: number;
  /** The actual duration of the run, which may exceed the time limit. */
  readonly tookSeconds: number;
  readonly seed: number;
  /** The result, or the reason why the campaign was skipped. */
  readonly figure: Figure | string;
  /** The failure of the first attempt, if the campaign was run twice. */
  readonly flakyFailure?: string | undefined;
}

/** The content of test/SCOREBOARD.md. */
export interface Scoreboard {
  readonly commit: string;
  /** The duration of the whole run. */
  readonly minutes: number;
  readonly lines: readonly Line[];
}

/** Returns the whole scoreboard page in Markdown. */
export function renderScoreboard({ commit, minutes, lines }: Scoreboard): string {
  const date = new Date().toISOString().slice(0, 10);
  return [
    "# Scoreboard",
    "",
    "This page shows the results of the fault campaigns. A campaign is a long-running test that",
    "repeats one kind of trial, such as killing a node, and checks that the guarantees still hold.",
    "`npm run chaos` runs all campaigns and generates this page.",
    "",
    `- Commit: ${commit} (measured on ${date})`,
    `- Machine: ${machineText()}`,
    `- Duration: ${minutes} minutes`,
    "",
    "| Campaign | Completed | Verdict |",
    "|---|---|---|",
    ...lines.map(renderRow),
    "",
    ...Object.entries(VERDICTS).map(([verdict, meaning]) => `- **${verdict}:** ${meaning}`),
    "",
    "Testing cannot prove that a failure is impossible. If none of N independent trials fails, the",
    "failure rate is below 3/N with 95% confidence. The sections below state this bound.",
    "",
    "An operation has an *unknown outcome* if the client received neither an acknowledgment nor a",
    "rejection. Its entries must then be in the log either once or not at all.",
    "",
    ...lines.map((line) => renderSection(line, null)),
  ].join("\n");
}

/**
 * Returns the scoreboard `page` with new rows and sections for campaigns that were rerun at
 * `commit`.
 */
export function withLinesAgain(page: string, lines: readonly Line[], commit: string): string {
  const [summary = "", ...sections] = page.split(/\n(?=## )/);
  const rows = summary.split("\n").map((row) => {
    const line = lines.find(({ measure }) => row.startsWith(`| ${cell(measure.title)} |`));
    return line === undefined ? row : renderRow(line);
  });
  const updated = sections.map((section) => {
    const line = lines.find(({ measure }) => section.startsWith(`## ${measure.title}\n`));
    return line === undefined ? section : renderSection(line, commit);
  });
  return [...rows, ...updated].join("\n");
}

/** Returns the command that repeats one campaign with the same time limit and seed. */
function commandOf({ measure, seconds, seed }: Line): string {
  return `npm run chaos -- --only ${measure.name} --seconds ${Math.ceil(seconds)} --seed ${seed}`;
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
export function verdictOf({ figure, target }: Line): keyof typeof VERDICTS {
  if (typeof figure === "string") return "skipped";
  if (figure.bad > 0) return "FAILED";
  if (figure.done === 0) return "no trials";
  if (figure.fallsShort === true) return "too slow";
  return figure.done >= target ? "passed" : "passed so far";
}

/** Returns the result and the coverage of a campaign as one line for the console. */
export function figureText(line: Line): string {
  const { figure } = line;
  return typeof figure === "string" ? figure : `${figure.text} ${coverageText(line, figure)}`;
}

/**
 * Describes how much work was completed, how long all planned work would take, and the upper bound
 * on the failure rate.
 */
function coverageText(line: Line, { done, bad, fallsShort }: Figure): string {
  const { target, tookSeconds } = line;
  const sentences = [`Completed ${completedText(line)}.`];
  if (done > 0 && done < target) {
    const total = duration((tookSeconds * target) / done);
    sentences.push(`All of them would take about ${total} on this machine.`);
  }
  if (bad === 0 && fallsShort !== true && done > 3)
    sentences.push(`With 95% confidence, the failure rate is below ${percent(3 / done)}.`);
  return sentences.join(" ");
}

function completedText({ figure, measure, target }: Line): string {
  const done = typeof figure === "string" ? 0 : figure.done;
  return `${round(done)} of ${round(target)} planned ${measure.unit}`;
}

function renderRow(line: Line): string {
  return `| ${cell(line.measure.title)} | ${completedText(line)} | ${verdictOf(line)} |`;
}

/**
 * Returns the scoreboard section of one campaign.
 *
 * @param commit - The commit of a separate run, or null if the run used the scoreboard's commit.
 */
function renderSection(line: Line, commit: string | null): string {
  const { measure, figure } = line;
  const results =
    typeof figure === "string"
      ? [`- **Result:** ${figure}`]
      : [
          `- **Result:** ${figure.text}`,
          `- **Coverage:** ${coverageText(line, figure)}`,
          ...figure.failures.map((failure) => `- **Problem:** ${failure.split("\n")[0]}`),
        ];
  return [
    `## ${measure.title}`,
    "",
    measure.description,
    "",
    `- **Requirement:** ${measure.demand}`,
    ...results,
    ...(commit === null ? [] : [`- **Commit:** ${commit} (this campaign was rerun separately).`]),
    `- **To repeat:** \`${commandOf(line)}\``,
    "",
  ].join("\n");
}

function duration(seconds: number): string {
  const hours = seconds / 3_600;
  if (hours < 1) return `${Math.ceil(seconds / 60)} min`;
  return `${hours < 10 ? hours.toFixed(1) : Math.round(hours)} h`;
}

function percent(share: number): string {
  return `${(share * 100).toPrecision(2)}%`;
}

function round(count: number): string {
  const digits = count < 100 && !Number.isInteger(count) ? 1 : 0;
  return count.toLocaleString("en", { maximumFractionDigits: digits });
}

function cell(text: string): string {
  return text.replaceAll("|", "\\|").replaceAll("\n", " ");
}
