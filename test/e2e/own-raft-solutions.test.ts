/** Runs the search of `raft test` on two correct solutions as real processes, and on an RPC
 *  caller. */

import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { describe, expect, it, onTestFinished } from "vitest";
import type { TestedProgram } from "../../src/teaching/tester/processes.ts";
import { search } from "../../src/teaching/tester/search.ts";
import { formatStory, tellStory } from "../../src/teaching/tester/story.ts";
import { checkInstalled } from "../support/programs.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";
import { searchInProcess } from "../support/tester/in-process.ts";
import { SwitchableRaft } from "../support/tester/switchable-raft.ts";
import { EXTENDED, PLAIN, writeProgram } from "../support/tester/solutions.ts";

/** Starts five processes. Unlike `Processes`, it leaves the other children of the test runner
 *  alone. */
function startProgram([file, ...args]: readonly string[]): TestedProgram {
  const nodes = Array.from({ length: 5 }, () => {
    const child = spawn(file!, args, { stdio: ["pipe", "pipe", "inherit"] });
    onTestFinished(() => void child.kill());
    return { child, lines: createInterface({ input: child.stdout })[Symbol.asyncIterator]() };
  });
  return {
    async ask(id, input) {
      const { child, lines } = nodes[id - 1]!;
      child.stdin.write(`${JSON.stringify(input)}\n`);
      return { line: String((await lines.next()).value), stderr: "" };
    },
    reset: () => {},
  };
}

describe("the search of raft test", () => {
  it("raises no alarm in 2,000 runs of a solution in the style of RPCs", async () => {
    const { tried, found } = await searchInProcess(
      (start) =>
        new SwitchableRaft(start, [
          "takes one reply for each request",
          "ignores replies to an earlier term",
        ]),
      2_000,
    );
    expect(found && formatStory(tellStory(found), false)).toBeNull();
    expect(tried.runs).toBe(2_000);
  });

  it.for([PLAIN, EXTENDED])(
    "raises no alarm in 2,000 runs of $file",
    { timeout: 900_000 },
    async (solution, { skip }) => {
      const missing = checkInstalled(solution.interpreter, solution.interpreter);
      if (missing !== null) skip(missing);
      const program = startProgram(writeProgram(temporaryDirectory("solution"), solution));
      const options = { seed: 1, durationMs: 1, maxRuns: 2_000 };
      const { tried, found } = await search(program, { monotonicMs: () => 0 }, options);
      expect(found && formatStory(tellStory(found), false)).toBeNull();
      expect(tried.runs).toBe(2_000);
    },
  );
});
