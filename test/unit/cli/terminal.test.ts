/**
 * Tests terminal output: write failures, slow readers and date lines. Output that is lost must
 * always be reported, so that the user does not mistake partial output for complete output.
 */

import { spawnSync } from "node:child_process";
import { closeSync, openSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { Writable } from "node:stream";
import { fileURLToPath } from "node:url";
import { describe, expect, it } from "vitest";
import {
  StdoutWriter,
  type OutputFailure,
  createDatedPrinter,
} from "../../../src/cli/output/terminal.ts";
import { wrapAtWords } from "../../../src/diagnostics/terminal-width.ts";
import { systemClock } from "../../../src/os/clock.ts";
import { at, commandContext, linuxMachine } from "../../support/cli/cli-fixture.ts";
import { temporaryFolder } from "../../support/temporary-directory.ts";

describe("StdoutWriter", () => {
  it("stops writing after the first failed write, and reports the failure once", async () => {
    const taken: string[] = [];
    const lost: OutputFailure[] = [];
    const stream = new Writable({
      autoDestroy: false,
      write(chunk: Buffer, _encoding, done) {
        const isRefused = chunk.toString() === "b";
        if (!isRefused) taken.push(chunk.toString());
        done(isRefused ? new Error("ENOSPC: some reason, write") : null);
      },
    });
    const results = new StdoutWriter(stream, (why) => lost.push(why));
    for (const text of ["a", "b", "c"]) await results.write(text);
    expect(taken).toEqual(["a"]);
    expect(lost).toEqual([{ reason: "ENOSPC: some reason" }]);
  });
});

describe("createDatedPrinter", () => {
  const dayMs = 24 * 3_600_000;
  const told = (answer: string | null): string[] => {
    const said: string[] = [];
    let nowMs = at(23, 59);
    const { terminal } = commandContext(linuxMachine(), [], said, answer);
    const say = createDatedPrinter(terminal, { ...systemClock, wallMs: () => nowMs });
    for (const line of ["one", "two"]) say(line);
    nowMs += dayMs;
    for (const line of ["three", "four"]) say(line);
    return said;
  };

  it("prints the date before the first line of a new day", () => {
    expect(told("a person")).toEqual(["one", "two", "15 Nov 2025", "three", "four"]);
  });

  it("also prints the date before the very first line if the output is a file", () => {
    expect(told(null).slice(0, 2)).toEqual(["14 Nov 2025", "one"]);
  });
});

describe("wrapAtWords", () => {
  const rows = (line: string): string[] =>
    (wrapAtWords(line, 40).match(/.{1,40}/g) ?? []).map((row) => row.trimEnd());

  it.each([
    ["14:05:02  ", "          "],
    ["node 2 | 14:05:02  ", "                   "],
    ["  next    ", "          "],
    ["  ", "  "],
    ["", ""],
  ])("aligns continuation lines with the text after the prefix %j", (margin, indent) => {
    const text = "node 3 is unreachable: 2 of 3 voters left";
    const [first = "", ...rest] = rows(margin + text);
    expect(first.startsWith(`${margin}node 3`)).toBe(true);
    expect(rest.every((row) => row.startsWith(indent) && row[indent.length] !== " ")).toBe(true);
    expect([first.slice(margin.length), ...rest.map((row) => row.trimStart())].join(" ")).toBe(
      text,
    );
  });

  it("never breaks a line inside quotes, because that would change a pasted command", () => {
    const typed = `./raft send --request-id a7 "an entry  of several words" 'it is "mine"'`;
    const shown = wrapAtWords(`To finish it without adding it twice: ${typed}`, 40);
    expect(shown.replace(/ {3,}/g, " ")).toContain(typed);
  });

  it("continues at the correct column after a word that is longer than a line", () => {
    const path = `/home/${"x".repeat(50)}`;
    expect(rows(`data in ${path} is new and so is all of this`)).toEqual([
      "data in",
      path.slice(0, 40),
      `${path.slice(40)} is new and so is all of`,
      "this",
    ]);
  });
});

describe("a command whose standard output is a full disk", () => {
  it.skipIf(process.platform !== "linux")("reports the write error and exits with code 4", () => {
    const main = fileURLToPath(new URL("../../../src/cli/main.ts", import.meta.url));
    const line = '"$0" "$1" simulate > /dev/full';
    const ended = spawnSync("bash", ["-c", line, process.execPath, main], { encoding: "utf8" });
    expect(ended).toMatchObject({
      status: 4,
      stderr:
        "error: cannot write to standard output: ENOSPC: no space left on device\n  The output is incomplete.\n",
    });
  });
});

// ---------------------------------------------------------------------------------------------

const LINES = 20_000;
const BOUNDED = { encoding: "utf8", timeout: 30_000 } as const;
const source = fileURLToPath(new URL("../../../src/cli/output/terminal.ts", import.meta.url));

it("counts the messages that could not be written, and reports the count when writing works again", () => {
  const folder = temporaryFolder("output");
  const [awake, log] = [join(folder, "awake"), join(folder, "log")];
  // The program closes standard output to make writes fail, as they do on a full disk. Before that,
  // the program waits for a first write, because the output thread can be slow to start on a busy
  // machine.
  const program = `
    import { closeSync, fstatSync, openSync } from "node:fs";
    import { OutputThread } from ${JSON.stringify(source)};
    const output = new OutputThread();
    output.write(1, "awake\\n");
    while (fstatSync(1).size === 0) await Bun.sleep(5);
    closeSync(1);
    for (let at = 0; at < 5; at += 1) output.write(1, "lost\\n");
    output.flush();
    openSync(${JSON.stringify(log)}, "w");
    output.write(1, "there\\n");
    process.exit(0);`;
  const stdout = openSync(awake, "w");
  const { stderr } = spawnSync(process.execPath, ["-e", program], {
    ...BOUNDED,
    stdio: ["ignore", stdout, "pipe"],
  });
  closeSync(stdout);
  const written = readFileSync(log, "utf8");
  // A flush reports the messages dropped so far on standard error, so the count is spread over both
  // outputs.
  expect(countLeftOut(stderr + written)).toBe(5);
  expect(written.endsWith("there\n")).toBe(true);
});

it.skipIf(process.platform === "win32")(
  "drops messages instead of blocking on a stalled reader, and reports how many it dropped",
  () => {
    const folder = temporaryFolder("output");
    const awake = join(folder, "awake");
    const program = `
      import { OutputThread } from ${JSON.stringify(source)};
      const output = new OutputThread();
      for (let at = 0; at < ${LINES}; at += 1) output.write(1, "a line that nobody reads yet\\n");
      await Bun.write(${JSON.stringify(awake)}, "");
      process.exit(0);`;
    const reader = `{ until [ -e '${awake}' ]; do sleep 0.02; done; cat; }`;
    const words = ["-c", `"$0" -e "$1" 2>&1 | ${reader}`, process.execPath, program];
    const { stdout } = spawnSync("bash", words, BOUNDED);
    const leftOut = countLeftOut(stdout);
    expect(leftOut).toBeGreaterThan(0);
    expect(stdout.match(/^a line/gm)?.length).toBe(LINES - leftOut);
    expect(stdout).toMatch(/dropped \d+ messages here .*\n$/);
  },
);

/** Returns the total number of dropped messages that the warnings in `text` report. */
function countLeftOut(text: string): number {
  const notes = text.matchAll(/^warning: dropped (\d+) messages? here because .*$/gm);
  return notes.reduce((sum, [, count]) => sum + Number(count), 0);
}
