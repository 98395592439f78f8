/**
 * `npm run bench -- --against etcd,nats` compares raft with other systems under the same load. It
 * starts three servers of each system on this machine, and cannot measure remote servers.
 *
 *     --against LIST      Systems to compare with: etcd (Debian package etcd-server), nats
 *                         (nats-server), or nats-sync (NATS that syncs before it acknowledges)
 *     --http              Compare over HTTP (etcd only). --outstanding then counts connections
 *                         with one entry each. A last workload sends 100 entries per request.
 *     --runs N            Number of rounds (default: 5; fewer are unreliable). Each round
 *                         measures the machine's baselines and every system, in random order.
 *     --seconds S         Duration of each measurement (default: 2)
 *     --outstanding LIST  Entries in flight from a single client (default: 1,64,1000)
 *     --clients N         Also run N clients on ten connections, with one entry in flight
 *                         each (default: 1000; 0 skips this workload)
 *     --size B            Entry size in bytes, 16 to 1048576 (default: 100). At most 64 MiB
 *                         may be in flight, which limits --outstanding and --clients.
 *     --seed N            Seed for the order of the runs (default: 1)
 *     --dir DIR           Directory for temporary data; must be on a real disk
 *     --json              Print the report as one JSON object
 *
 * The benchmark needs Linux. Clients run in separate processes, and the report shows the CPU use of
 * clients and servers. The largest load is repeated with two client processes. If that is no
 * faster, the client was not the bottleneck. Warm-up entries are verified but not measured.
 *
 * Exit codes: 1 if a system failed or lost an acknowledged entry, 2 for invalid usage or if a
 * system is not installed, and 130 after Ctrl-C or SIGTERM. An interrupted benchmark prints the
 * results that it has so far.
 */
import { existsSync } from "node:fs";
import { parseArgs } from "node:util";
import { MAX_ENTRY_BYTES } from "../../../src/base/limits.ts";
import { MIN_BENCH_ENTRY_BYTES } from "../../../src/bench/entry-format.ts";
import { BENCH } from "../../../src/cli/args/options.ts";
import {
  parsePositiveNumber,
  parseNames,
  UsageError,
  parseInteger,
} from "../../support/command-line.ts";
import { executable } from "../../support/e2e/process-fixture.ts";
import { formatConditions, type BenchConditions, collectConditions } from "../machine.ts";
import { formatCount, formatBusyWarning } from "../report.ts";
import { type ScenarioRun, runAll } from "../runner.ts";
import { formatComparison } from "./comparison.ts";
import { etcd, etcdOverHttp } from "./etcd.ts";
import { nats, natsSynced } from "./nats.ts";
import { raft, raftOverHttp } from "./raft.ts";
import { baselineScenario, type Workload, systemScenario } from "./scenarios.ts";
import type { ComparedSystem } from "./system.ts";

const OTHER_SYSTEMS: readonly ComparedSystem[] = [etcd, nats, natsSynced];
/** The number of entries per request in the batched HTTP workload. The limit of etcd is 128. */
const HTTP_BATCH_ENTRIES = 100;
/** The report warns that its medians are unreliable if there were fewer rounds than this. */
const MIN_RELIABLE_ROUNDS = 5;

/** The flags that are valid only together with `--against`. */
export const COMPARISON_FLAGS = {
  outstanding: { type: "string" },
  clients: { type: "string" },
  size: { type: "string" },
  http: { type: "boolean" },
} as const;

/**
 * Runs the comparison, prints the report and returns the exit code.
 *
 * @param directory - The default for `--dir`.
 */
export async function runComparison(args: readonly string[], directory: string): Promise<number> {
  const options = parseOptions(args, directory);
  const { systems, workloads, measurementOptions } = options;
  const scenarios = [
    baselineScenario,
    ...systems.map((system) => systemScenario(system, workloads, measurementOptions)),
  ];
  const work = { scenarios, seconds: measurementOptions.seconds, directory: options.directory };
  const conditions = collectConditions({ ...work, executable, seed: 0 });
  const rounds = { runs: options.rounds, seed: options.seed, keepsFiles: true };
  const { runs, failures, isInterrupted } = await runAll({ ...work, ...rounds });
  if (options.json)
    console.log(JSON.stringify({ conditions, workloads, measurementOptions, runs, failures }));
  else console.log(formatComparisonReport(conditions, options, runs));
  for (const failure of failures) console.error(`FAILED: ${failure}`);
  if (isInterrupted) return 130;
  return failures.length > 0 ? 1 : 0;
}

type ComparisonOptions = ReturnType<typeof parseOptions>;

