/**
 * Inserts each bug into a temporary copy of the source code, and runs the suites that must detect
 * the bug in that copy.
 */
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { applyEdits } from "../../build/source-edits.ts";
import { testEnvironment } from "../runner/environment.ts";
import { type Bug, editsOf } from "./bug.ts";
import { fileOfBug } from "./bugs.ts";

/** The absolute path of the repository root. */
export const root = fileURLToPath(new URL("../..", import.meta.url));

/** The result of running one suite against one bug. */
export interface SuiteResult {
  readonly suite: string;
  /** The name of the check that failed, or null if the suite did not detect the bug. */
  readonly failedCheck: string | null;
  readonly seconds: number;
}

/** The results of all suites that must detect one bug. */
export interface BugResult {
  readonly bug: Bug;
  readonly suiteResults: readonly SuiteResult[];
}

/** Reports whether a suite ran, and every suite that ran detected the bug. */
export function isDetected({ suiteResults }: BugResult): boolean {
  return suiteResults.length > 0 && suiteResults.every(({ failedCheck }) => failedCheck !== null);
}

const BUILD_SCRIPT = "build/build.ts";
/** The files and folders that the tests and the build need. */
const COPIED_PATHS = [
  "src",
  "test",
  "build",
  "LICENSE",
  "package.json",
  "package-lock.json",
  "tsconfig.json",
];
/** The number of bugs tested concurrently. Most suites keep one CPU core busy. */
const CONCURRENCY = 2;
/** The number of seeds within which the simulator must detect a bug. */
const MAX_SIMULATOR_SEEDS = 60;
/** The suites that run the simulator, each with its own options for run.ts. */
export const SIMULATOR_FLAGS: Readonly<Record<string, readonly string[]>> = {
  simulator: ["--quiet"],
  "simulator under load": [],
  // Start at seed 10, because the first seeds have slow timings and take several times as long.
  "simulator with replicas": ["--quiet", "--state-machines", "--intensity", "3", "--from", "10"],
  // Seed 120 has a fast cluster, on which many saves complete, and ends with a disaster recovery.
  "simulator with snapshots": [
    "--quiet",
    "--state-machines",
    "--store",
    "--nodes",
    "3",
    "--from",
    "120",
  ],
  "simulator with bad blocks": ["--quiet", "--bad-blocks", "--intensity", "3", "--from", "10"],
  "simulator with the store": ["--quiet", "--store", "--nodes", "3", "--from", "10"],
};
/**
 * The number of runs within which a campaign must detect a bug. A campaign gets several runs
 * because the timing of real processes varies.
 */
const MAX_CAMPAIGN_ATTEMPTS = 15;
/** The size of each such run, relative to a run in CI. Most bugs show early. */
const CAMPAIGN_SCALE = 0.2;
/**
 * The distance between the first seeds of two such runs. It is odd, because a campaign can treat
 * even and odd seeds differently, and a short run may use only one seed.
 */
const SEEDS_PER_ATTEMPT = 101;
/** The time after which a suite is considered to hang and is killed. */
const SUITE_TIMEOUT_SECONDS = 240;

/** Matches the output of `npm run chaos` for a campaign that cannot run on this machine. */
const SKIPPED_OUTPUT = /^skipped +.*cannot run on this machine/m;
/**
 * Matches a failure in the output of Vitest, the simulator or a campaign, and captures the name of
 * the failed check.
 */
const FAILURE_OUTPUT =
  /^(?:not ok \d+ - \S+ > |seed .*\n +|(?:BROKEN|FAILED) +)(.*?)(?: # time=.*)?$/m;
/** Failures that show a broken patch or a busy machine, and say nothing about the suite. */
const UNRELATED_FAILURES = [
  /ReferenceError|is not defined|is not a function|Cannot find (module|package)/,
  /(Test|Hook|set-up) timed out|a round could not be run/,
  /^FAILED .*: [\w-]+ (exited with code|was stopped by a signal)/m,
];

/** Returns the name of the check that detected a bug in a suite's output, or null if none did. */
export function findFailedCheck(output: string): string | null {
  if (UNRELATED_FAILURES.some((pattern) => pattern.test(output))) return null;
  return FAILURE_OUTPUT.exec(output)?.[1] ?? null;
}

/**
 * Tests each bug against its suites.
 *
 * @param seconds - The time after which no further bug is started, or Infinity.
 * @param onResult - Called as soon as a bug has been tested.
 */
export async function testBugs(
  bugs: readonly Bug[],
  seconds: number,
  onResult: (result: BugResult) => void,
): Promise<readonly BugResult[]> {
  const endMs = performance.now() + seconds * 1_000;
  const queue = [...bugs];
  const results: BugResult[] = [];
  const runWorker = async (): Promise<void> => {
    for (let bug = queue.shift(); bug !== undefined; bug = queue.shift()) {
      if (performance.now() >= endMs) return;
      const result = { bug, suiteResults: await testBug(bug) };
      results.push(result);
      onResult(result);
    }
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, runWorker));
  return results;
}

