/** What the benchmark found, for people: medians and ranges of all rounds. Pure. */
import { median } from "../support/quantile.ts";
import { headLines, type Setting } from "./machine.ts";
import type { Ran, Run } from "./runner.ts";

export interface Report extends Ran {
  readonly setting: Setting;
  readonly seed: number;
  readonly seconds: number;
}

export function renderReport({ setting, seed, seconds, runs, failures }: Report): string {
  const rounds = counted(new Set(runs.map(({ round }) => round)).size, "round");
  return [
    ...headLines(setting),
    `work:       ${setting.work} (seed ${seed}, ${seconds} s of measuring, ${rounds} in random order)`,
    "",
    ...renderTable(runs),
    ...quietLines(runs),
    ...failures.map((failure) => `FAILED: ${failure}`),
    ...(failures.length > 0 ? ["NOT verified: see above"] : verifiedLines(runs)),
  ].join("\n");
}

export function quietLines(runs: readonly Run[]): readonly string[] {
  const began = runs.filter(({ isQuiet }) => !isQuiet).length;
  const all = counted(runs.length, "run");
  return began === 0 ? [] : [`${began} of ${all} began on a machine that was not quiet`, ""];
}

function verifiedLines(runs: readonly Run[]): readonly string[] {
  if (runs.length === 0) return ["nothing was finished"];
  const verified = runs.reduce((sum, run) => sum + run.verified, 0).toLocaleString("en");
  return [
    `verified: all ${verified} acknowledged entries were read back, each once, whole, at its index`,
  ];
}

/** A row for each figure of each scenario. Two executables are compared round by round: the runs of
 *  one round followed each other, and had much the same machine. */
function renderTable(runs: readonly Run[]): readonly string[] {
  const compares = runs.some(({ isBefore }) => isBefore);
  const beside = (...cells: string[]) => (compares ? cells : []);
  const rows = [["SCENARIO", "FIGURE", "MEDIAN (RANGE)", ...beside("BEFORE", "RATIO"), "RUNS"]];
  for (const [scenario, all] of Map.groupBy(runs, (run) => run.scenario)) {
    const own = all.filter(({ isBefore }) => !isBefore);
    const others = own.map(({ round }) => all.find((run) => run.isBefore && run.round === round));
    for (const [at, { name, unit }] of (own[0]?.figures ?? []).entries()) {
      const valueOf = (run: Run | undefined) => run?.figures[at]?.value ?? NaN;
      const [values, before] = [own.map(valueOf), others.map(valueOf)];
      const ratios = values.map((value, round) => value / (before[round] ?? NaN));
      const compared = beside(spreadText(before), spreadText(ratios));
      const measured = `${spreadText(values)} ${unit}`.trim();
      rows.push([at === 0 ? scenario : "", name, measured, ...compared, String(values.length)]);
    }
  }
  return rows.length === 1 ? [] : [...aligned(rows, rows[0]!.length - 1), ""];
}

/** "41,000 (38,900 .. 42,100)" of what was measured; "-" where nothing was. */
export function spreadText(values: readonly number[]): string {
  const there = values.filter((value) => Number.isFinite(value));
  if (there.length === 0) return "-";
  const [least, most] = [Math.min(...there), Math.max(...there)].map(numberText);
  return numberText(median(there)) + (there.length === 1 ? "" : ` (${least} .. ${most})`);
}

/** Three digits that count, or all before the point. */
export function numberText(value: number): string {
  const digits = value >= 100 ? 0 : value >= 10 ? 1 : value >= 1 ? 2 : 3;
  return value.toLocaleString("en", { maximumFractionDigits: digits });
}

/** "1 round", "2 rounds". */
export function counted(count: number, noun: string): string {
  return `${count.toLocaleString("en")} ${noun}${count === 1 ? "" : "s"}`;
}

/** Columns as wide as they must be, two spaces apart: the first `texts` of them to the left, the
 *  others, which are numbers, to the right. */
export function aligned(rows: readonly (readonly string[])[], texts: number): readonly string[] {
  const widths = (rows[0] ?? []).map((_, at) =>
    Math.max(...rows.map((cells) => (cells[at] ?? "").length)),
  );
  const padded = (cell: string, at: number) =>
    at < texts ? cell.padEnd(widths[at] ?? 0) : cell.padStart(widths[at] ?? 0);
  return rows.map((cells) => cells.map(padded).join("  ").trimEnd());
}
