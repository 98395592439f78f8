/**
 * Formats the tables that compare raft with other systems. Each ratio is calculated within a round,
 * and the median is then taken over the rounds. Performs no I/O.
 */
import { median } from "../../support/quantile.ts";
import { sum } from "../costs.ts";
import { alignColumns, formatSpread } from "../report.ts";
import { formatSetup, formatWork, type Row } from "./plan.ts";
import type { Sample, Series } from "./rounds.ts";

type Reader = (sample: Sample) => number;

const COST_COLUMNS = [
  "RATE/S",
  "P50 MS",
  "P99 MS",
  "CPU",
  "LEADER",
  "FOLLOWER",
  "CLIENT",
  "PACKETS",
  "SYSCALLS",
  "MB",
];
const LEGEND = [
  "CPU (in µs), PACKETS and SYSCALLS are per operation, for all members and the client together.",
  "LEADER, FOLLOWER (the average one) and CLIENT are parts of CPU; A+B is a node and its server.",
  "MB is the leader's memory. Ratios are the median (range) of the rounds.",
];

/** Formats a table of rates and costs, and a table of ratios, for each setup. */
export function formatComparison(
  allRows: readonly Row[],
  results: readonly Series[],
): readonly string[] {
  const seriesOf = (row: Row) =>
    results.filter(({ rows, samples }) => rows.includes(row) && samples.length > 0);
  const measuredRows = allRows.filter((row) => seriesOf(row).length > 0);
  if (measuredRows.length === 0) return ["no run completed"];
  const systems = new Set(results.map(({ system }) => system));
  const pairs = [...systems].filter((name) => name !== "raft").map((name) => ["raft", name]);
  if (systems.has("before") && systems.has("etcd")) pairs.push(["before", "etcd"]);
  const tables = [...Map.groupBy(measuredRows, ({ setup }) => formatSetup(setup))].flatMap(
    ([title, rows]) => {
      const costs = rows.flatMap((row) =>
        seriesOf(row).map((series, i) => [
          i === 0 ? formatWork(row) : "",
          series.system,
          ...formatCosts(series),
        ]),
      );
      const ratios = rows.map((row) => [
        formatWork(row),
        isLatencyRow(row) ? "p50" : "rate",
        ...pairs.map((pair) => formatSpread(ratiosOf(row, seriesOf(row), pair))),
      ]);
      const ratioColumns = ["WORK", "RATIO OF", ...pairs.map((pair) => pair.join(" / "))];
      return [
        `== ${title} ==`,
        ...alignColumns([["WORK", "SYSTEM", ...COST_COLUMNS], ...costs], 2),
        "",
        ...alignColumns([ratioColumns, ...ratios], ratioColumns.length),
        "",
      ];
    },
  );
  return [...tables, ...LEGEND];
}

/** Formats the `COST_COLUMNS`. */
function formatCosts({ samples, syscalls }: Series): readonly string[] {
  const medianOf = (read: Reader) => formatSpread([median(samples.map(read))]);
  const perOperation = (read: Reader) => formatSpread([costPerOperation(samples, read)]);
  const cpuOf = (read: Reader) => perOperation((sample) => 1e6 * read(sample));
  const [leader = [], follower = []] = samples[0]!.memberCpuSeconds;
  const followerSeconds = ({ memberCpuSeconds: [, ...followers] }: Sample, position: number) =>
    sum(followers.map((seconds) => seconds[position] ?? 0)) / followers.length;
  return [
    medianOf(rateOf),
    medianOf(({ p50Ms }) => p50Ms),
    medianOf(({ p99Ms }) => p99Ms),
    cpuOf(cpuSecondsOf),
    leader.map((_, i) => cpuOf((sample) => sample.memberCpuSeconds[0]![i] ?? 0)).join("+"),
    follower.map((_, i) => cpuOf((sample) => followerSeconds(sample, i))).join("+"),
    cpuOf(({ clientCpuSeconds }) => clientCpuSeconds),
    perOperation(({ packets }) => packets),
    formatSpread([syscalls]),
    medianOf(({ leaderRssBytes }) => leaderRssBytes / 1e6),
  ];
}

/**
 * Divides a cost of all rounds by the operations of all rounds. A median of the rounds would be
 * less exact, because the kernel counts CPU time in steps of 10 ms.
 */
export function costPerOperation(samples: readonly Sample[], costOf: Reader): number {
  return sum(samples.map(costOf)) / sum(samples.map(({ operations }) => operations));
}

/** Returns the CPU time that all members and the client used in one round. */
export function cpuSecondsOf({ memberCpuSeconds, clientCpuSeconds }: Sample): number {
  return sum(memberCpuSeconds.flat()) + clientCpuSeconds;
}

/**
 * Returns the ratio of two systems in each round that both have completed. It compares their median
 * latencies if the row has one operation in flight, and their rates otherwise.
 *
 * @param pair - The names of the two systems, with the numerator first.
 */
export function ratiosOf(
  row: Row,
  series: readonly Series[],
  pair: readonly string[],
): readonly number[] {
  const [first = [], second = []] = pair.map((name) =>
    series
      .find(({ system }) => system === name)
      ?.samples.map((sample) => (isLatencyRow(row) ? sample.p50Ms : rateOf(sample))),
  );
  return first.slice(0, second.length).map((value, round) => value / second[round]!);
}

function isLatencyRow({ load }: Row): boolean {
  return load.outstanding === 1;
}

/** Returns the operations per second of one round. */
export function rateOf({ operations, seconds }: Sample): number {
  return operations / seconds;
}