async function testBug(bug: Bug): Promise<readonly SuiteResult[]> {
  const directory = mkdtempSync(join(tmpdir(), "raft-mutation-"));
  try {
    for (const name of COPIED_PATHS) {
      const shouldCopy = (path: string) =>
        path !== join(root, "build", "out") && !path.endsWith("node_modules");
      cpSync(join(root, name), join(directory, name), { recursive: true, filter: shouldCopy });
    }
    symlinkSync(join(root, "node_modules"), join(directory, "node_modules"), "junction");
    for (const edit of editsOf(bug)) {
      const file = join(directory, edit.file);
      writeFileSync(file, applyEdits(readFileSync(file, "utf8"), [edit], fileOfBug(bug)));
    }
    const suiteResults: SuiteResult[] = [];
    for (const suite of bug.detectedBy) {
      const attempts = isTestFile(suite) || isSimulator(suite) ? 1 : MAX_CAMPAIGN_ATTEMPTS;
      let suiteResult = await runSuite(directory, suite, 0);
      for (let attempt = 1; attempt < attempts && suiteResult?.failedCheck === null; attempt++)
        suiteResult = await runSuite(directory, suite, attempt);
      if (suiteResult !== null) suiteResults.push(suiteResult);
    }
    return suiteResults;
  } finally {
    rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
  }
}

/** Runs a suite in the patched copy. Returns null if the suite cannot run on this machine. */
async function runSuite(
  directory: string,
  suite: string,
  attempt: number,
): Promise<SuiteResult | null> {
  const startedMs = performance.now();
  const temporary = join(directory, "tmp");
  mkdirSync(temporary, { recursive: true });
  let output = "";
  for (const command of commandsOf(suite, attempt)) {
    const child = Bun.spawn([process.execPath, ...command], {
      cwd: directory,
      // Unset CI, so that the suite does not retry after the expected failure.
      env: {
        ...testEnvironment(),
        CI: undefined,
        NO_COLOR: "1",
        TMPDIR: temporary,
        RAFT_EXECUTABLE: undefined,
      },
      stdio: ["ignore", "pipe", "ignore"],
      timeout: SUITE_TIMEOUT_SECONDS * 1_000,
      killSignal: "SIGKILL",
    });
    output += await new Response(child.stdout).text();
    // Without an executable, a campaign fails and would seem to have detected the bug.
    if (command[0] === BUILD_SCRIPT && (await child.exited) !== 0)
      throw new Error(`cannot build the patched copy for campaign ${suite}`);
  }
  if (SKIPPED_OUTPUT.test(output)) return null;
  const failedCheck = findFailedCheck(output);
  return { suite, failedCheck, seconds: (performance.now() - startedMs) / 1_000 };
}

function commandsOf(suite: string, attempt: number): readonly (readonly string[])[] {
  if (isTestFile(suite)) {
    const vitest = ["--bun", join("node_modules", ".bin", "vitest"), "run", "--pool=threads"];
    const flags = ["--config", "test/vitest.config.ts", "--reporter", "tap-flat", "--bail", "1"];
    return [[...vitest, ...flags, suite]];
  }
  if (isSimulator(suite)) {
    const flags = ["--first", "--seeds", String(MAX_SIMULATOR_SEEDS), "--elections", "25"];
    return [["test/support/simulator/run.ts", ...flags, ...SIMULATOR_FLAGS[suite]!]];
  }
  const flags = ["--ci", `--scale=${CAMPAIGN_SCALE}`, `--seed=${2 + attempt * SEEDS_PER_ATTEMPT}`];
  return [[BUILD_SCRIPT], ["test/chaos/run.ts", "--only", suite, ...flags]];
}

function isSimulator(suite: string): boolean {
  return suite in SIMULATOR_FLAGS;
}

function isTestFile(suite: string): boolean {
  return suite.endsWith(".test.ts");
}
