/**
 * Runs the search of `raft test` on two correct solutions as real processes, and on an RPC caller.
 */

import { describe, expect, it } from "vitest";
import { formatStory, tellStory } from "../../src/teaching/tester/story.ts";
import { checkInstalled } from "../support/programs.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";
import { searchInProcess } from "../support/tester/in-process.ts";
import { searchCommand } from "../support/tester/search-command.ts";
import { SwitchableRaft } from "../support/tester/switchable-raft.ts";
import { EXTENDED, PLAIN, writeProgram } from "../support/tester/solutions.ts";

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
      const command = writeProgram(temporaryDirectory("solution"), solution);
      const { tried, found } = await searchCommand(command, 3, 2_000);
      expect(found && formatStory(tellStory(found), false)).toBeNull();
      expect(tried.runs).toBe(2_000);
    },
  );
});
