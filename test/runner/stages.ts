/** Runs the stages of run.ts and explore.ts, and collects their outcomes. */
import { spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { type Outcome, outcomesOfCampaigns, outcomesOfTests } from "./results.ts";
import { PROPERTY_SEED_VARIABLE, type RegressionSeed } from "./seeds.ts";

const root = fileURLToPath(new URL("../..", import.meta.url));

/** A command that runs tests and writes a JSON report. */
export interface Stage {
  readonly title: string;
  /** Returns the command and its additional environment, given the path of the report. */
  readonly command: (report: string) => { args: readonly string[]; env?: Record<string, string> };
  readonly parseReport: (json: string) => Outcome[];
}

/** Returns a stage whose command runs Vitest with `test/vitest.config.ts`. */
export function testStage(
  title: string,
  args: readonly string[],
  env: Record<string, string> = {},
): Stage {
  return {
    title,
    command: (report) => ({ args, env: { ...env, RAFT_TEST_JSON: report } }),
    parseReport: (json) => outcomesOfTests(JSON.parse(json)),
  };
}

/** Returns the command that runs Vitest with these arguments. */
export function vitestCommand(...args: string[]): string[] {
  return ["npm", "run", "--silent", "test:files", "--", ...args];
}

/** Returns a stage that runs campaigns with a fixed amount of work and no time limit. */
export function campaignStage(title: string, ...flags: string[]): Stage {
  const chaosCommand = [process.execPath, "test/runner/launch.ts", "test/chaos/run.ts", "--ci"];
  return {
    title,
    command: (report) => ({ args: [...chaosCommand, ...flags, "--json", report] }),
    parseReport: (json) => outcomesOfCampaigns(JSON.parse(json)),
  };
}

/** The stage that runs the README's first two commands. The tests inside it may be skipped. */
export const FIRST_COMMANDS_STAGE: Stage = {
  title: "first-commands",
  command: (report) => ({
    args: [process.execPath, "test/runner/first-commands.ts", "--json", report],
  }),
  parseReport: (json) => JSON.parse(json) as Outcome[],
};

/** Returns the stage that runs a suite with a seed that once found a bug in it. */
export function regressionStage({ suite, seed }: RegressionSeed): Stage {
  const title = `${suite} with seed ${seed}`;
  return suite.endsWith(".test.ts")
    ? testStage(title, vitestCommand(suite), { [PROPERTY_SEED_VARIABLE]: String(seed) })
    : campaignStage(title, "--only", suite, "--seed", String(seed));
}

/**
 * Runs a stage to completion with the terminal attached.
 *
 * @returns The outcomes in the stage's report. If the command failed although no test did, for
 *   example because of an unhandled error, or if it reported no test, the stage itself is listed as
 *   failed.
 */
export function runStage({ title, command, parseReport }: Stage): Outcome[] {
  console.log(`\n=== ${title}`);
  const startedMs = performance.now();
  const directory = mkdtempSync(join(tmpdir(), "raft-report-"));
  try {
    const report = join(directory, "report.json");
    const { args, env } = command(report);
    const { status, signal } = spawnSync(args[0]!, args.slice(1), {
      cwd: root,
      stdio: "inherit",
      env: { ...process.env, ...env },
    });
    console.log(`=== ${title}: ${Math.round((performance.now() - startedMs) / 1_000)} s`);
    const outcomes = existsSync(report) ? parseReport(readFileSync(report, "utf8")) : [];
    if (outcomes.some(({ state }) => state === "failed")) return outcomes;
    if (status === 0 && outcomes.length > 0) return outcomes;
    const problem = status === 0 ? "reported no test" : `exited with ${signal ?? status}`;
    const error = `${args.join(" ")} ${problem}`;
    return [...outcomes, { name: title, state: "failed", error }];
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}
