/** What the scripts that prove answer to a person: to mistakes, to Ctrl-C, and to the history that
 *  test/README.md shows. */
import { spawn } from "node:child_process";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, it, onTestFinished } from "vitest";
import { Running } from "../e2e/world.ts";
import { temporaryFolder } from "../folder.ts";
import { ALONE, BESIDE, MEASURES } from "./measures.ts";
import { OwnProcess } from "./own-process.ts";
import { verdictOf } from "./scoreboard.ts";

const root = fileURLToPath(new URL("../..", import.meta.url));
const PROVE = "test/prove/prove.ts";
const RUN = "test/sim/run.ts";
const CHECK = "test/prove/check-history.ts";
const PLANTED = "test/planted/run.ts";

function start(args: readonly string[], environment: Record<string, string> = {}): Running {
  const env = { ...process.env, ...environment };
  const running = new Running(spawn(process.execPath, args, { cwd: root, env, stdio: "pipe" }));
  onTestFinished(() => running.kill());
  return running;
}

async function typed(...args: string[]) {
  const running = start(args);
  const { code } = await running.exited;
  return { code, out: running.stdoutLines.join("\n"), errors: running.stderrLines };
}

describe("a mistake on the command line is a sentence and exit code 2", () => {
  it.each([
    [[PROVE, "--seconds", "x"], "--seconds x: a number above 0 is needed"],
    [[PROVE, "--bogus"], "Unknown option '--bogus'"],
    [[PROVE, "--only", "kil"], "--only kil: there is nothing of that name; did you mean kill?"],
    [[RUN, "--seed", "abc"], "--seed abc: one whole number from 0 on is needed"],
    [
      [PLANTED, "--only", "comit-older-term"],
      "--only comit-older-term: there is nothing of that name; did you mean commit-older-term?",
    ],
    [[CHECK, "no/such"], "no/such: there is no such file"],
  ])("%j", async (args, sentence) => {
    const errors = [sentence, "--help tells what may be asked."];
    expect(await typed(...args)).toEqual({ code: 2, out: "", errors });
  });
});

describe("prove", () => {
  it("--help names every measure and every flag", async () => {
    const { code, out } = await typed(PROVE, "--help");
    expect(code).toBe(0);
    const words = out.replace(/ +/g, " ");
    for (const { name, title } of MEASURES) expect(words).toContain(`\n ${name} ${title}`);
    for (const flag of ["only", "seconds", "seed", "minutes", "ci", "json"])
      expect(out).toContain(`--${flag}`);
  });

  it("--ci does a fixed amount of work from a fixed seed, without a time budget", async () => {
    const running = start([PROVE, "--ci", "--only", "founding"]);
    const [firstLine] = await running.waitForLine(/^measures: .*/);
    await running.stop("SIGINT", 30_000);
    expect(firstLine).toBe("measures: 1; no time budget; seed: 1");
  });

  it("says after Ctrl-C how far it got, and leaves nothing", async () => {
    const place = temporaryFolder("typed");
    const asked = ["--only", "founding,kill", "--seconds", "120"];
    const running = start([PROVE, ...asked], { TMPDIR: place, CI: "" });
    await running.waitForLine(/^ {2}kill: /, 60_000);
    expect(await running.stop("SIGINT", 30_000)).toBe(130);
    const said = running.stdoutLines.join("\n");
    expect(said).toMatch(/^stopped {7}kill -9, .*: \d+ of 5,000 kills, 0 broken promises$/m);
    expect(said).toMatch(
      /^interrupted by SIGINT after \d+ s: 0 measures done, 1 stopped, 1 not begun; no page is written$/m,
    );
    expect(readdirSync(place)).toEqual([]);
  });

  it("shares out an hour, and as much in each of the lists that run side by side", () => {
    const sums = BESIDE.map((list) =>
      [...ALONE, ...list].reduce((sum, { minutes }) => sum + minutes, 0),
    );
    expect(sums).toEqual([60, 60]);
  });

  it("ends a measure that never ends by itself", async () => {
    const script = join(temporaryFolder("typed"), "endless.ts");
    writeFileSync(script, "for (;;);");
    expect(await new OwnProcess("endless", script, []).figure(1)).toBe(
      "endless ended with a signal: it had not come to an end after 1 s",
    );
  });

  it.each([
    ["nothing tried", { done: 0 }],
    ["ok", { done: 1 }],
    ["ok so far", { done: 1 }, 2],
    ["falls short", { done: 1, fallsShort: true, failures: ["slow"] }],
    ["BROKEN", { done: 1, fallsShort: true, failures: ["slow"], bad: 1 }],
  ])("calls it %s: %j", (verdict, changes, target = 1) => {
    const figure = { bad: 0, text: "", failures: [], ...changes };
    const line = { measure: MEASURES[0]!, seconds: 1, tookSeconds: 1, seed: 1 };
    expect(verdictOf({ ...line, target, figure })).toBe(verdict);
  });
});

it("the simulator by hand ends with a verdict", async () => {
  const { code, out } = await typed(RUN, "--seed", "3", "--elections", "4", "--quiet");
  expect(out).toMatch(
    /^ok: every promise held \(seed 3: [\d.]+ cluster-hours, [\d,]+ faults, [\d,]+ operations\)$/m,
  );
  expect(code).toBe(0);
});

describe("check-history", () => {
  /** The history that test/README.md shows. */
  const shown = readFileSync(join(root, "test/README.md"), "utf8").match(
    /(?<=^ {4}){"kind":.*$/gm,
  )!;

  it.each([
    [
      "finds the history of test/README.md right",
      shown,
      0,
      "linearizable, everything exactly once",
    ],
    ["judges no empty file", [], 2, "there are no operations in it: nothing is proved"],
    ["judges nothing that is not JSON", ["hello"], 2, "line 1 is not JSON: hello"],
    ["judges no other kind", ['{"kind":"x"}'], 2, "line 1 has the kind x, not send, read or final"],
    [
      "judges nothing that lacks a field",
      shown.map((line) => line.replace('"count":3,', "")),
      2,
      "line 2 (read) lacks the field count",
    ],
  ])("%s", async (_, lines, code, sentence) => {
    const file = join(temporaryFolder("typed"), "history.jsonl");
    writeFileSync(file, lines.map((line) => `${line}\n`).join(""));
    const judged = await typed(CHECK, file);
    const said = [judged.out, ...judged.errors].find((line) => line !== "");
    expect([judged.code, said]).toEqual([code, code === 0 ? sentence : `${file}: ${sentence}`]);
  });
});
