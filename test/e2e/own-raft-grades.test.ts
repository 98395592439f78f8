/** Grades a solution at each stage of the guide, and with each planted bug. */

import { mkdirSync, renameSync } from "node:fs";
import { dirname, join } from "node:path";
import { describe, expect, it } from "vitest";
import type { Part } from "../../src/teaching/tester/search.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import { partsOf, readDocument, sectionOf } from "../support/guides.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";
import { type Edits, missingPython, testPlain } from "../support/tester/edited-program.ts";
import { searchCommand } from "../support/tester/search-command.ts";
import { EXTENDED, PLAIN, type Solution, writeProgram } from "../support/tester/solutions.ts";

const WITHOUT_RECOVERY: Edits = [["        if disk is not None:\n", "        if False:\n"]];
const WITHOUT_REPLICATION: Edits = [
  ...WITHOUT_RECOVERY,
  ["        self.log.append([self.term, command])\n", "        return\n"],
  ["can_vote and is_up_to_date", "can_vote"],
];
const WITHOUT_HEARTBEATS: Edits = [
  ...WITHOUT_REPLICATION,
  ['every follower."""\n', 'every follower."""\n        return\n'],
];

/** The edits that leave the solution with the first 0 to 3 parts of the guide. */
const STAGES: readonly Edits[] = [WITHOUT_HEARTBEATS, WITHOUT_REPLICATION, WITHOUT_RECOVERY, []];

/** The bugs that the search allows on purpose. src/teaching/tester/README.md says why. */
const ALLOWED_BUGS = ["step-down-resets-timer", "denied-vote-resets-timer"];

/** The bugs of plain.py that need no command, and those that need a crash. */
const PART_1_BUGS = [
  ...["duplicate-vote-counted", "stale-vote-counted", "votes-kept-between-elections"],
  ...["append-entries-clears-vote", "candidate-ignores-leader", "reply-term-ignored"],
  ...["vote-for-stale-candidate", "next-index-below-one"],
];
const PART_3_BUGS = ["vote-not-restored", "restart-commits-whole-log"];

const bugsOf = ({ bugs }: Solution) => bugs.filter(({ name }) => !ALLOWED_BUGS.includes(name));

async function isFound(solution: Solution, edits: Edits, part: Part, maxRuns: number) {
  const command = writeProgram(temporaryDirectory("solution"), solution, edits);
  return (await searchCommand(command, part, maxRuns)).found !== null;
}

/** Runs the guide's loop on edited solutions, given by their paths in `submissions`. */
function grade(submissions: Record<string, Edits>, timeoutSeconds = 600): Promise<string> {
  const fixture = createFixture();
  for (const [name, edits] of Object.entries(submissions)) {
    const path = join(fixture.directory, "work", "submissions", name);
    mkdirSync(dirname(path), { recursive: true });
    const [, file] = writeProgram(dirname(path), PLAIN, edits);
    renameSync(file!, path);
  }
  const grading = sectionOf(readDocument("src/docs/own-raft.md"), "Grading");
  const loop = partsOf(grading)
    .codeBlocks[0]!.lines.join("\n")
    .replace("timeout 600", `timeout ${timeoutSeconds}`);
  const env = { PATH: `${dirname(fixture.executable)}:${fixture.env["PATH"]}` };
  return fixture.mustRun(["-c", loop], { program: "sh", env, timeoutMs: 900_000 });
}

describe.skipIf(missingPython !== null)("the guide's grading loop", () => {
  it.for([1, 2, 3])("passes only a finished part %i", { timeout: 900_000 }, async (part) => {
    const [done, unfinished] = [`part${part}/done.py`, `part${part}/unfinished.py`];
    expect(await grade({ [done]: STAGES[part]!, [unfinished]: STAGES[part - 1]! })).toBe(
      `submissions/${done} passed\nsubmissions/${unfinished} failed\n`,
    );
  });

  it("does not grade a correct program whose search times out", async () => {
    const slowStart: Edits = [["import sys\n", "import sys, time\ntime.sleep(20)\n"]];
    expect(await grade({ "part1/slow.py": slowStart }, 1)).toBe(
      "submissions/part1/slow.py not graded\n",
    );
  });
});

describe.skipIf(missingPython !== null)("raft test --part", () => {
  it("names the part in a pass, and counts no crashes in it", async () => {
    const options = ["--part", "1", "--seconds", "2"];
    const { stdout } = await testPlain(WITHOUT_REPLICATION, ...options);
    expect(stdout).toMatch(/ elections\.\nThis was part 1 of 3: elections and heartbeats\./);
    expect(JSON.parse((await testPlain([], ...options, "--json")).stdout)).toMatchObject({
      result: "nothing found",
      part: 1,
      tried: { crashes: 0, commits: 0 },
    });
  });

  it("repeats the part in the command below a story", async () => {
    const { fixture, stdout } = await testPlain(PLAIN.bugs[0]!.edits, "--part", "1");
    const [, ...args] = stdout.trimEnd().split("\n").at(-1)!.trim().split(" ");
    expect(args.slice(0, 3)).toEqual(["test", "--part", "1"]);
    expect((await fixture.run(args, { timeoutMs: 150_000 })).stdout).toBe(stdout);
  });

  it.each(bugsOf(PLAIN))("first fails plain.py in the part that $name needs", async (bug) => {
    const part = PART_1_BUGS.includes(bug.name) ? 1 : PART_3_BUGS.includes(bug.name) ? 3 : 2;
    if (part > 1) expect(await isFound(PLAIN, bug.edits, (part - 1) as Part, 50)).toBe(false);
    for (const searched of new Set([part, 3] as const))
      expect(await isFound(PLAIN, bug.edits, searched, 1_000), `part ${searched}`).toBe(true);
  });

  // The no-ops of this solution make its logs differ even in part 1.
  it.each(bugsOf(EXTENDED))("fails extended.mjs with $name in part 3", async ({ edits }) => {
    expect(await isFound(EXTENDED, edits, 3, 1_000)).toBe(true);
  });

  it.each([1, 2] as const)("raises no alarm for a full solution in part %i", async (part) => {
    expect(await isFound(PLAIN, [], part, 300)).toBe(false);
    expect(await isFound(EXTENDED, [], part, 300)).toBe(false);
  });
});
