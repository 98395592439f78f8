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
import { ENTRY_BYTES_LEAST } from "../../../src/bench/entries.ts";
import { BENCH } from "../../../src/cli/args/options.ts";
import { executable } from "../../support/e2e/process-fixture.ts";
import {
  parsePositiveNumber,
  parseNames,
  UsageError,
  parseInteger,
} from "../../support/command-line.ts";
import { headLines, type Setting, settingOf } from "../machine.ts";
import { counted, quietLines } from "../report.ts";
import { type Run, runAll } from "../runner.ts";
import { renderComparison } from "./comparison.ts";
import { etcd, etcdOverHttp } from "./etcd.ts";
import { nats, natsSynced } from "./nats.ts";
import { ours, oursOverHttp } from "./ours.ts";
import type { Side } from "./side.ts";
import { floorsTurn, type Level, turnOf } from "./turns.ts";

const PEERS: readonly Side[] = [etcd, nats, natsSynced];
/** The number of entries per request in the batched HTTP workload. The limit of etcd is 128. */
const BATCH = 100;
/** The report warns that its medians are unreliable if there were fewer rounds than this. */
const ROUNDS_TELLING = 5;

/** The flags that are valid only together with `--against`. */
export const ONLY_AGAINST = {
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
export async function sideBySide(words: readonly string[], directory: string): Promise<number> {
  const asked = typed(words, directory);
  const { sides, levels, measure } = asked;
  const scenarios = [floorsTurn, ...sides.map((side) => turnOf(side, levels, measure))];
  const work = { scenarios, seconds: measure.seconds, directory: asked.directory };
  const setting = settingOf({ ...work, executable, seed: 0 });
  const rounds = { runs: asked.rounds, seed: asked.seed, keepsFiles: true };
  const { runs, failures, isInterrupted } = await runAll({ ...work, ...rounds });
  if (asked.json) console.log(JSON.stringify({ setting, levels, measure, runs, failures }));
  else console.log(render(setting, asked, runs));
  for (const failure of failures) console.error(`FAILED: ${failure}`);
  if (isInterrupted) return 130;
  return failures.length > 0 ? 1 : 0;
}

type Asked = ReturnType<typeof typed>;

function typed(words: readonly string[], directory: string) {
  const { values, positionals } = parseArgs({
    args: [...words],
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
      `${positionals.join(" ")}: beside others no scenario is run; --outstanding and --clients say what is`,
    );
  const known = values.http ? [etcdOverHttp] : PEERS;
  const names = parseNames(
    "--against",
    values.against,
    known.map(({ name }) => name),
  );
  const peers = known.filter(({ name }) => names.includes(name));
  const missing = peers.map((peer) => peer.unavailable()).filter((reason) => reason !== null);
  if (missing.length > 0) throw new UsageError(missing.join("\n"));
  if (!existsSync(values.dir)) throw new UsageError(`--dir ${values.dir}: directory not found`);
  if (!existsSync(executable))
    throw new UsageError(`${executable} is missing; run 'npm run build' first`);
  const outstanding = values.outstanding
    .split(",")
    .map((word) => parseInteger("--outstanding", word, 1, BENCH.maxOutstanding))
    .toSorted((a, b) => a - b);
  const clients = parseInteger("--clients", values.clients, 0, BENCH.maxClients);
  const size = parseInteger("--size", values.size, ENTRY_BYTES_LEAST, MAX_ENTRY_BYTES);
  needRoom("--outstanding", outstanding.at(-1) ?? 1, size);
  needRoom("--clients", clients, size);
  const seconds = parsePositiveNumber("--seconds", values.seconds);
  return {
    sides: [values.http ? oursOverHttp : ours, ...peers],
    levels: levelsOf(outstanding, clients, values.http),
    measure: { seconds, size },
    rounds: parseInteger("--runs", values.runs, 1),
    seed: parseInteger("--seed", values.seed),
    directory: values.dir,
    json: values.json,
  };
}

/**
 * Throws a usage error if the entries in flight would exceed the client library's limit in bytes.
 */
function needRoom(flag: string, entries: number, size: number): void {
  const most = Math.floor(BENCH.maxOutstandingBytes / size);
  if (entries > most)
    throw new UsageError(
      `${flag} ${entries} is too high: the limit of ${BENCH.maxOutstandingBytes} bytes in flight allows ${most} entries of ${size} bytes`,
    );
}

function levelsOf(outstanding: readonly number[], clients: number, isHttp: boolean): Level[] {
  const level = (name: string, entries: number, shares: number, processes = 1): Level => ({
    ...{ name, outstanding: entries, clients: shares, processes },
  });
  const most = outstanding.at(-1) ?? 1;
  const number = (value: number) => value.toLocaleString("en");
  if (isHttp)
    return [
      ...outstanding.map((one) => level(counted(one, "connection"), one, one)),
      ...(most < 2 ? [] : [level(`${counted(most, "connection")}, two processes`, most, most, 2)]),
      level(`${BATCH} entries per request`, BATCH, 1),
    ];
  return [
    ...outstanding.map((one) => level(`${number(one)} in flight`, one, 1)),
    ...(most < 2 ? [] : [level(`${number(most)} in flight, two processes`, most, 2, 2)]),
    ...(clients === 0 ? [] : [level(`${number(clients)} clients`, clients, clients)]),
  ];
}

function render(setting: Setting, { measure, sides, levels }: Asked, runs: readonly Run[]): string {
  const names = sides.map(({ name }) => name);
  const sizes = [...Map.groupBy(runs, ({ round }) => round).values()].map(({ length }) => length);
  const whole = sizes.filter((size) => size > sides.length).length;
  const part = sizes.length > whole ? " and one incomplete round" : "";
  return [
    ...headLines(setting),
    `workload:   ${setting.work}: entries of ${measure.size} bytes, ${measure.seconds} s per measurement, ${counted(whole, "round")}${part}.`,
    "            The systems run one at a time, in random order. Values are median (range).",
    ...sides.map((side) => `${`${side.name}:`.padEnd(12)}${side.version()}; ${side.about}`),
    "",
    ...(runs.length === 0 ? [] : [...renderComparison(runs, names, levels), ""]),
    ...(runs.length > 0 && whole < ROUNDS_TELLING
      ? [
          `warning: only ${counted(whole, "complete round")}; use --runs ${ROUNDS_TELLING} or more for reliable medians`,
          "",
        ]
      : []),
    ...quietLines(runs),
    ...sides.map(({ name }) => {
      const own = runs.filter(({ scenario }) => scenario === name);
      const verified = own.reduce((sum, run) => sum + run.verified, 0).toLocaleString("en");
      return own.length === 0
        ? `${name}: no run completed`
        : `verified: ${name}: all ${verified} entries were read back exactly once and intact`;
    }),
  ].join("\n");
}
