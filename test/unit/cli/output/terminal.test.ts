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
} from "../../../../src/cli/output/terminal.ts";
import { systemClock } from "../../../../src/base/os/clock.ts";
import { fakeCommandContext, fakeHost } from "../../../support/cli/fake-command-context.ts";
import { localTime } from "../../../support/cli/sample-data.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";

describe("StdoutWriter", () => {
  it("stops writing after the first failed write, and reports the failure once", async () => {
    const written: string[] = [];
    const failures: OutputFailure[] = [];
    const stream = new Writable({
      autoDestroy: false,
      write(chunk: Buffer, _encoding, done) {
        const shouldFail = chunk.toString() === "b";
        if (!shouldFail) written.push(chunk.toString());
        done(shouldFail ? new Error("ENOSPC: some reason, write") : null);
      },
    });
    const writer = new StdoutWriter(stream, (failure) => failures.push(failure));
    for (const text of ["a", "b", "c"]) await writer.write(text);
    expect(written).toEqual(["a"]);
    expect(failures).toEqual([{ reason: "ENOSPC: some reason" }]);
  });
});

describe("createDatedPrinter (prints progress messages)", () => {
  const dayMs = 24 * 3_600_000;
  const printTwoDays = (answer: string | null): string[] => {
    const messages: string[] = [];
    let nowMs = localTime(23, 59);
    const { terminal } = fakeCommandContext(fakeHost(), [], messages, answer);
    const print = createDatedPrinter(terminal, { ...systemClock, wallMs: () => nowMs });
    for (const line of ["one", "two"]) print(line);
    nowMs += dayMs;
    for (const line of ["three", "four"]) print(line);
    return messages;
  };

  it("prints the date before the first line of a new day", () => {
    expect(printTwoDays("yes")).toEqual(["one", "two", "15 Nov 2025", "three", "four"]);
  });

  it("starts the output with the date if the output is a file", () => {
    expect(printTwoDays(null).slice(0, 2)).toEqual(["14 Nov 2025", "one"]);
  });
});

describe("the raft executable", () => {
  it.skipIf(process.platform !== "linux")(
    "prints an error and exits with code 4 if standard output goes to a full disk",
    () => {
      const main = fileURLToPath(new URL("../../../../src/main/main.ts", import.meta.url));
      const line = '"$0" "$1" simulate > /dev/full';
      const result = spawnSync("bash", ["-c", line, process.execPath, main], { encoding: "utf8" });
      expect(result).toMatchObject({
        status: 4,
        stderr:
          "error: cannot write to standard output: ENOSPC: no space left on device\n  The output is incomplete.\n",
      });
    },
  );
});

const LINE_COUNT = 20_000;
const SPAWN_OPTIONS = { encoding: "utf8", timeout: 30_000 } as const;
const source = fileURLToPath(
  new URL("../../../../src/cli/output/output-thread.ts", import.meta.url),
);

describe("OutputThread", () => {
  it("reports the number of lost messages once the output is writable again", () => {
    const directory = temporaryDirectory("output");
    const [readyFile, log] = [join(directory, "ready"), join(directory, "log")];
    // The program closes standard output to make writes fail, as they do on a full disk. Before
    // that, the program waits for a first write, because the output thread can be slow to start on
    // a busy machine.
    const program = `
    import { closeSync, fstatSync, openSync } from "node:fs";
    import { OutputThread } from ${JSON.stringify(source)};
    const output = new OutputThread();
    output.write(1, "ready\\n");
    while (fstatSync(1).size === 0) await Bun.sleep(5);
    closeSync(1);
    for (let at = 0; at < 5; at += 1) output.write(1, "lost\\n");
    output.flush();
    openSync(${JSON.stringify(log)}, "w");
    output.write(1, "there\\n");
    process.exit(0);`;
    const stdout = openSync(readyFile, "w");
    const { stderr } = spawnSync(process.execPath, ["-e", program], {
      ...SPAWN_OPTIONS,
      stdio: ["ignore", stdout, "pipe"],
    });
    closeSync(stdout);
    const written = readFileSync(log, "utf8");
    // A flush reports the messages dropped so far on standard error, so the count is spread over
    // both outputs.
    expect(countDropped(stderr + written)).toBe(5);
    expect(written.endsWith("there\n")).toBe(true);
  });

  it.skipIf(process.platform !== "linux")("writes standard output if standard error fails", () => {
    const program = `
    import { OutputThread } from ${JSON.stringify(source)};
    import { fstatSync } from "node:fs";
    const output = new OutputThread();
    output.write(2, "lost\\n");
    output.write(1, "first\\n");
    while (fstatSync(1).size === 0) await Bun.sleep(5);
    output.write(1, "second\\n");
    process.exit(0);`;
    const file = join(temporaryDirectory("output"), "stdout");
    const args = ["-c", `exec "$0" -e "$1" >"$2" 2>/dev/full`, process.execPath, program, file];
    spawnSync("bash", args, SPAWN_OPTIONS);
    expect(readFileSync(file, "utf8")).toBe("first\nsecond\n");
  });

  it.skipIf(process.platform === "win32")(
    "drops and counts messages instead of blocking if nothing reads the output",
    () => {
      const directory = temporaryDirectory("output");
      const readyFile = join(directory, "ready");
      // The thread makes room in the queue whenever it starts, so any line may still be accepted.
      // The last message never fits, so that only the flush at the exit can report it.
      const program = `
      import { OutputThread } from ${JSON.stringify(source)};
      const output = new OutputThread();
      for (let at = 0; at < ${LINE_COUNT}; at += 1) output.write(1, "a line not yet read\\n");
      output.write(1, "x".repeat(1 << 20));
      await Bun.write(${JSON.stringify(readyFile)}, "");
      process.exit(0);`;
      const reader = `{ until [ -e '${readyFile}' ]; do sleep 0.02; done; cat; }`;
      const args = ["-c", `"$0" -e "$1" 2>&1 | ${reader}`, process.execPath, program];
      const { stdout } = spawnSync("bash", args, SPAWN_OPTIONS);
      const dropped = countDropped(stdout);
      expect(dropped).toBeGreaterThan(1);
      expect(stdout.match(/^a line/gm)?.length).toBe(LINE_COUNT + 1 - dropped);
      expect(stdout).toMatch(/dropped \d+ messages? here .*\n$/);
    },
  );
});

/** Returns the total number of dropped messages that the warnings in `text` report. */
function countDropped(text: string): number {
  const warnings = text.matchAll(/^warning: dropped (\d+) messages? here because .*$/gm);
  return warnings.reduce((sum, [, count]) => sum + Number(count), 0);
}
