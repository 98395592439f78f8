/** Formats the recorded runs of the store's scenarios as a table of RESULTS.md. */
import { median } from "../../support/quantile.ts";
import { APIS } from "../against/plan.ts";
import type { BenchReport } from "../report.ts";
import type { Measurement } from "../scenario.ts";
import { formatRounded } from "./recorded.ts";

/** The title of a row, its scenario, and the names of raft's and etcd's measurements. */
type StoreRow = readonly [title: string, scenario: string, raft: string, etcd?: string];

const ROWS: readonly StoreRow[] = [
  ...[APIS.kv, APIS.etcd].flatMap(({ label, runtime }) =>
    [1_000, 64].map((outstanding): StoreRow => {
      const title = `${label} puts (${runtime}), ${formatRounded(outstanding)} in flight`;
      return [title, `kv-fresh-${outstanding}`, label, "etcd"];
    }),
  ),
  fullStoreRow("Restart of a member", "start"),
  fullStoreRow("Peak memory", "peak memory"),
  fullStoreRow("Time to fill", "fill"),
  fullStoreRow("Written per member", "written per member"),
  fullStoreRow("Longest pause during the fill", "longest pause in fill"),
  fullStoreRow("Longest pause when all keys are deleted", "longest pause in deletion"),
  fullStoreRow("Longest pause when they are then compacted", "longest pause in compaction"),
  ["CPU time that an idle store adds to log appends", "kv-idle", "CPU added"],
];

function fullStoreRow(title: string, name: string): StoreRow {
  return [title, "kv-size", `raft ${name}`, `etcd ${name}`];
}

/** Returns the cells of the table, header first. A row combines the runs of all reports. */
export function storeTable(reports: readonly BenchReport[]): readonly (readonly string[])[] {
  const allRuns = reports.flatMap(({ runs }) => runs);
  const lines = ROWS.map(([title, scenario, ...names]) => {
    const runs = allRuns.filter((run) => run.scenario === scenario && !run.isBefore);
    if (runs.length === 0) return [title, "not measured", "-", "-", "0"];
    const [raft = [], etcd = []] = names.map((wanted) =>
      runs.flatMap(({ measurements }) => measurements.filter(({ name }) => name === wanted)),
    );
    const ratios = etcd.map(({ name, value }, run) => ({
      name,
      unit: "times",
      value: raft[run]!.value / value,
    }));
    return [title, ...[raft, etcd, ratios].map(formatCell), String(runs.length)];
  });
  return [["The store", "raft", "etcd", "Ratio (range)", "Runs"], ...lines];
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

function formatQuantity(value: number, unit: string): string {
  if (unit === "times") return formatRounded(value);
  return `${formatRounded(value)}${unit === "%" || unit === "/s" ? "" : " "}${unit}`;
}
