/**
 * Formats benchmark results as text, with the median and range of each measurement. Performs no
 * I/O.
 */
import { median } from "../support/quantile.ts";
import { formatConditions, type BenchConditions } from "./machine.ts";
import type { BenchResults, ScenarioRun } from "./runner.ts";

/** The complete results of `npm run bench`, as printed by `--json`. */
export interface BenchReport extends BenchResults {
  readonly conditions: BenchConditions;
  readonly seed: number;
  readonly seconds: number;
}

/** Formats the report: the conditions, the measurements and the verification result. */
export function formatReport({ conditions, seed, seconds, runs, failures }: BenchReport): string {
  const rounds = formatCount(new Set(runs.map(({ round }) => round)).size, "round");
  return [
    ...formatConditions(conditions),
    `workload:   ${conditions.workloadHash} (seed ${seed}, ${seconds} s per measurement, ${rounds} in random order)`,
    "",
    ...formatTable(runs),
    ...formatBusyWarning(runs),
    ...failures.map((failure) => `FAILED: ${failure}`),
    ...(failures.length > 0 ? ["NOT verified: see above"] : formatVerification(runs)),
  ].join("\n");
}

/** Formats a warning if any run started on a busy machine. Returns no lines otherwise. */
export function formatBusyWarning(runs: readonly ScenarioRun[]): readonly string[] {
  const busyRuns = runs.filter(({ wasIdle }) => !wasIdle).length;
  const all = formatCount(runs.length, "run");
  return busyRuns === 0 ? [] : [`${busyRuns} of ${all} started while the machine was busy`, ""];
}

function formatVerification(runs: readonly ScenarioRun[]): readonly string[] {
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
function formatTable(runs: readonly ScenarioRun[]): readonly string[] {
  const isComparison = runs.some(({ isBefore }) => isBefore);
  const ifComparing = (...cells: string[]) => (isComparison ? cells : []);
  const rows = [
    ["SCENARIO", "METRIC", "MEDIAN (RANGE)", ...ifComparing("BEFORE", "RATIO"), "RUNS"],
  ];
  for (const [scenario, all] of Map.groupBy(runs, (run) => run.scenario)) {
    const currentRuns = all.filter(({ isBefore }) => !isBefore);
    const beforeRuns = currentRuns.map(({ round }) =>
      all.find((run) => run.isBefore && run.round === round),
    );
    for (const [i, { name, unit }] of (currentRuns[0]?.measurements ?? []).entries()) {
      const valueOf = (run: ScenarioRun | undefined) => run?.measurements[i]?.value ?? NaN;
      const [values, before] = [currentRuns.map(valueOf), beforeRuns.map(valueOf)];
      const ratios = values.map((value, round) => value / (before[round] ?? NaN));
      const compared = ifComparing(formatSpread(before), formatSpread(ratios));
      const measured = `${formatSpread(values)} ${unit}`.trim();
      rows.push([i === 0 ? scenario : "", name, measured, ...compared, String(values.length)]);
    }
  }
  return rows.length === 1 ? [] : [...alignColumns(rows, rows[0]!.length - 1), ""];
}

/**
 * Formats the median and range of the finite values, such as "41,000 (38,900 .. 42,100)". Returns
 * "-" if no value is finite.
 */
export function formatSpread(values: readonly number[]): string {
  const finite = values.filter((value) => Number.isFinite(value));
  if (finite.length === 0) return "-";
  const [min, max] = [Math.min(...finite), Math.max(...finite)].map(formatNumber);
  return formatNumber(median(finite)) + (finite.length === 1 ? "" : ` (${min} .. ${max})`);
}

/**
 * Formats a number with about three significant digits. Digits before the decimal point are always
 * kept.
 */
export function formatNumber(value: number): string {
  const digits = value >= 100 ? 0 : value >= 10 ? 1 : value >= 1 ? 2 : 3;
  return value.toLocaleString("en", { maximumFractionDigits: digits });
}

/** Formats a count with its noun, such as "1 round" or "2 rounds". */
export function formatCount(count: number, noun: string): string {
  return `${count.toLocaleString("en")} ${noun}${count === 1 ? "" : "s"}`;
}

/**
 * Formats rows as a table with two spaces between columns. The first `textColumns` columns are
 * left-aligned, and the others are right-aligned.
 */
export function alignColumns(
  rows: readonly (readonly string[])[],
  textColumns: number,
): readonly string[] {
  const widths = (rows[0] ?? []).map((_, i) =>
    Math.max(...rows.map((cells) => (cells[i] ?? "").length)),
  );
  const pad = (cell: string, i: number) =>
    i < textColumns ? cell.padEnd(widths[i] ?? 0) : cell.padStart(widths[i] ?? 0);
  return rows.map((cells) => cells.map(pad).join("  ").trimEnd());
}
