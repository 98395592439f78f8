/** Formats the recorded runs of the store's scenarios as the table of its aims in RESULTS.md. */
import { median } from "../../support/quantile.ts";
import { API_LABELS } from "../against/plan.ts";
import { type BenchReport, meetsAim } from "../report.ts";
import type { Measurement } from "../scenario.ts";
import { formatRounded } from "./recorded.ts";

/** The title of a row, its scenario, and the names of the measurements in its three columns. */
type StoreRow = readonly [
  title: string,
  scenario: string,
  raft: string,
  etcd: string,
  ratio: string,
];

const ROWS: readonly StoreRow[] = [
  ...[API_LABELS.kv, API_LABELS.etcd].flatMap((api) =>
    [1_000, 64, 1].map((outstanding): StoreRow => {
      const title = `${api} puts, ${formatRounded(outstanding)} in flight`;
      return [title, `kv-fresh-${outstanding}`, api, "etcd", `${api} / etcd`];
    }),
  ),
  ["Restart of a member", "kv-size", "raft start", "etcd start", "raft / etcd start"],
  ["Peak memory", "kv-size", "raft peak memory", "etcd peak memory", "raft / etcd peak memory"],
  [
    "Longest pause in a fill, deletion or compaction",
    "kv-size",
    "raft longest pause",
    "etcd longest pause",
    "",
  ],
  ["CPU time that an idle store adds to log appends", "kv-idle", "CPU added", "", ""],
];

/** Returns the cells of the table, header first. A row combines the runs of all reports. */
export function storeTable(reports: readonly BenchReport[]): readonly (readonly string[])[] {
  const allRuns = reports.flatMap(({ runs }) => runs);
  const lines = ROWS.map(([title, scenario, ...names]) => {
    const runs = allRuns.filter((run) => run.scenario === scenario && !run.isBefore);
    if (runs.length === 0) return [title, "not measured", "-", "-", "-", "0"];
    const [raft = [], etcd = [], ratios = []] = names.map((wanted) =>
      runs.flatMap(({ measurements }) => measurements.filter(({ name }) => name === wanted)),
    );
    const aim = formatAim(ratios.length > 0 ? ratios : raft);
    return [title, ...[raft, etcd, ratios].map(formatCell), aim, String(runs.length)];
  });
  return [["The store", "raft", "etcd", "Ratio (range)", "Aim", "Runs"], ...lines];
}

/** Formats the median of a measurement, and the range too if it is a ratio or a percentage. */
function formatCell(items: readonly Measurement[]): string {
  if (items.length === 0) return "-";
  const { unit } = items[0]!;
  const values = items.map(({ value }) => value);
  const range = [Math.min(...values), Math.max(...values)].map(formatRounded).join(" to ");
  const hasRange = values.length > 1 && (unit === "times" || unit === "%");
  return formatQuantity(median(values), unit) + (hasRange ? ` (${range})` : "");
}

function formatAim(items: readonly Measurement[]): string {
  const { aim, unit } = items[0]!;
  if (aim === undefined) return "-";
  const limit =
    "atLeast" in aim
      ? `at least ${formatQuantity(aim.atLeast, unit)}`
      : `at most ${formatQuantity(aim.atMost, unit)}`;
  return `${limit}: ${meetsAim(median(items.map(({ value }) => value)), aim) ? "met" : "MISSED"}`;
}

function formatQuantity(value: number, unit: string): string {
  if (unit === "times") return formatRounded(value);
  return `${formatRounded(value)}${unit === "%" || unit === "/s" ? "" : " "}${unit}`;
}
