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
import { SETUP_FAILURE } from "../runner/retry.ts";
import { PROPERTY_SEED_VARIABLE, REGRESSION_SEEDS } from "../runner/seeds.ts";
import { checkSkip } from "../runner/skips.ts";
import { regressionStage, runStage, testStage } from "../runner/stages.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

const root = fileURLToPath(new URL("../..", import.meta.url));
const testFiles = readdirSync(join(root, "test"), { recursive: true, encoding: "utf8" })
  .filter((name) => !name.includes("node_modules"))
  .filter((name) => name.endsWith(".test.ts"))
  .map((name) => `test/${name.replaceAll("\\", "/")}`);

interface Project {
  readonly name: string;
  readonly include: readonly string[];
  readonly exclude?: readonly string[];
  readonly retry?: { readonly count: number; readonly condition: RegExp };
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
    ["true", ["quick:e2e", "full:e2e", "full:exclusive"]],
    ["", []],
  ])("retry only the set-up of end-to-end tests, and only in CI (CI=%j)", async (ci, expected) => {
    const retried = (await loadProjects(ci)).filter(({ retry }) => (retry?.count ?? 0) > 0);
    expect(retried.map(({ name, retry }) => [name, retry])).toEqual(
      expected.map((name) => [name, { count: 1, condition: SETUP_FAILURE }]),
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
   * Runs Vitest with the retries of CI on a test file that contains `source`, and returns the
   * closing lines that summarize the run.
   */
  function closingLinesOf(source: string): string {
    const directory = temporaryDirectory("gate");
    writeFileSync(join(directory, "sample.test.js"), source);
    const config = `export default { test: { retry: { count: 1, condition: ${SETUP_FAILURE} } } };`;
    writeFileSync(join(directory, "vitest.config.mjs"), config);
    const vitest = [process.execPath, "--bun", join(root, "node_modules/.bin/vitest"), "run"];
    const flags = ["--root", directory, "--globals", "--pool=threads"];
    const script = '"$@" --reporter=json --outputFile="$RAFT_TEST_JSON" >/dev/null 2>&1';
    const stage = testStage("sample", ["sh", "-c", script, "sh", ...vitest, ...flags]);
    return formatClosingLines(runStage(stage));
  }

  it("reports a test as flaky if only its set-up timed out, and as failed otherwise", () => {
    const lines = closingLinesOf(`
      import { setUp } from ${JSON.stringify(join(root, "test/runner/retry.ts"))};
      import { until } from ${JSON.stringify(join(root, "test/support/e2e/wait.ts"))};
      const once = (fail) => (context) => context.task.result.retryCount > 0 || fail(context);
      const timeOut = () => until("never", () => false, 0, 1);
      const crash = async () => { throw new Error("crash"); };
      it("steady", () => {});
      it("slow set-up", once(() => setUp(timeOut())));
      it("assertion", once(() => expect(1).toBe(2)));
      it("timeout", once(timeOut));
      it("crash in set-up", once(() => setUp(crash())));
      it("both", once(({ onTestFinished }) => (onTestFinished(crash), setUp(timeOut()))));
      it("own retry", { retry: 1 }, once(crash));
      it.skipIf(true)("absent", () => {});`);
    expect(lines.replaceAll(/\S*sample\.test\.js > /g, "").split("\n")).toEqual([
      ...["flaky: slow set-up", "  Error: the set-up timed out: not within 0 ms: never"],
      ...["failed: assertion", expect.stringContaining("expected 1 to be 2")],
      ...["failed: timeout", expect.stringContaining("not within 0 ms: never")],
      ...["failed: crash in set-up", "  Error: crash"],
      ...["failed: both", "  Error: crash"],
      ...["failed: own retry", "  Error: crash"],
      "2 passed, 5 failed, 1 skipped",
    ]);
  });

  it.each([
    ["a test file that cannot be loaded", "throw new Error('at import');"],
    ["a failed afterAll hook", "afterAll(() => { throw new Error('crash'); });"],
    ["an unhandled rejection", "it('a', () => void Promise.reject(new Error('lost')));"],
    ["an uncaught error", "it('a', () => void setTimeout(() => { throw new Error('lost'); }));"],
    ["a worker that exits", "it('a', () => process.reallyExit(0));"],
  ])("counts %s as a failure", (_, source) => {
    const laterTest = "it('b', () => new Promise((resolve) => setTimeout(resolve, 20)));";
    expect(closingLinesOf(source + laterTest)).toMatch(/ [1-9] failed/);
  });

  it("counts a stage that succeeds without a report as a failure", () => {
    expect(runStage(testStage("silent", ["true"]))).toEqual([
      { name: "silent", state: "failed", error: "true reported no test" },
    ]);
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

describe("checkSkip", () => {
  it.each([
    ["true", "test/e2e/etcd-patroni.test.ts > Patroni fails over", "failed"],
    ["true", "campaign power-cuts", "failed"],
    ["true", "test/e2e/other-platforms.test.ts > runs (platform: arm64)", "failed"],
    ["true", "test/e2e/other-platforms.test.ts > runs (platform: Windows)", "skipped"],
    ["", "campaign power-cuts", "skipped"],
  ])("with CI=%j, counts the skip of %j as %s", (ci, name, state) => {
    vi.stubEnv("CI", ci);
    expect(checkSkip({ name, state: "skipped" }).state).toBe(state);
  });
});

describe("mayRetry (the retry policy for chaos test campaigns)", () => {
  it.each([
    ["retries a campaign whose set-up timed out", "kill", { failed: 1, failedSetups: 1 }, true],
    ["does not retry any other failure", "kill", { failed: 1, failedSetups: 0 }, false],
    ["does not retry if more than a set-up failed", "kill", { failed: 2, failedSetups: 1 }, false],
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
