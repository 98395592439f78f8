/**
 * Formats benchmark results as text, with the median and range of each measurement. Performs no
 * I/O.
 */
import { median } from "../support/quantile.ts";
import { headLines, type Setting } from "./machine.ts";
import type { Ran, Run } from "./runner.ts";

/** The complete results of `npm run bench`, as printed by `--json`. */
export interface Report extends Ran {
  readonly setting: Setting;
  readonly seed: number;
  readonly seconds: number;
}

/** Formats the report: the conditions, a table of measurements, and the verification result. */
export function renderReport({ setting, seed, seconds, runs, failures }: Report): string {
  const rounds = counted(new Set(runs.map(({ round }) => round)).size, "round");
  return [
    ...headLines(setting),
    `workload:   ${setting.work} (seed ${seed}, ${seconds} s per measurement, ${rounds} in random order)`,
    "",
    ...renderTable(runs),
    ...quietLines(runs),
    ...failures.map((failure) => `FAILED: ${failure}`),
    ...(failures.length > 0 ? ["NOT verified: see above"] : verifiedLines(runs)),
  ].join("\n");
}

/** Formats a warning if any run started on a busy machine. Returns no lines otherwise. */
export function quietLines(runs: readonly Run[]): readonly string[] {
  const began = runs.filter(({ isQuiet }) => !isQuiet).length;
  const all = counted(runs.length, "run");
  return began === 0 ? [] : [`${began} of ${all} started while the machine was busy`, ""];
}

function verifiedLines(runs: readonly Run[]): readonly string[] {
  if (runs.length === 0) return ["no run completed"];
  const verified = runs.reduce((sum, run) => sum + run.verified, 0).toLocaleString("en");
  return [
    `verified: all ${verified} acknowledged entries are in the log exactly once, intact and at the right index`,
  ];
}

/**
 * Formats one row per measurement of each scenario. Two executables are compared round by round,
 * because consecutive runs see nearly the same machine conditions.
 */
function renderTable(runs: readonly Run[]): readonly string[] {
  const compares = runs.some(({ isBefore }) => isBefore);
  const beside = (...cells: string[]) => (compares ? cells : []);
  const rows = [["SCENARIO", "METRIC", "MEDIAN (RANGE)", ...beside("BEFORE", "RATIO"), "RUNS"]];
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

/**
 * Formats the median and range of the finite values, such as "41,000 (38,900 .. 42,100)". Returns
 * "-" if no value is finite.
 */
export function spreadText(values: readonly number[]): string {
  const there = values.filter((value) => Number.isFinite(value));
  if (there.length === 0) return "-";
  const [least, most] = [Math.min(...there), Math.max(...there)].map(numberText);
  return numberText(median(there)) + (there.length === 1 ? "" : ` (${least} .. ${most})`);
}

/**
 * Formats a number with about three significant digits. Digits before the decimal point are always
 * kept.
 */
export function numberText(value: number): string {
  const digits = value >= 100 ? 0 : value >= 10 ? 1 : value >= 1 ? 2 : 3;
  return value.toLocaleString("en", { maximumFractionDigits: digits });
}

/** Formats a count with its noun, such as "1 round" or "2 rounds". */
export function counted(count: number, noun: string): string {
  return `${count.toLocaleString("en")} ${noun}${count === 1 ? "" : "s"}`;
}

/**
 * Formats rows as a table with two spaces between columns. The first `textColumns` columns are
 * left-aligned, and the others are right-aligned.
 */
export function aligned(rows: readonly (readonly string[])[], texts: number): readonly string[] {
  const widths = (rows[0] ?? []).map((_, at) =>
    Math.max(...rows.map((cells) => (cells[at] ?? "").length)),
  );
  const padded = (cell: string, at: number) =>
    at < texts ? cell.padEnd(widths[at] ?? 0) : cell.padStart(widths[at] ?? 0);
  return rows.map((cells) => cells.map(padded).join("  ").trimEnd());
}
