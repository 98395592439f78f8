/**
 * `npm run bench` measures the compiled executable on this machine. It runs real nodes with
 * default settings, including fdatasync and encryption. As root, it gives each node and the clients
 * a network namespace with an MTU of 1,500 bytes. Otherwise, it uses the loopback interface with
 * datagrams of the same size as on a network.
 *
 *     npm run bench                              Run the default scenarios
 *     npm run bench -- --all                     Run all scenarios
 *     npm run bench -- closed-1000 closed-64     Run the named scenarios
 *     npm run bench -- --against etcd            Compare the log and the store with etcd
 *
 *     --runs N        Runs of each scenario, in random order (default: 3)
 *     --seconds S     Duration of each measurement (default: 2)
 *     --seed N        Seed for the order of the runs (default: 1)
 *     --dir DIR       Directory for temporary data; must be on a real disk
 *     --before FILE   Repeat each run with this executable, and print the ratios
 *     --offload       Let the interfaces pass batches of UDP and TCP packets whole
 *     --loopback      Use the loopback interface instead of network namespaces
 *     --json          Print the report as one JSON object
 *     --against LIST  Compare with etcd, nats or nats-sync, which the benchmark starts on
 *                     this machine; see --against etcd --help
 *
 * The benchmark needs Linux and an otherwise idle machine. It prints medians and ranges to standard
 * output, and progress to standard error. Warm-up entries are verified but not measured.
 *
 * Exit codes: 1 if a scenario failed or an acknowledged entry is missing, 2 for invalid usage, and
 * 130 after Ctrl-C or SIGTERM. An interrupted benchmark prints the results that it has so far.
 */
import { existsSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { executable } from "../support/e2e/process-fixture.ts";
import {
  runScript,
  parsePositiveNumber,
  parseNames,
  UsageError,
  parseInteger,
} from "../support/command-line.ts";
import { COMPARISON_FLAGS, runComparison } from "./against/side-by-side.ts";
import { fileSystemOf, collectConditions } from "./machine.ts";
import { NETWORK_FLAGS, runOnClientHost } from "./network.ts";
import { noProcReason } from "./process-use.ts";
import { formatReport, type BenchReport } from "./report.ts";
import { runAll } from "./runner.ts";
import type { Scenario } from "./scenario.ts";
import { SCENARIOS } from "./scenarios/index.ts";

const root = fileURLToPath(new URL("../..", import.meta.url));
/**
 * The default directory for data: the temporary directory, or the build output directory if the
 * temporary directory is in memory.
 */
const defaultDirectory = fileSystemOf(tmpdir()) === "tmpfs" ? join(root, "build/out") : tmpdir();

const isComparison = process.argv.some((arg) => /^--against(=|$)/.test(arg));
await runScript(
  isComparison ? new URL("against/side-by-side.ts", import.meta.url).href : import.meta.url,
  async () => {
    const reason = noProcReason();
    if (reason !== null)
      throw new UsageError(`cannot run the benchmark on this machine: ${reason}`);
    return runOnClientHost(
      isComparison ? () => runComparison(process.argv.slice(2), defaultDirectory) : main,
    );
  },
  () => (isComparison ? "" : `\nScenarios:\n\n${SCENARIOS.map(formatScenario).join("\n")}`),
);
// An interrupted scenario may still be waiting for a server that has been stopped.
if (process.exitCode === 130) process.exit();

async function main(): Promise<number> {
  const { json, ...options } = parseOptions();
  const { seconds, seed } = options;
  const conditions = collectConditions({ executable, ...options });
  const report: BenchReport = { conditions, seed, seconds, ...(await runAll(options)) };
  console.log(json ? JSON.stringify(report) : formatReport(report));
  if (report.isInterrupted) return 130;
  return report.failures.length > 0 ? 1 : 0;
}

function parseOptions() {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      all: { type: "boolean", default: false },
      runs: { type: "string", default: "3" },
      seconds: { type: "string", default: "2" },
      seed: { type: "string", default: "1" },
      dir: { type: "string", default: defaultDirectory },
      before: { type: "string" },
      json: { type: "boolean", default: false },
      ...COMPARISON_FLAGS,
      ...NETWORK_FLAGS,
    },
  });
  for (const flag of Object.keys(COMPARISON_FLAGS))
    if (flag in values) throw new UsageError(`--${flag} requires --against`);
  if (!existsSync(values.dir)) throw new UsageError(`--dir ${values.dir}: directory not found`);
  if (!existsSync(executable))
    throw new UsageError(`${executable} is missing; run 'npm run build' first`);
  const before = values.before === undefined ? undefined : resolve(values.before);
  if (before !== undefined && !existsSync(before))
    throw new UsageError(`--before ${values.before}: file not found`);
  const known = SCENARIOS.map(({ name }) => name);
  const named = positionals.flatMap((arg) => parseNames("scenario", arg, known));
  if (named.length > 0 && values.all)
    throw new UsageError(`--all cannot be combined with scenario names (${named.join(" ")})`);
  const isSelected = ({ name, isDefault }: Scenario) =>
    named.length > 0 ? named.includes(name) : isDefault || values.all;
  return {
    scenarios: SCENARIOS.filter(isSelected).filter(checkRunnable),
    runs: parseInteger("--runs", values.runs, 1),
    seconds: parsePositiveNumber("--seconds", values.seconds),
    seed: parseInteger("--seed", values.seed),
    directory: values.dir,
    before,
    json: values.json,
  };
}

/** Reports whether a scenario can run on this machine, and prints the reason if it cannot. */
function checkRunnable({ name, skipReason }: Scenario): boolean {
  const reason = skipReason?.() ?? null;
  if (reason !== null) console.warn(`skipped: ${name} (${reason})`);
  return reason === null;
}

function formatScenario({ name, description, isDefault }: Scenario): string {
  return `    ${name.padEnd(20)} ${description}${isDefault ? "" : " (not run by default)"}`;
}