function parseOptions(args: readonly string[], directory: string) {
  const { values, positionals } = parseArgs({
    args: [...args],
    allowPositionals: true,
    options: {
      against: { type: "string", default: "" },
      runs: { type: "string", default: "5" },
      seconds: { type: "string", default: "2" },
      outstanding: { type: "string", default: "1,64,1000" },
      clients: { type: "string", default: "1000" },
      size: { type: "string", default: "100" },
      seed: { type: "string", default: "1" },
      dir: { type: "string", default: directory },
      http: { type: "boolean", default: false },
      json: { type: "boolean", default: false },
    },
  });
  if (positionals.length > 0)
    throw new UsageError(
      `${positionals.join(" ")}: scenarios cannot be combined with --against; set the load with --outstanding and --clients`,
    );
  const known = values.http ? [etcdOverHttp] : OTHER_SYSTEMS;
  const names = parseNames(
    "--against",
    values.against,
    known.map(({ name }) => name),
  );
  const others = known.filter(({ name }) => names.includes(name));
  const missing = others
    .map((system) => system.unavailableReason())
    .filter((reason) => reason !== null);
  if (missing.length > 0) throw new UsageError(missing.join("\n"));
  if (!existsSync(values.dir)) throw new UsageError(`--dir ${values.dir}: directory not found`);
  if (!existsSync(executable))
    throw new UsageError(`${executable} is missing; run 'npm run build' first`);
  const outstanding = values.outstanding
    .split(",")
    .map((text) => parseInteger("--outstanding", text, 1, BENCH.maxOutstanding))
    .toSorted((a, b) => a - b);
  const clients = parseInteger("--clients", values.clients, 0, BENCH.maxClients);
  const size = parseInteger("--size", values.size, MIN_BENCH_ENTRY_BYTES, MAX_ENTRY_BYTES);
  checkBytesInFlight("--outstanding", outstanding.at(-1) ?? 1, size);
  checkBytesInFlight("--clients", clients, size);
  const seconds = parsePositiveNumber("--seconds", values.seconds);
  return {
    systems: [values.http ? raftOverHttp : raft, ...others],
    workloads: createWorkloads(outstanding, clients, values.http),
    measurementOptions: { seconds, size },
    rounds: parseInteger("--runs", values.runs, 1),
    seed: parseInteger("--seed", values.seed),
    directory: values.dir,
    json: values.json,
  };
}

/**
 * Throws a usage error if the entries in flight would exceed the client library's limit in bytes.
 */
function checkBytesInFlight(flag: string, entries: number, size: number): void {
  const maxEntries = Math.floor(BENCH.maxOutstandingBytes / size);
  if (entries > maxEntries)
    throw new UsageError(
      `${flag} ${entries} is too high: the limit of ${BENCH.maxOutstandingBytes} bytes in flight allows ${maxEntries} entries of ${size} bytes`,
    );
}

function createWorkloads(
  outstanding: readonly number[],
  clients: number,
  isHttp: boolean,
): Workload[] {
  const workload = (
    name: string,
    entries: number,
    clientCount: number,
    processes = 1,
  ): Workload => ({
    ...{ name, outstanding: entries, clients: clientCount, processes },
  });
  const maxEntries = outstanding.at(-1) ?? 1;
  const format = (value: number) => value.toLocaleString("en");
  if (isHttp)
    return [
      ...outstanding.map((count) => workload(formatCount(count, "connection"), count, count)),
      ...(maxEntries < 2
        ? []
        : [
            workload(
              `${formatCount(maxEntries, "connection")}, two processes`,
              maxEntries,
              maxEntries,
              2,
            ),
          ]),
      workload(`${HTTP_BATCH_ENTRIES} entries per request`, HTTP_BATCH_ENTRIES, 1),
    ];
  return [
    ...outstanding.map((count) => workload(`${format(count)} in flight`, count, 1)),
    ...(maxEntries < 2
      ? []
      : [workload(`${format(maxEntries)} in flight, two processes`, maxEntries, 2, 2)]),
    ...(clients === 0 ? [] : [workload(`${format(clients)} clients`, clients, clients)]),
  ];
}

function formatComparisonReport(
  conditions: BenchConditions,
  { measurementOptions, systems, workloads }: ComparisonOptions,
  runs: readonly ScenarioRun[],
): string {
  const names = systems.map(({ name }) => name);
  const sizes = [...Map.groupBy(runs, ({ round }) => round).values()].map(({ length }) => length);
  const completeRounds = sizes.filter((size) => size > systems.length).length;
  const incompleteNote = sizes.length > completeRounds ? " and one incomplete round" : "";
  return [
    ...formatConditions(conditions),
    `workload:   ${conditions.workloadHash}: entries of ${measurementOptions.size} bytes, ${measurementOptions.seconds} s per measurement, ${formatCount(completeRounds, "round")}${incompleteNote}.`,
    "            The systems run one at a time, in random order. Values are median (range).",
    ...systems.map(
      (system) => `${`${system.name}:`.padEnd(12)}${system.version()}; ${system.description}`,
    ),
    "",
    ...(runs.length === 0 ? [] : [...formatComparison(runs, names, workloads), ""]),
    ...(runs.length > 0 && completeRounds < MIN_RELIABLE_ROUNDS
      ? [
          `warning: only ${formatCount(completeRounds, "complete round")}; use --runs ${MIN_RELIABLE_ROUNDS} or more for reliable medians`,
          "",
        ]
      : []),
    ...formatBusyWarning(runs),
    ...systems.map(({ name }) => {
      const systemRuns = runs.filter(({ scenario }) => scenario === name);
      const verified = systemRuns.reduce((sum, run) => sum + run.verified, 0).toLocaleString("en");
      return systemRuns.length === 0
        ? `${name}: no run completed`
        : `verified: ${name}: all ${verified} entries were read back exactly once and intact`;
    }),
  ].join("\n");
}
