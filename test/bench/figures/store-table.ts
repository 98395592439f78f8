/** Formats the recorded runs of the store's scenarios as tables of RESULTS.md. */
import { median } from "../../support/quantile.ts";
import { APIS } from "../against/plan.ts";
import { sum } from "../costs.ts";
import { SLOW_LINK_SETTINGS } from "../kv/slow-link.ts";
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
  ["Kubernetes' updates (Go), 64 in flight", "kv-update", "update rate, raft", "update rate, etcd"],
  fullStoreRow("Restart of a member", "start"),
  fullStoreRow("Peak memory", "peak memory"),
  fullStoreRow("Time to fill", "fill"),
  fullStoreRow("Written per member", "written per member"),
  fullStoreRow("Longest read during the fill", "longest pause in fill"),
  fullStoreRow("Longest read when all keys are deleted", "longest pause in deletion"),
  fullStoreRow("Longest write when all keys are deleted", "longest write in deletion"),
  fullStoreRow("Longest read when they are then compacted", "longest pause in compaction"),
  fullStoreRow("Longest write when they are then compacted", "longest write in compaction"),
  ["CPU time that an idle store adds to log appends", "kv-idle", "CPU added"],
];

function fullStoreRow(title: string, name: string): StoreRow {
  return [title, "kv-size", `raft ${name}`, `etcd ${name}`];
}

/** Returns the cells of the table, header first. A row combines the runs of all reports. */
export function storeTable(reports: readonly BenchReport[]): readonly (readonly string[])[] {
  const lines = ROWS.map((row) => formatRow(reports, row));
  return [["The store", "raft", "etcd", "Ratio (range)", "Runs"], ...lines];
}

/** Returns the cells of the table for `kv-slow-link`, header first. */
export function slowLinkTable(reports: readonly BenchReport[]): readonly (readonly string[])[] {
  const scenario = "kv-slow-link";
  const formatTotal = (name: string): string => {
    const values = selectMeasurements(reports, scenario, name).map(({ value }) => value);
    return values.length === 0 ? "-" : String(sum(values));
  };
  const lines = SLOW_LINK_SETTINGS.loads.map(({ name, writers }) => {
    const names = [`raft ${name}`, `etcd ${name}`] as const;
    const counts = ["elections", "failed"].map((count) =>
      names.map((each) => formatTotal(`${each}: ${count}`)).join(" / "),
    );
    return [
      ...formatRow(reports, [`${name}, ${writers} in flight`, scenario, ...names]),
      ...counts,
    ];
  });
  return [["Puts", "raft", "etcd", "Ratio (range)", "Runs", "Elections", "Failed calls"], ...lines];
}

function formatRow(
  reports: readonly BenchReport[],
  [title, scenario, ...names]: StoreRow,
): string[] {
  const [raft = [], etcd = []] = names.map((name) => selectMeasurements(reports, scenario, name));
  if (raft.length === 0) return [title, "not measured", "-", "-", "0"];
  const ratios = etcd.map(({ name, value }, run) => ({
    name,
    unit: "times",
    value: raft[run]!.value / value,
  }));
  return [title, ...[raft, etcd, ratios].map(formatCell), String(raft.length)];
}

/** Returns the measurement with the name `wanted` from each run of a scenario. */
function selectMeasurements(reports: readonly BenchReport[], scenario: string, wanted?: string) {
  return reports
    .flatMap(({ runs }) => runs)
    .filter((run) => run.scenario === scenario && !run.isBefore)
    .flatMap(({ measurements }) => measurements.filter(({ name }) => name === wanted));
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
