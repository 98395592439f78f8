/**
 * `npm run bench -- --against etcd` compares raft with other systems under the same loads. It
 * prints rates, latencies, ratios, and the CPU time, packets and system calls per operation. It
 * starts every system on this machine, and cannot measure remote servers.
 *
 *     npm run bench -- --against etcd                                         The whole table
 *     npm run bench -- --against etcd --api kv --call put --outstanding 64    One row
 *     npm run bench -- --against etcd --growth                                Larger setups
 *     npm run bench -- --against with-key,member,non-member                   The access modes
 *
 *     --against LIST      Systems to compare with: etcd, nats, or nats-sync (NATS that syncs
 *                         before it acknowledges). NATS is compared only with the log. So are
 *                         raft's other access modes: with-key, member (no key, and the client on
 *                         a follower's machine) and non-member (no key, and on another machine).
 *     --before FILE       Also measure this executable
 *     --before-client FILE  The client library for --before, such as src/index.ts in its
 *                         checkout (default: the library of this checkout). That library is
 *                         not measured in Node.js.
 *     --api LIST          log or kv (client.kv) in Bun, log-node or kv-node for the same in the
 *                         Node.js of the PATH, or etcd with etcd's Go client (default: all)
 *     --call LIST         put, get or range (default: put,get). A put to the log is an append. A
 *                         range reads the first 100 keys, and only through the etcd API.
 *     --outstanding LIST  Operations in flight from a single client (default: 1,64,1000)
 *     --clients N         Also append with N clients in Bun on ten connections, with one entry in
 *                         flight each, and with ten clients that have N entries in flight in all
 *                         (default: 1000, or none with --outstanding or --growth)
 *     --http              Compare appends over HTTP instead (etcd only). --outstanding then counts
 *                         connections. A last load sends 100 entries per request.
 *     --nodes N           Members of each cluster (default: 3; NATS allows at most 5)
 *     --keys N            Keys in the store (default: 1000). Another number omits the log.
 *     --versions N        Write each key N times before the load (default: 1)
 *     --watchers N        Watchers, spread over the keys. Only puts through the etcd API are
 *                         then measured, each until all of its events have arrived.
 *     --growth            Measure 3 and 5 nodes, 1,000 watchers, a million keys, values of
 *                         100 kB, and ranges with and without a long history in turn, by default
 *                         with 64 calls in flight, 3 rounds and no Node.js (etcd only)
 *     --size B            Size of an entry or value, 16 to 2097152 bytes (default: 100). At most
 *                         64 MiB may be in flight, which limits --outstanding and --clients.
 *     --runs N            Number of rounds in which the systems take turns (default: 5)
 *     --seconds S         Duration of each turn (default: 0.5)
 *     --warm-up S         Duration of the first turn, which is not measured (default: 2)
 *     --offload           Let the interfaces pass batches of UDP and TCP packets whole
 *     --loopback          Use the loopback interface instead of network namespaces
 *     --dir DIR           Directory for temporary data; must be on a real disk
 *     --json              Print the measurements of every round as one JSON object
 *
 * The benchmark needs Linux, and root for namespaces and for counting packets and system calls.
 * RAFT_TEST_ETCD selects another etcd than the one in the PATH.
 *
 * Exit codes: 1 if a system failed or lost an acknowledged write, 2 for invalid usage or if a
 * system is not installed, and 130 after Ctrl-C or SIGTERM. An interrupted benchmark prints the
 * results that it has so far.
 */
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { MAX_ENTRY_BYTES, MAX_MEMBERS } from "../../../src/base/limits.ts";
import { MIN_BENCH_ENTRY_BYTES } from "../../../src/bench/entry-format.ts";
import {
  parsePositiveNumber,
  parseNames,
  UsageError,
  parseInteger,
} from "../../support/command-line.ts";
import { executable } from "../../support/e2e/process-fixture.ts";
import { checkInstalled, versionOf } from "../../support/programs.ts";
import { sum } from "../costs.ts";
import { type BenchConditions, formatConditions, collectConditions } from "../machine.ts";
import { NETWORK_FLAGS } from "../network.ts";
import { formatCount, formatBusyWarning } from "../report.ts";
import { runAll } from "../runner.ts";
import type { Scenario } from "../scenario.ts";
import { formatComparison } from "./comparison.ts";
import { buildGoDriver, buildNodeDriver, LIBRARY } from "./driver-process.ts";
import { etcd, etcdOverHttp } from "./etcd.ts";
import { nats, natsSynced } from "./nats.ts";
import {
  type Api,
  APIS,
  DEFAULT_SETUP,
  formatSetup,
  GROWTH_STEPS,
  type Load,
  planRows,
  type Row,
} from "./plan.ts";
import { ACCESS_MODES, raftSystem } from "./raft.ts";
import { runRounds, type Series } from "./rounds.ts";
import type { ComparedSystem } from "./system.ts";
import { BENCH } from "../../../src/bench/commands/options.ts";

