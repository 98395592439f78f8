/** The scoreboard as text: what was demanded, what was reached, where, and how to see it again. */

import { machineText } from "../bench/machine.ts";
import type { Figure, Measure } from "./measure.ts";

/** One line: a measure and what became of it. */
export interface Line {
  readonly measure: Measure;
  /** How much was asked. */
  readonly target: number;
  /** Its share of the time. */
  readonly seconds: number;
  /** What it used of it, or beyond it. */
  readonly tookSeconds: number;
  readonly seed: number;
  /** A string is the reason why it was not measured. */
  readonly figure: Figure | string;
  /** The failure of the first attempt, if the measure was run twice. */
  readonly flakyFailure?: string | undefined;
}

export interface Scoreboard {
  readonly commit: string;
  readonly minutes: number;
  readonly lines: readonly Line[];
}

/** The whole page, in Markdown. */
export function renderScoreboard({ commit, minutes, lines }: Scoreboard): string {
  return [
    "# Scoreboard",
    "",
    "Written by `npm run prove`, which runs everything below again. Nothing here is typed by hand.",
    "In brackets stands how much was done of what was asked. `bad < 1%`: nothing bad was seen in so many",
    "tries that with 95% confidence less than 1% of all would be (3/N for N tries).",
    "`all take 2 h`: so long would all that was asked take on this machine. An outcome is unknown when a",
    "client was told neither yes nor no: its entry may be in the log once, or not at all.",
    "",
    `Commit ${commit}, ${new Date().toISOString().slice(0, 10)}, ${machineText()};`,
    `${minutes} minutes in all.`,
    "",
    "| measure | demand | asked | reached | verdict |",
    "|---|---|---|---|---|",
    ...lines.map(renderLine),
    "",
    ...Object.entries(VERDICTS).map(([verdict, meaning]) => `- ${verdict}: ${meaning}`),
    "",
    "## How to see a line again",
    "",
    ...lines.map((line) => `- ${line.measure.title}: \`${commandOf(line)}\``),
    "",
    ...failureLines(lines),
  ].join("\n");
}

/** The page with these lines measured again, each with the commit that it is of. */
export function withLinesAgain(page: string, lines: readonly Line[], commit: string): string {
  const rows = lines.reduce((before, line) => {
    const { title, name } = line.measure;
    const row = `${renderLine(line).slice(0, -2)}, alone at ${commit} |`;
    return before.flatMap((text) => {
      if (text.startsWith(`| ${cell(title)} |`)) return [row];
      if (text.startsWith(`- ${title}: `)) return [`- ${title}: \`${commandOf(line)}\``];
      return text.startsWith("- ") && text.match(/--only ([\w-]+)/)?.[1] === name ? [] : [text];
    });
  }, page.split("\n"));
  return rows.join("\n");
}

/** The command that repeats one line for as long. */
function commandOf({ measure, seconds, seed }: Line): string {
  return `npm run prove -- --only ${measure.name} --seconds ${Math.ceil(seconds)} --seed ${seed}`;
}

/** The last column, and what it says. */
export const VERDICTS = {
  ok: "what was asked was reached, and nothing broke",
  "ok so far":
    "nothing broke, and the time was over before what was asked was reached; " +
    "another machine takes another part of it with another `--seed`",
  "nothing tried": "not one try was finished in this time: that proves nothing; give it more",
  BROKEN: "a promise was broken",
  "falls short": "nothing broke, but a time or a rate misses its demand on this machine",
  "not measured": "this machine lacks what it needs",
} as const;

export function verdictOf({ figure, target }: Line): keyof typeof VERDICTS {
  if (typeof figure === "string") return "not measured";
  if (figure.bad > 0) return "BROKEN";
  if (figure.done === 0) return "nothing tried";
  if (figure.fallsShort === true) return "falls short";
  return figure.done >= target ? "ok" : "ok so far";
}

/** The figure, how far it went, its upper bound, and how long the whole would take. */
export function figureText({ figure, measure, target, tookSeconds }: Line): string {
  if (typeof figure === "string") return figure;
  const isClean = figure.bad === 0 && figure.fallsShort !== true;
  const bound = isClean && figure.done > 3 ? `; bad < ${percent(3 / figure.done)}` : "";
  const isUnfinished = figure.done > 0 && figure.done < target;
  const all = isUnfinished ? `; all take ${duration((tookSeconds * target) / figure.done)}` : "";
  return `${figure.text} (${round(figure.done)} of ${round(target)} ${measure.unit}${bound}${all})`;
}

function renderLine(line: Line): string {
  const { measure, target } = line;
  const asked = `${round(target)} ${measure.unit}`;
  return `| ${cell(measure.title)} | ${cell(measure.demand)} | ${asked} | ${cell(figureText(line))} | ${verdictOf(line)} |`;
}

function failureLines(lines: readonly Line[]): string[] {
  const failures = lines.flatMap(({ figure }) =>
    typeof figure === "string" ? [] : figure.failures,
  );
  if (failures.length === 0) return [];
  const first = failures.map((failure) => `- ${failure.split("\n")[0]}`);
  return ["## What broke or fell short", "", ...first, ""];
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
