/**
 * Tests the scripts that run chaos campaigns, simulations and history checks: their command lines,
 * their reports, and their handling of Ctrl-C.
 */
import { spawn } from "node:child_process";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, it, onTestFinished } from "vitest";
import { CampaignProcess } from "../chaos/campaign-process.ts";
import { SERIAL_CAMPAIGNS, PARALLEL_GROUPS, CAMPAIGNS } from "../chaos/schedule.ts";
import {
  type CampaignRun,
  renderScoreboard,
  verdictOf,
  updateScoreboard,
} from "../chaos/scoreboard.ts";
import { RunningProcess } from "../support/e2e/running-process.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

const root = fileURLToPath(new URL("../..", import.meta.url));
const CHAOS_SCRIPT = "test/chaos/run.ts";
const SIMULATOR_SCRIPT = "test/support/simulator/run.ts";
const CHECK_HISTORY_SCRIPT = "test/chaos/check-history.ts";
const MUTATION_SCRIPT = "test/mutation/run.ts";

function startScript(
  args: readonly string[],
  environment: Record<string, string> = {},
): RunningProcess {
  const env = { ...process.env, ...environment };
  const running = new RunningProcess(
    spawn(process.execPath, args, { cwd: root, env, stdio: "pipe" }),
  );
  onTestFinished(() => running.kill());
  return running;
}

async function runScript(...args: string[]) {
  const running = startScript(args);
  const { code } = await running.exited;
  return { code, out: running.stdoutLines.join("\n"), errors: running.stderrLines };
}

describe("a chaos, simulator or mutation test script", () => {
  it.each([
    [[CHAOS_SCRIPT, "--seconds", "x"], "--seconds x: expected a number above 0"],
    [[CHAOS_SCRIPT, "--bogus"], "Unknown option '--bogus'"],
    [[CHAOS_SCRIPT, "--only", "kil"], "--only kil: unknown name; did you mean kill?"],
    [[SIMULATOR_SCRIPT, "--seed", "abc"], "--seed abc: expected an integer of at least 0"],
    [
      [MUTATION_SCRIPT, "--only", "comit-older-term"],
      "--only comit-older-term: unknown name; did you mean commit-older-term?",
    ],
    [[CHECK_HISTORY_SCRIPT, "no/such"], "no/such: no such file"],
  ])("exits with code 2 and a clear message for invalid arguments: %j", async (args, message) => {
    const errors = [message, "Use --help to list the options."];
    expect(await runScript(...args)).toEqual({ code: 2, out: "", errors });
  });
});

describe("the chaos test runner", () => {
  it("lists every campaign and every option in --help", async () => {
    const { code, out } = await runScript(CHAOS_SCRIPT, "--help");
    expect(code).toBe(0);
    const help = out.replace(/ +/g, " ");
    for (const { name, title } of CAMPAIGNS) expect(help).toContain(`\n ${name} ${title}`);
    for (const flag of ["only", "seconds", "seed", "minutes", "ci", "json"])
      expect(out).toContain(`--${flag}`);
  });

  it("uses a fixed seed and no time limit with --ci", async () => {
    const running = startScript([CHAOS_SCRIPT, "--ci", "--only", "bootstrap"]);
    const [firstLine] = await running.waitForLine(/^campaigns: .*/);
    await running.stop("SIGINT", 30_000);
    expect(firstLine).toBe("campaigns: 1; no time limit; seed: 1");
  });

  it("reports its progress and removes its temporary files after Ctrl-C", async () => {
    const directory = temporaryDirectory("chaos-runner");
    const flags = ["--only", "bootstrap,kill", "--seconds", "120"];
    const running = startScript([CHAOS_SCRIPT, ...flags], { TMPDIR: directory, CI: "" });
    await running.waitForLine(/^ {2}kill: /, 60_000);
    expect(await running.stop("SIGINT", 30_000)).toBe(130);
    const output = running.stdoutLines.join("\n");
    expect(output).toMatch(
      /^stopped {7}Durability after kill -9: \d+ of 5,000 kills, 0 failed checks$/m,
    );
    expect(output).toMatch(
      /^interrupted by SIGINT after \d+ s: 0 campaigns completed, 1 stopped, 1 not started; the scoreboard was not written$/m,
    );
    expect(readdirSync(directory)).toEqual([]);
  });

  it("schedules exactly 60 minutes of tests for each parallel group", () => {
    const sums = PARALLEL_GROUPS.map((list) =>
      [...SERIAL_CAMPAIGNS, ...list].reduce((sum, { minutes }) => sum + minutes, 0),
    );
    expect(sums).toEqual([60, 60]);
  });

  it("kills a campaign process that is still running after its time limit", async () => {
    const script = join(temporaryDirectory("chaos-runner"), "endless.ts");
    writeFileSync(script, "for (;;);");
    expect(await new CampaignProcess("endless", script, []).waitForResult(1)).toBe(
      "endless was stopped by a signal, because it was still running after 1 s",
    );
  });

  it.each([
    ["no trials", { completed: 0 }],
    ["passed", { completed: 1 }],
    ["too slow", { completed: 1, isTooSlow: true, failures: ["slow"] }],
    ["FAILED", { completed: 1, isTooSlow: true, failures: ["slow"], failed: 1 }],
  ])('derives a campaign\'s verdict from its result (verdict "%s" for %j)', (verdict, changes) => {
    const result = { failed: 0, summary: "", failures: [], ...changes };
    const run = { campaign: CAMPAIGNS[0]!, seconds: 1, elapsedSeconds: 1, seed: 1 };
    expect(verdictOf({ ...run, result })).toBe(verdict);
  });
});