/** The report warns that its ratios are unreliable if there were fewer rounds than this. */
const MIN_RELIABLE_ROUNDS = 5;

/** The flags that are valid only together with `--against`. */
export const COMPARISON_FLAGS = {
  "before-client": { type: "string" },
  api: { type: "string" },
  call: { type: "string" },
  outstanding: { type: "string" },
  clients: { type: "string" },
  http: { type: "boolean" },
  nodes: { type: "string" },
  keys: { type: "string" },
  versions: { type: "string" },
  watchers: { type: "string" },
  growth: { type: "boolean" },
  size: { type: "string" },
  "warm-up": { type: "string" },
} as const;

/** The results of a comparison, as printed by `--json`. */
export interface ComparisonReport {
  readonly conditions: BenchConditions;
  /** The version of each system, by its name. */
  readonly versions: Readonly<Record<string, string>>;
  readonly results: readonly Series[];
  /** The number of acknowledged writes that the clients found again afterwards. */
  readonly verified: number;
  /** An error message for each measurement that failed. */
  readonly failures: readonly string[];
}

/**
 * Runs the comparison, prints the report and returns the exit code.
 *
 * @param directory - The default for `--dir`.
 */
export async function runComparison(args: readonly string[], directory: string): Promise<number> {
  const flags = parseFlags(args, directory);
  const systems = selectSystems(flags);
  const allRows = selectRows(flags, systems.includes(etcd));
  const rounds = parseInteger("--runs", flags.runs ?? (flags.growth === true ? "3" : "5"), 1);
  const seconds = parsePositiveNumber("--seconds", flags.seconds);
  const warmUpSeconds = parsePositiveNumber("--warm-up", flags["warm-up"] ?? "2");
  if (systems.includes(etcd)) await buildGoDriver();
  const usesNode = allRows.some(({ api }) => runsInNode(api));
  const nodeSuffix = usesNode ? `, Node.js ${await prepareNode()}` : "";

  const results: Series[] = [];
  const scenarios = [...Map.groupBy(allRows, ({ setup }) => formatSetup(setup))].map(
    ([name, rows]): Scenario => ({
      name,
      description: name,
      isDefault: true,
      settings: { rows, warmUpSeconds },
      run: async (context) => ({
        measurements: [],
        verified: await runRounds(context, rows, { systems, rounds, warmUpSeconds }, results),
      }),
    }),
  );
  const work = { scenarios, seconds, directory: flags.dir, seed: 1 };
  const collected = collectConditions({ ...work, executable });
  const conditions = { ...collected, machine: collected.machine + nodeSuffix };
  const { runs, isInterrupted, ...outcome } = await runAll({ ...work, runs: 1, keepsFiles: true });
  const failures = [...outcome.failures, ...results.flatMap(({ failure }) => failure ?? [])];
  const verified = sum(runs.map((run) => run.verified));
  const versions = Object.fromEntries(systems.map((system) => [system.name, system.version()]));
  const report = [
    ...formatConditions(conditions),
    `workload:   ${conditions.workloadHash}: values of ${allRows[0]!.setup.size} bytes, ${formatCount(rounds, "round")} of ${seconds} s after a warm-up of ${warmUpSeconds} s`,
    ...systems.map(
      (system) => `${`${system.name}:`.padEnd(12)}${versions[system.name]}; ${system.description}`,
    ),
    "",
    ...formatComparison(allRows, results),
    ...(rounds < MIN_RELIABLE_ROUNDS
      ? [`warning: use --runs ${MIN_RELIABLE_ROUNDS} or more for reliable rates and ratios`]
      : []),
    ...formatBusyWarning(runs),
    ...failures.map((failure) => `FAILED: ${failure}`),
    isInterrupted || failures.length > 0
      ? "NOT verified: the comparison is incomplete"
      : `verified: all ${formatCount(verified, "acknowledged write")}`,
  ];
  const json: ComparisonReport = { conditions, versions, results, verified, failures };
  console.log(flags.json ? JSON.stringify(json) : report.join("\n"));
  if (isInterrupted) return 130;
  return failures.length > 0 ? 1 : 0;
}

function runsInNode(api: Api): boolean {
  return APIS[api].runtime === "Node.js";
}

/** Builds the client for Node.js, and returns the version of Node.js. */
async function prepareNode(): Promise<string> {
  const missingReason = checkInstalled("node", "nodejs");
  if (missingReason !== null) throw new UsageError(missingReason);
  await buildNodeDriver();
  return versionOf("node", /^v(\S+)/);
}

