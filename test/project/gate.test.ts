/**
 * Tests the gate (`npm test` and `npm run test:full`): which tests run, with which seeds, and how
 * failures are reported.
 */
import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import * as fc from "fast-check";
import { afterEach, describe, expect, it, vi } from "vitest";
import { mayRetry } from "../chaos/campaign.ts";
import { CAMPAIGNS } from "../chaos/schedule.ts";
import { formatClosingLines, outcomesOfCampaigns } from "../runner/results.ts";
import { PROPERTY_SEED_VARIABLE, REGRESSION_SEEDS } from "../runner/seeds.ts";
import { regressionStage, runStage, testStage } from "../runner/stages.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

const root = fileURLToPath(new URL("../..", import.meta.url));
const testFiles = readdirSync(join(root, "test"), { recursive: true, encoding: "utf8" })
  .filter((name) => name.endsWith(".test.ts"))
  .map((name) => `test/${name.replaceAll("\\", "/")}`);

interface Project {
  readonly name: string;
  readonly include: readonly string[];
  readonly exclude?: readonly string[];
  readonly retry?: number;
}

/** Loads the Vitest projects with the environment variable CI set to `ci`. */
async function loadProjects(ci: string): Promise<Project[]> {
  vi.stubEnv("CI", ci);
  vi.resetModules();
  const { default: config } = await import("../vitest.config.ts");
  return (config.test!.projects as unknown as { test: Project }[]).map(({ test }) => test);
}

afterEach(() => vi.unstubAllEnvs());

describe("the Vitest projects", () => {
  it("contain every test file exactly once, so that npm run test:full runs them all", async () => {
    const projects = await loadProjects("");
    for (const file of testFiles) {
      const matches = (pattern: string) => new Bun.Glob(pattern).match(file);
      const names = projects
        .filter(({ include, exclude = [] }) => include.some(matches) && !exclude.some(matches))
        .map(({ name }) => name);
      expect(names, file).toEqual([expect.stringMatching(/^(quick|full):/)]);
    }
  });

  it.each([
    ["true", ["quick:e2e", "full:apps", "full:e2e", "full:exclusive"]],
    ["", []],
  ])("retry only end-to-end tests, and only in CI (CI=%j)", async (ci, expected) => {
    const retried = (await loadProjects(ci)).filter(({ retry = 0 }) => retry > 0);
    expect(retried.map(({ name, retry }) => [name, retry])).toEqual(
      expected.map((name) => [name, 1]),
    );
  });
});

describe("the random seeds of the test suite", () => {
  it("are fixed, so that every property test generates the same values in each run", () => {
    expect(fc.sample(fc.nat(), 20)).toEqual(fc.sample(fc.nat(), 20));
  });

  it("include no regression seed for an unknown test file or chaos campaign", () => {
    const suites = [...testFiles, ...CAMPAIGNS.map(({ name }) => name)];
    expect(REGRESSION_SEEDS.filter(({ suite }) => !suites.includes(suite))).toEqual([]);
  });

  it("include regression seeds, each of which is passed to the test that it belongs to", () => {
    const commandOf = (suite: string) => regressionStage({ suite, seed: 7, bug: "" }).command("r");
    expect(commandOf("test/unit/base/text.test.ts").env).toMatchObject({
      [PROPERTY_SEED_VARIABLE]: "7",
    });
    expect(commandOf("kill").args.join(" ")).toContain("--ci --only kill --seed 7");
  });
});

describe("the summary at the end of a test run", () => {
  /**
   * Runs Vitest with one retry on a test file that contains `source`, and returns the closing lines
   * that summarize the run.
   */
  function closingLinesOf(source: string): string {
    const directory = temporaryDirectory("gate");
    writeFileSync(join(directory, "sample.test.js"), source);
    const vitest = [process.execPath, "--bun", join(root, "node_modules/.bin/vitest"), "run"];
    const flags = ["--root", directory, "--globals", "--pool=threads", "--retry=1"];
    const script = '"$@" --reporter=json --outputFile="$RAFT_TEST_JSON" >/dev/null 2>&1';
    const stage = testStage("sample", ["sh", "-c", script, "sh", ...vitest, ...flags]);
    return formatClosingLines(runStage(stage));
  }

  it("reports a failed test as flaky if its retry passes, and as failed otherwise", () => {
    const lines = closingLinesOf(`
      let runs = 0;
      it("steady", () => {});
      it("unsteady", () => { if (++runs === 1) throw new Error("first run"); });
      it("broken", () => { throw new Error("every run"); });
      it.skipIf(true)("absent", () => {});`);
    expect(lines.split("\n")).toEqual([
      expect.stringMatching(/^flaky: .*sample\.test\.js > unsteady$/),
      "  Error: first run",
      expect.stringMatching(/^failed: .*sample\.test\.js > broken$/),
      "  Error: every run",
      "2 passed, 1 failed, 1 skipped",
    ]);
  });

  it("counts a test file that cannot be loaded as a failure", () => {
    expect(closingLinesOf("throw new Error('at import');")).toMatch(/0 passed, 1 failed/);
  });

  it("counts a chaos test as passed if its only failure is a missed speed target", () => {
    const outcomes = outcomesOfCampaigns([
      { name: "failover", verdict: "too slow", result: { failures: ["p50 700 ms"] } },
      { name: "pause", verdict: "passed", result: { failures: [] }, flakyFailure: "no leader" },
      { name: "kill", verdict: "FAILED", result: { failures: ["entry 7 is lost"] } },
      { name: "loss", verdict: "skipped", result: "needs root" },
    ]);
    expect(formatClosingLines(outcomes).split("\n")).toEqual([
      ...["flaky: campaign pause", "  no leader", "failed: campaign kill", "  entry 7 is lost"],
      "2 passed, 1 failed, 1 skipped",
    ]);
  });
});

describe("mayRetry (the retry policy for chaos test campaigns)", () => {
  it.each([
    ["retries a campaign on real processes that failed", "kill", { failed: 1 }, true],
    ["does not retry a safety violation", "kill", { failed: 1, isUnsafe: true }, false],
    ["does not retry a simulation", "simulated", { failed: 1 }, false],
    ["does not retry a campaign that passed", "kill", { failed: 0 }, false],
  ])("%s", (_, name, result, expected) => {
    const campaign = CAMPAIGNS.find((each) => each.name === name)!;
    expect(mayRetry(campaign, { completed: 1, summary: "", failures: [], ...result })).toBe(
      expected,
    );
  });
});
