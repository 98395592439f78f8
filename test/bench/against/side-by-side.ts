/** `npm run bench -- --against etcd,nats`: our cluster beside those of others, on this machine,
 *  under the same load. It starts three servers of each side itself, and cannot measure ones that
 *  run elsewhere.
 *
 *      --against LIST      etcd (Debian's etcd-server), nats (nats-server), and nats-sync: NATS that
 *                          syncs before it acknowledges
 *      --http              over HTTP, which of the others only etcd speaks: --outstanding counts
 *                          connections with one entry each; then one that sends 100 in a request
 *      --runs N            rounds (5; fewer prove little): each has the floors, and every side
 *                          once, in random order
 *      --seconds S         how long each level measures (2)
 *      --outstanding LIST  entries under way of one client (1,64,1000)
 *      --clients N         and of so many clients on ten connections, one each; 0: not (1000)
 *      --size B            bytes of an entry, 16 to 1048576 (100); what is under way at once may
 *                          be 64 MiB: that bounds --outstanding and --clients
 *      --seed N            the order (1)
 *      --dir DIR           where the data lies while it runs; a real disk
 *      --json              the whole report as one JSON object
 *
 *  The load comes from processes of their own; what they and the servers use of the CPU is printed,
 *  and the largest load is repeated from two client processes, which share the entries under way:
 *  if that is not faster, one was not what was measured. Warming up is in no figure, but it is
 *  verified, so that more entries are verified than the figures tell of. It needs Linux. Exit code
 *  1 when a side does not hold what it acknowledged, 2 when it is not installed or what was asked
 *  cannot be done, 130 after Ctrl-C or SIGTERM, which print what there is. */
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
/** Entries in one request over HTTP: etcd takes 128 at once. */
const BATCH = 100;
/** With fewer rounds than these a median says little. */
const ROUNDS_TELLING = 5;

/** What can be said only of a comparison. */
export const ONLY_AGAINST = {
  outstanding: { type: "string" },
  clients: { type: "string" },
  size: { type: "string" },
  http: { type: "boolean" },
} as const;

/** `directory` is where data is written unless `--dir` says otherwise. Returns the exit code. */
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
  if (!existsSync(values.dir)) throw new UsageError(`--dir ${values.dir}: there is no such folder`);
  if (!existsSync(executable)) throw new UsageError(`${executable} is missing: npm run build`);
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

/** Refuses more than the client library lets wait. */
function needRoom(flag: string, entries: number, size: number): void {
  const most = Math.floor(BENCH.maxOutstandingBytes / size);
  if (entries > most)
    throw new UsageError(
      `${flag} ${entries} entries of ${size} bytes: at most ${BENCH.maxOutstandingBytes} bytes may be under way, which is ${most} of these`,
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
      level(`${BATCH} entries a request`, BATCH, 1),
    ];
  return [
    ...outstanding.map((one) => level(`${number(one)} outstanding`, one, 1)),
    ...(most < 2 ? [] : [level(`${number(most)} over two processes`, most, 2, 2)]),
    ...(clients === 0 ? [] : [level(`${number(clients)} clients`, clients, clients)]),
  ];
}

function render(setting: Setting, { measure, sides, levels }: Asked, runs: readonly Run[]): string {
  const names = sides.map(({ name }) => name);
  const sizes = [...Map.groupBy(runs, ({ round }) => round).values()].map(({ length }) => length);
  const whole = sizes.filter((size) => size > sides.length).length;
  const part = sizes.length > whole ? " and a part of one" : "";
  return [
    ...headLines(setting),
    `work:       ${setting.work}: entries of ${measure.size} bytes, ${measure.seconds} s a level, ${counted(whole, "round")}${part}; in each the floors and`,
    "            every side in random order, started for its turn and ended after it; median (range)",
    ...sides.map((side) => `${`${side.name}:`.padEnd(12)}${side.version()}; ${side.about}`),
    "",
    ...(runs.length === 0 ? [] : [...renderComparison(runs, names, levels), ""]),
    ...(runs.length > 0 && whole < ROUNDS_TELLING
      ? [
          `${counted(whole, "whole round")}: so few prove little; from ${ROUNDS_TELLING} on (--runs) a median means something`,
          "",
        ]
      : []),
    ...quietLines(runs),
    ...sides.map(({ name }) => {
      const own = runs.filter(({ scenario }) => scenario === name);
      const verified = own.reduce((sum, run) => sum + run.verified, 0).toLocaleString("en");
      return own.length === 0
        ? `${name}: nothing was finished`
        : `verified: ${name}: all ${verified} entries read back, each once, whole`;
    }),
  ].join("\n");
}