type Flags = ReturnType<typeof parseFlags>;

function parseFlags(args: readonly string[], directory: string) {
  const { values, positionals } = parseArgs({
    args: [...args],
    allowPositionals: true,
    options: {
      against: { type: "string", default: "" },
      before: { type: "string" },
      runs: { type: "string" },
      seconds: { type: "string", default: "0.5" },
      dir: { type: "string", default: directory },
      json: { type: "boolean", default: false },
      ...COMPARISON_FLAGS,
      ...NETWORK_FLAGS,
    },
  });
  if (positionals.length > 0)
    throw new UsageError(
      `${positionals.join(" ")}: scenarios cannot be combined with --against; select rows with --api, --call and --outstanding`,
    );
  if (values.http === true && values.api !== undefined)
    throw new UsageError("--http cannot be combined with --api");
  if (
    values.growth === true &&
    (values.nodes ?? values.keys ?? values.versions ?? values.watchers) !== undefined
  )
    throw new UsageError(
      "--growth cannot be combined with --nodes, --keys, --versions or --watchers",
    );
  if (!existsSync(values.dir)) throw new UsageError(`--dir ${values.dir}: directory not found`);
  if (!existsSync(executable))
    throw new UsageError(`${executable} is missing; run 'npm run build' first`);
  if (values["before-client"] !== undefined && values.before === undefined)
    throw new UsageError("--before-client requires --before");
  for (const flag of ["before", "before-client"] as const) {
    const file = values[flag];
    if (file !== undefined && !existsSync(file))
      throw new UsageError(`--${flag} ${file}: file not found`);
  }
  return values;
}

function selectSystems(flags: Flags): readonly ComparedSystem[] {
  const { against, before, "before-client": beforeLibrary = LIBRARY, http, growth } = flags;
  const known =
    http === true
      ? [etcdOverHttp]
      : [etcd, ...(growth === true ? [] : [nats, natsSynced, ...ACCESS_MODES])];
  const names = parseNames(
    "--against",
    against,
    known.map(({ name }) => name),
  );
  const others = known.filter(({ name }) => names.includes(name));
  const missing = others.flatMap((system) => system.unavailableReason() ?? []);
  if (missing.length > 0) throw new UsageError(missing.join("\n"));
  if (before !== undefined)
    others.push(raftSystem("before", resolve(before), resolve(beforeLibrary)));
  return [raftSystem("raft", executable, LIBRARY), ...others];
}

function selectRows(flags: Flags, hasEtcd: boolean): readonly Row[] {
  const setting = (name: keyof typeof DEFAULT_SETUP, min: number, max?: number) =>
    parseInteger(`--${name}`, flags[name] ?? String(DEFAULT_SETUP[name]), min, max);
  const setup = {
    nodes: setting("nodes", 3, MAX_MEMBERS),
    keys: setting("keys", 1),
    versions: setting("versions", 1),
    watchers: setting("watchers", 0),
    size: setting("size", MIN_BENCH_ENTRY_BYTES, MAX_ENTRY_BYTES),
  };
  const isGrowth = flags.growth === true;
  const outstanding = (flags.outstanding ?? (isGrowth ? "64" : "1,64,1000"))
    .split(",")
    .map((text) => parseInteger("--outstanding", text, 1, BENCH.maxOutstanding));
  const defaultClients = isGrowth || flags.outstanding !== undefined ? "0" : "1000";
  const clients = parseInteger("--clients", flags.clients ?? defaultClients, 0, BENCH.maxClients);
  checkBytesInFlight("--outstanding", Math.max(...outstanding), setup.size);
  checkBytesInFlight("--clients", clients, setup.size);
  const storeApis: Api[] = hasEtcd ? ["kv", "kv-node", "etcd"] : [];
  const knownApis: Api[] = flags.http === true ? ["http"] : ["log", "log-node", ...storeApis];
  const defaultApis = knownApis.filter((api) => !(isGrowth && runsInNode(api)));
  const apis = parseNames("--api", flags.api ?? defaultApis.join(), knownApis) as Api[];
  const calls = parseNames("--call", flags.call ?? (isGrowth ? "put" : "put,get"), [
    "put",
    "get",
    "range",
  ]) as Load["call"][];
  const steps: typeof GROWTH_STEPS = isGrowth ? GROWTH_STEPS : [{}];
  const rows = steps.flatMap(({ call, ...step }) =>
    planRows({ ...setup, ...step }, { apis, calls: call ? [call] : calls, outstanding, clients }),
  );
  if (rows.length === 0)
    throw new UsageError(
      "no row matches: the log has no gets or keys, ranges need the etcd API, and --watchers needs puts through it",
    );
  return rows;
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
