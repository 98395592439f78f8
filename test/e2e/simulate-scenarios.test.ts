/** Tests the scenarios of `raft simulate`, and the replays that `--html` and `--ui` provide. */

import { spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, it } from "vitest";
import { SCENARIO_NAMES } from "../../src/teaching/playground/lessons.ts";
import { formatFragment } from "../../src/teaching/playground/link.ts";
import type { Run } from "../../src/teaching/playground/run.ts";
import { simulate as simulateRun } from "../../src/teaching/simulator/simulate.ts";
import type { TraceEvent } from "../../src/formats/trace/events.ts";
import { playSolution, SOLUTIONS } from "../support/challenge-solutions.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import { Player } from "../support/playground.ts";

const argsOf = (commandLine: string) => ["simulate", ...commandLine.split(" ")];
// Figure 7 takes several seconds of CPU time, which a busy machine multiplies.
const simulate = (commandLine: string) =>
  createFixture().mustRun(argsOf(commandLine), { timeoutMs: 120_000 });

/** Extracts the first run from the HTML of a page. */
function runIn(html: string): Run {
  const [, json = ""] =
    /<script type="application\/json" id="first-run">(.*?)<\/script>/.exec(html) ?? [];
  return (JSON.parse(json) as { run: Run }).run;
}

