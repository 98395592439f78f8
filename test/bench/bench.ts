/** `npm run bench`: what this machine does with the compiled executable: real nodes on loopback,
 *  fdatasync on, everything sealed, default settings.
 *
 *      npm run bench                              the main scenarios, five to six minutes
 *      npm run bench -- --all                     all of them, more than four hours
 *      npm run bench -- closed-1000 closed-64     those
 *      --runs N       runs of each scenario (3); they take turns in random order
 *      --seconds S    how long each one measures (2)
 *      --seed N       the order of the runs and whatever else is chosen at random (1)
 *      --dir DIR      where the data lies while it runs; a real disk
 *      --before FILE  each run also with that executable, and this one's figure by that one's
 *      --json         the whole report as one JSON object
 *      --against LIST beside etcd, nats and nats-sync, which it starts on this machine for that; it
 *                     cannot measure one that runs elsewhere: --against etcd --help
 *
 *  It needs Linux, and a machine that does nothing else. Results go to stdout, progress to stderr.
 *  Medians and ranges of all runs are printed. Loads warm up first: that is in no figure, but it is
 *  verified, so that more entries are verified than the figures tell of. Exit code 1 when a
 *  scenario failed or something that was acknowledged was not read back, 2 for what cannot be
 *  asked, 130 after Ctrl-C or SIGTERM, which print what there is. */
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
import { ONLY_AGAINST, sideBySide } from "./against/side-by-side.ts";
import { fileSystemOf, settingOf } from "./machine.ts";
import { noProcReason } from "./process-use.ts";
import { renderReport, type Report } from "./report.ts";
import { runAll } from "./runner.ts";
import type { Scenario } from "./scenario.ts";
import { SCENARIOS } from "./scenarios/index.ts";

const root = fileURLToPath(new URL("../..", import.meta.url));
/** The temporary folder, unless it is memory: then the build's own. */
const realDisk = fileSystemOf(tmpdir()) === "tmpfs" ? join(root, "build/out") : tmpdir();

const isAgainst = process.argv.some((word) => /^--against(=|$)/.test(word));
await runScript(
  isAgainst ? new URL("against/side-by-side.ts", import.meta.url).href : import.meta.url,
  async () => {
    const reason = noProcReason();
    if (reason !== null) throw new UsageError(`it cannot be measured here: ${reason}`);
    return isAgainst ? sideBySide(process.argv.slice(2), realDisk) : main();
  },
  () => (isAgainst ? "" : `\nThe scenarios:\n\n${SCENARIOS.map(render).join("\n")}`),
);

async function main(): Promise<number> {
  const { json, ...asked } = typed();
  const { seconds, seed } = asked;
  const setting = settingOf({ executable, ...asked });
  const report: Report = { setting, seed, seconds, ...(await runAll(asked)) };
  console.log(json ? JSON.stringify(report) : renderReport(report));
  if (report.isInterrupted) return 130;
  return report.failures.length > 0 ? 1 : 0;
}

function typed() {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      all: { type: "boolean", default: false },
      runs: { type: "string", default: "3" },
      seconds: { type: "string", default: "2" },
      seed: { type: "string", default: "1" },
      dir: { type: "string", default: realDisk },
      before: { type: "string" },
      json: { type: "boolean", default: false },
      ...ONLY_AGAINST,
    },
  });
  for (const flag of Object.keys(ONLY_AGAINST))
    if (flag in values) throw new UsageError(`--${flag}: only with --against`);
  if (!existsSync(values.dir)) throw new UsageError(`--dir ${values.dir}: there is no such folder`);
  if (!existsSync(executable)) throw new UsageError(`${executable} is missing: npm run build`);
  const before = values.before === undefined ? undefined : resolve(values.before);
  if (before !== undefined && !existsSync(before))
    throw new UsageError(`--before ${values.before}: there is no such file`);
  const known = SCENARIOS.map(({ name }) => name);
  const named = positionals.flatMap((word) => parseNames("scenario", word, known));
  if (named.length > 0 && values.all)
    throw new UsageError(
      `${named.join(" ")} and --all: name the scenarios, or ask for all of them, not both`,
    );
  const isMeant = ({ name, main: isMain }: Scenario) =>
    named.length > 0 ? named.includes(name) : isMain || values.all;
  return {
    scenarios: SCENARIOS.filter(isMeant),
    runs: parseInteger("--runs", values.runs, 1),
    seconds: parsePositiveNumber("--seconds", values.seconds),
    seed: parseInteger("--seed", values.seed),
    directory: values.dir,
    before,
    json: values.json,
  };
}

function render({ name, about, main: isMain }: Scenario): string {
  return `    ${name.padEnd(20)} ${about}${isMain ? "" : " (with --all)"}`;
}
