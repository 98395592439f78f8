/** Formats the recorded comparisons as the Markdown tables of RESULTS.md. */
import { readDocument } from "../../support/guides.ts";
import { median } from "../../support/quantile.ts";
import { costPerOperation, cpuSecondsOf, rateOf, ratiosOf } from "../against/comparison.ts";
import { APIS, formatSetup, formatWork, MAX_CONNECTIONS, type Row } from "../against/plan.ts";
import type { Sample, Series } from "../against/rounds.ts";
import type { ComparisonReport } from "../against/side-by-side.ts";
import {
  formatRounded,
  MANY_CLIENTS,
  readReport,
  readSmallBufferReports,
  readStoreReports,
  selectWrites,
  SHOWN_IN_FLIGHT,
} from "./recorded.ts";
import { slowLinkTable, storeTable } from "./store-table.ts";

/** The cells of a table, row by row. The first row is the header. */
type Table = readonly (readonly string[])[];

/** The costs of one operation, by the headers of their columns. */
const COSTS: Readonly<Record<string, (series: Series) => number>> = {
  "CPU time, µs": ({ samples }) => 1e6 * costPerOperation(samples, cpuSecondsOf),
  Packets: ({ samples }) => costPerOperation(samples, ({ packets }) => packets),
  "System calls": ({ syscalls }) => syscalls,
};

/** Returns the text of the documents with the tables of the recorded reports, by their paths. */
export function renderDocuments(): Readonly<Record<string, string>> {
  const comparison = readReport("comparison");
  const tablesByPath = {
    "test/bench/RESULTS.md": [
      conditionsTable(comparison),
      writesTable(comparison),
      ratiosTable(comparison, "Work", formatWork),
      storeTable(readStoreReports()),
      slowLinkTable(readStoreReports()),
      ratiosTable(readReport("growth"), "Setup", ({ setup, api, load }) => {
        const call = load.call === "put" ? "" : ` ${load.call}`;
        return `${formatSetup(setup)}: ${APIS[api].label}${call} (${APIS[api].runtime})`;
      }),
      ratiosTable(
        { results: readSmallBufferReports().flatMap(({ results }) => results) },
        "With small buffers",
        (row) => `${formatWork(row)}, ${formatRounded(row.setup.size)} bytes`,
      ),
    ],
  };
  return Object.fromEntries(
    Object.entries(tablesByPath).map(([path, tables]) => [
      path,
      tables.reduce(replaceTable, readDocument(path)),
    ]),
  );
}

/**
 * Replaces the table of a Markdown document that has the same first header cell as the new table.
 *
 * @throws If the document has no such table.
 */
export function replaceTable(document: string, [header = [], ...rows]: Table): string {
  const oldTable = new RegExp(`^\\| ${header[0]} \\|.*\n(\\|.*\n)+`, "m");
  if (!oldTable.test(document)) throw new Error(`no table starts with "| ${header[0]} |"`);
  const lines = [header, header.map(() => "---"), ...rows].map((row) => `| ${row.join(" | ")} |\n`);
  return document.replace(oldTable, () => lines.join(""));
}

function conditionsTable({ conditions, versions }: ComparisonReport): Table {
  return [
    ["Condition", "Value"],
    ["Executable", conditions.version],
    ["Benchmark", `commit ${conditions.commit}`],
    ["Compared with", `etcd ${versions["etcd"]}, NATS ${versions["nats"]}`],
    ["Machine", conditions.machine],
    ["Network", conditions.network],
  ];
}

function writesTable(report: ComparisonReport): Table {
  return [
    [
      "Writes in flight",
      ...SHOWN_IN_FLIGHT.map(formatRounded),
      `${formatRounded(MANY_CLIENTS)} from ${MAX_CONNECTIONS} clients`,
      `${formatRounded(MANY_CLIENTS)} clients`,
    ],
    ...selectWrites(report).map(({ label, samples, fewClients, manyClients }) => [
      label,
      ...samples.map(formatSpeed),
      ...[fewClients, manyClients].map((each) => (each === null ? "-" : formatSpeed(each))),
    ]),
  ];
}

/** Compares each of raft's measurements with etcd's. A failed measurement is shown as such. */
function ratiosTable(
  { results }: Pick<ComparisonReport, "results">,
  title: string,
  formatName: (row: Row) => string,
): Table {
  const rows = results.filter(({ system }) => system === "raft").flatMap((series) => series.rows);
  const lines = rows.toSorted(compareRows).map((row) => {
    const series = results.filter((other) => other.rows.some((each) => Bun.deepEquals(each, row)));
    const names = ["raft", "etcd"];
    const pair = names.map((name) => series.find(({ system }) => system === name)!);
    const failed = pair.find(({ failure }) => failure !== null);
    if (failed !== undefined) return [formatName(row), `${failed.system} failed`];
    const ratios = ratiosOf(row, pair, names);
    const range = [Math.min(...ratios), Math.max(...ratios)].map(formatRounded).join(" to ");
    return [
      formatName(row),
      formatSpeed(pair[0]!.samples),
      `${formatRounded(median(ratios))} (${range})`,
      ...Object.values(COSTS).map((costOf) => pair.map(costOf).map(formatRounded).join(" / ")),
    ];
  });
  return [[title, "raft", "Ratio (range)", ...Object.keys(COSTS)], ...lines];
}

/** Orders rows by the size of their setup, and then by API, in the order of `APIS`. */
function compareRows(a: Row, b: Row): number {
  const apis = Object.keys(APIS);
  return (
    a.setup.watchers - b.setup.watchers ||
    a.setup.size - b.setup.size ||
    a.setup.keys - b.setup.keys ||
    a.setup.nodes - b.setup.nodes ||
    apis.indexOf(a.api) - apis.indexOf(b.api)
  );
}

/** Formats the median rate and latency of some rounds, such as "16,000/s, 3.2 ms". */
function formatSpeed(samples: readonly Sample[]): string {
  const latencyMs = median(samples.map(({ p50Ms }) => p50Ms));
  return `${formatRounded(median(samples.map(rateOf)))}/s, ${formatRounded(latencyMs)} ms`;
}