describe("raft simulate --scenario", () => {
  it("prints each note of Figure 8, the logs side by side, and the safety summary", async () => {
    const output = await simulate("--scenario figure-8");
    expect(output.match(/(?<=^== Figure 8 \()./gm)?.join("")).toBe("abccd");
    expect(output).toContain(
      "== Figure 8 (d): overwritten ==\nThe entry of term 2 was on a majority",
    );
    expect(output).toContain(
      [
        "          node 1       node 2       node 3       node 4       node 5",
        "          leader       follower     follower     follower     follower",
        "  index   term 4       term 4       term 4       term 4       term 4",
        "      1   1 x = 1     [1 x = 1]     1 x = 1     [1 x = 1]     1 x = 1",
        "      2   2 x = 2      2 x = 2      2 x = 2                   3 x = 3",
        "      3   4 x = 4      4 x = 4",
      ].join("\n"),
    );
    expect(output).not.toContain("AppendEntries");
    expect(output).toContain("No safety property was violated.");
  });

  it("reports a violation in Figure 8 if a leader commits an older entry by counting copies", () => {
    const path = (relative: string) => fileURLToPath(new URL(relative, import.meta.url));
    const program = ["--preload", path("../mutation/preload.ts"), path("../../src/main/main.ts")];
    const { status, stdout } = spawnSync(
      process.execPath,
      [...program, ...argsOf("--scenario figure-8")],
      { encoding: "utf8", env: { ...process.env, RAFT_BUG: "commit-older-term" } },
    );
    expect(stdout).toContain(
      "VIOLATION: Leader Completeness: leader 5 lacks the committed entry at index 2\n",
    );
    expect(stdout).toContain("== Figure 8 (c): committed too early ==");
    expect(stdout).not.toMatch(/not committed ==|never committed/);
    expect(status).toBe(1);
  });

  it("names the no-op of a leader that has only just been elected", async () => {
    expect(await simulate("--scenario election")).toMatch(/^ +3 +2 no-op$/m);
  });

  it("fits the seven logs of Figure 7 in 100 columns", async () => {
    const output = await simulate("--scenario figure-7");
    expect(output).toMatch(/^ +11 +6 ram +7 no-op +3 fox$/m);
    const [phases = ""] = output.split("To repeat this run:");
    expect(phases.split("\n").filter((line) => line.length > 100)).toEqual([]);
  });

  it("prints the messages of each phase with --trace", async () => {
    const output = await simulate("--scenario partitioned-leader --trace");
    const [, cutOff, majority, , end] = output.split(/^== .* ==$/m);
    expect(cutOff).toContain("node 1 (the leader) is partitioned from the other nodes");
    expect(cutOff).toContain("1 -> 2  DROPPED (partition): AppendEntries  term=1");
    expect(majority).toContain("2 -> 3  RequestVote  term=2");
    expect(majority).toMatch(/^ +old leader +leader +follower$/m);
    expect(end).toContain("node 1 truncates its log, deleting uncommitted entry 3");
  });

  it("prints one JSON object with --json", async () => {
    const summary: unknown = JSON.parse(await simulate("--scenario election --json"));
    expect(summary).toMatchObject({ scenario: "election", failures: [], safe: true, lastIndex: 3 });
  });

  it("lists the scenarios in its help", async () => {
    const help = await createFixture().mustRun(["help", "simulate"]);
    for (const name of SCENARIO_NAMES) expect(help).toMatch(new RegExp(`^  ${name}  +[A-Z]`, "m"));
  });
});

describe("raft simulate --replay", () => {
  async function crashLeader(): Promise<Player> {
    const player = await Player.open("sandbox-3");
    await player.act({ type: "send", node: 1, text: "it's 5/7 & up" });
    return player.goToEnd().act({ type: "crash", node: 1 });
  }

  it("prints the actions of a link, the numbered steps of the page, and the logs", async () => {
    const { link, position } = await crashLeader();
    const output = await simulate(`--replay file:///home/ana/raft.html${link}`);
    expect(output).toContain(`== Action 1: send "it's 5/7 & up" to node 1 ==`);
    expect(output).toMatch(
      new RegExp(`== Action 2: crash node 1 ==\n +${position + 1} +[\\d.]+  Leader 1 crashes`),
    );
    expect(output).toMatch(/^ +crashed +(leader +follower|follower +leader)$/m);
    expect(output).toContain("No safety property was violated.");
  });

  it("repeats a run with a rule off, and does not call its violation a bug", async () => {
    const { link, outcome } = await Player.open("figure-8", 1, ["own-term-commit"]);
    const output = (await simulate(`--replay ${link}`)).replaceAll("\n", " ");
    expect(output).toContain("Switched off: A leader counts replicas only for entries of its own");
    expect(output).toContain(`VIOLATION: ${outcome.violations[0]} ${outcome.violation!.loss}`);
    expect(output).not.toMatch(/bug in raft|FAILED/);
    expect(JSON.parse(await simulate(`--replay ${link} --json`))).toMatchObject({
      rulesOff: ["own-term-commit"],
      violation: { property: "Leader Completeness", loss: outcome.violation!.loss },
      fingerprint: outcome.fingerprint,
      safe: false,
    });
  });

  it("repeats the link of another version, or names that version if the run differs", async () => {
    const { link, outcome } = await Player.open("election");
    const older = link.replace(/\d+\.\d+\.\d+/, "0.9.0");
    const { fingerprint } = outcome;
    expect(JSON.parse(await simulate(`--replay ${older} --json`))).toMatchObject({ fingerprint });
    const changed = older.replace(fingerprint.slice(0, 8), "00000000");
    const result = await createFixture().run(argsOf(`--replay ${changed}`));
    expect(result).toMatchObject({ code: 2, stdout: "" });
    expect(result.stderr).toContain("The link is from raft 0.9.0");
  });

  /** Solves a challenge with a rule off, and replays the solution with the rule on. */
  async function replayWithRuleOn() {
    const player = await playSolution(SOLUTIONS.find(({ name }) => name === "early-commit")!);
    const { run: before, outcome: earlier } = player;
    const { run, outcome, rescue } = await player.flip();
    const link = formatFragment({ run, before, fingerprint: outcome.fingerprint });
    return { link, earlier, rescue: rescue!, stepNumber: player.position + 1 };
  }

  it("compares the run with the one before a rule switch, as the page does", async () => {
    const { link, earlier, rescue, stepNumber } = await replayWithRuleOn();
    const output = (await simulate(`--replay ${link}`)).replaceAll(/\s+/g, " ");
    const [, before, after] = output.split(/== (?:Before|After) the rule switch ==/);
    expect(before).toMatch(/Switched off: A leader counts replicas.*Solved\./);
    expect(before).toContain(`${earlier.violations[0]} ${earlier.violation!.loss}`);
    expect(before).toContain(earlier.recording.command);
    expect(after).toContain(
      `At step ${stepNumber}, the rule prevents a false promise. ${rescue.sentence}`,
    );
    expect(after).toContain("No safety property was violated.");
    expect(after).not.toContain("Challenge:");
    expect(JSON.parse(await simulate(`--replay ${link} --json`))).toMatchObject({
      rulesOff: [],
      violation: null,
      before: {
        rulesOff: ["own-term-commit"],
        challenge: "solved",
        violation: { property: "Leader Completeness" },
      },
    });
  });

  it("rejects a link whose run does not result from the one before the rule switch", async () => {
    const { link } = await replayWithRuleOn();
    const result = await createFixture().run(argsOf(`--replay ${link.replace(/\/[^/]*$/, "")}`));
    expect(result).toMatchObject({ code: 2, stdout: "" });
    expect(result.stderr).toContain("goes differently");
  });

  it("rejects a link to which a switch was added", async () => {
    const { link } = await Player.open("figure-8");
    const edited = link.replace("figure-8", "figure-8+no-own-term-commit");
    const result = await createFixture().run(argsOf(`--replay ${edited}`));
    expect(result).toMatchObject({ code: 2, stdout: "" });
    expect(result.stderr).toContain("goes differently");
  });

  it("rejects a link that has lost its last action", async () => {
    const { link } = await crashLeader();
    const result = await createFixture().run(argsOf(`--replay ${link.replace(/\/[^/]*$/, "")}`));
    expect(result).toMatchObject({ code: 2, stdout: "" });
    expect(result.stderr).toMatch(/cannot replay the link[^]*incomplete/);
  });
});

describe("raft simulate --html", () => {
  it("starts with the first lesson, and prints no run, if no option describes one", async () => {
    const fixture = createFixture();
    const path = join(fixture.directory, "run.html");
    expect(await fixture.mustRun(["simulate", "--html", path])).toBe("");
    expect(runIn(readFileSync(path, "utf8")).scenario).toBe(SCENARIO_NAMES[0]);
  });

  it("writes a run with the events of --trace --json, with a command that repeats the run", async () => {
    const fixture = createFixture();
    const path = join(fixture.directory, "run.html");
    const { stdout, stderr } = await fixture.run([
      ...argsOf("--crash 1 --partition 1 --loss 5% --seed 7 --html"),
      path,
    ]);
    expect(stdout).toContain("No safety property was violated.");
    expect(stderr).toContain(`Wrote the playground to ${path}`);
    const { events, command } = (await simulateRun(runIn(readFileSync(path, "utf8")))).recording;
    expect(events.map(({ type }) => type)).toEqual(
      expect.arrayContaining([
        "start",
        "send",
        "down",
        "partition",
        "fault",
        "request",
        "response",
      ]),
    );
    const repeated = JSON.parse(
      await simulate(`${command?.replace("raft simulate ", "")} --trace --json`),
    ) as { traceEvents: TraceEvent[]; trace: string[]; safe: boolean };
    // Only the playground adds nextIndex.
    expect(events).toMatchObject(repeated.traceEvents);
    expect(repeated.trace).toContain("0.000  node 1 starts");
    expect(repeated.safe).toBe(true);
  });

  it("includes the license of Preact, because the file is handed out", async () => {
    const fixture = createFixture();
    const path = join(fixture.directory, "run.html");
    await fixture.mustRun([...argsOf("--scenario election --html"), path]);
    expect(readFileSync(path, "utf8")).toMatch(
      /<!-- .*preact[^>]*Copyright[^>]*Permission[^>]*-->/,
    );
  });

  it("replaces an empty file and its own page, but no other file", async () => {
    const fixture = createFixture();
    const path = join(fixture.directory, "notes.txt");
    const args = [...argsOf("--scenario election --html"), path];
    writeFileSync(path, "");
    await fixture.mustRun(args);
    await fixture.mustRun(args);
    writeFileSync(path, "notes");
    const result = await fixture.run(args);
    expect(result).toMatchObject({ code: 2, stdout: "" });
    expect(result.stderr).toMatch(/is not a page that raft wrote\n.*another name/);
    expect(readFileSync(path, "utf8")).toBe("notes");
  });

  it("rejects a path that cannot be written before it runs anything", async () => {
    const fixture = createFixture();
    const cases = [
      [join(fixture.directory, "missing", "run.html"), "missing does not exist"],
      [fixture.directory, "the path names a directory"],
      ["", "option --html requires a file"],
    ] as const;
    for (const [path, message] of cases) {
      const result = await fixture.run(["simulate", "--html", path]);
      expect(result).toMatchObject({ code: 2, stdout: "" });
      expect(result.stderr).toContain(message);
    }
  });
});

describe("raft simulate --ui", () => {
  it("serves the replay until Ctrl-C, and opens no browser with --no-open", async () => {
    const running = createFixture().start(argsOf("--scenario election --ui --no-open --port 0"));
    const [url] = await running.waitForLine(/^http:\/\/127\.0\.0\.1:\S+$/);
    const html = await (await fetch(url)).text();
    expect(runIn(html).scenario).toBe("election");
    expect(await running.stop("SIGINT")).toBe(130);
    expect(running.stderrLines.join("\n")).not.toContain("No browser was opened");
  });
});

describe("the usage errors of raft simulate", () => {
  it.each([
    ["--scenario figure8", "Did you mean 'figure-8'?"],
    ["figure-8", "Did you mean '--scenario figure-8'?"],
    [
      "--scenario election --nodes 5 --crash 1",
      "cannot use --scenario together with --nodes or --crash",
    ],
    ["--replay hello", "does not contain a run of the playground"],
    ["--replay 0.9.0/election", "The link is from raft 0.9.0"],
    ["--replay x --seed 2", "cannot use --replay together with --seed"],
    ["--ui --json", "cannot use --ui together with --json"],
    ["--port 8080", "option --port requires --ui"],
    ["--no-open", "option --no-open requires --ui"],
  ])("explains the mistake in: %s", async (commandLine, message) => {
    const result = await createFixture().run(argsOf(commandLine));
    expect(result.code).toBe(2);
    expect(result.stdout + result.stderr).toContain(message);
  });
});