describe("the scoreboard (the Markdown report of the chaos tests)", () => {
  const runOf = (index: number, failures: readonly string[]): CampaignRun => {
    const result = {
      completed: 100,
      failed: failures.length,
      summary: `Result ${index}.`,
      failures,
    };
    return {
      campaign: CAMPAIGNS[index]!,
      seconds: 5,
      elapsedSeconds: 5,
      seed: 1,
      result,
    };
  };

  it.each([0, 1])(
    "updates only the results of the campaign that was rerun (campaign %i)",
    (index) => {
      const page = (runs: readonly CampaignRun[]) =>
        renderScoreboard({ commit: "a", minutes: 1, runs });
      const failed = page([0, 1].map((row) => runOf(row, row === index ? ["lost entry 7"] : [])));
      expect(failed).toContain("lost entry 7");
      const updated = updateScoreboard(failed, [runOf(index, [])], "b");
      const note = "- **Commit:** b (this campaign was rerun separately).\n";
      expect(updated).toContain(note);
      expect(updated.replace(note, "")).toBe(page([runOf(0, []), runOf(1, [])]));
    },
  );

  it("states what ran, and derives no failure rate from it", () => {
    const page = renderScoreboard({ commit: "a", minutes: 1, runs: [runOf(0, [])] });
    expect(page).toContain(`| 100 ${CAMPAIGNS[0]!.unit} in 5 s | passed |`);
    expect(page).not.toMatch(/planned|confidence/);
  });

  it("has a section with the current description of every campaign", () => {
    const page = readFileSync(join(root, "test/SCOREBOARD.md"), "utf8");
    for (const { title, description } of CAMPAIGNS)
      expect(page).toContain(`## ${title}\n\n${description}\n`);
  });
});

describe("the simulator script", () => {
  it("prints a summary and exits with code 0 if no invariant is violated", async () => {
    const { code, out } = await runScript(
      SIMULATOR_SCRIPT,
      "--seed",
      "3",
      "--elections",
      "4",
      "--quiet",
    );
    expect(out).toMatch(
      /^ok: no violations \(seed 3: [\d.]+ cluster-hours, [\d,]+ faults, [\d,]+ operations\)$/m,
    );
    expect(code).toBe(0);
  });
});

describe("the check-history script (a linearizability checker)", () => {
  /** The lines of the example history in the simulator's README. */
  const exampleHistory = readFileSync(join(root, "test/support/simulator/README.md"), "utf8").match(
    /(?<=^ {4}){"kind":.*$/gm,
  )!;

  it.each([
    [
      "accepts the example history in the simulator's README",
      exampleHistory,
      0,
      "the history is linearizable, and no entry is lost or duplicated",
    ],
    ["rejects an empty file", [], 2, "the history has no operations, so there is nothing to check"],
    ["rejects a line that is not JSON", ["hello"], 2, "line 1 is not JSON: hello"],
    [
      "rejects an operation of an unknown kind",
      ['{"kind":"x"}'],
      2,
      "line 1 has the kind x, not send, read or final",
    ],
    [
      "rejects an operation that lacks a required field",
      exampleHistory.map((line) => line.replace('"count":3,', "")),
      2,
      "line 2 (read) lacks the field count",
    ],
  ])("%s", async (_, lines, code, message) => {
    const file = join(temporaryDirectory("chaos-runner"), "history.jsonl");
    writeFileSync(file, lines.map((line) => `${line}\n`).join(""));
    const result = await runScript(CHECK_HISTORY_SCRIPT, file);
    const output = [result.out, ...result.errors].find((line) => line !== "");
    expect([result.code, output]).toEqual([code, code === 0 ? message : `${file}: ${message}`]);
  });
});
