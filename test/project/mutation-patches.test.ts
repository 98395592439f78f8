/**
 * Checks that the patches of mutation testing still apply to the current source code. If a change
 * has moved or renamed the code that a patch quotes, update the patch in test/mutation/bugs.ts.
 */
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { summarizeBugResults } from "../chaos/campaigns/mutation.ts";
import { CAMPAIGNS } from "../chaos/schedule.ts";
import { BUGS, editsOf } from "../mutation/bugs.ts";
import { applyEdit, findFailedCheck, root, SIMULATOR_FLAGS } from "../mutation/suites.ts";

describe.each(BUGS)("a deliberate bug for mutation testing ($name)", (bug) => {
  it.each(editsOf(bug))(
    "has a patch that applies cleanly to the current source (file: $file)",
    (edit) => {
      const text = applyEdit(edit, readFileSync(join(root, edit.file), "utf8"));
      new Bun.Transpiler({ loader: "ts" }).transformSync(text);
    },
  );

  it("is assigned only to test suites that exist", () => {
    const names = [...Object.keys(SIMULATOR_FLAGS), ...CAMPAIGNS.map(({ name }) => name)];
    for (const suite of bug.detectedBy)
      expect(names.includes(suite) || existsSync(join(root, suite)), suite).toBe(true);
  });
});

describe("findFailedCheck (mutation testing)", () => {
  it.each([
    ['not ok 1 - a.test.ts > commits\n  message: "expected 1 to be 2"', "commits"],
    ["FAILED        Durability: 2 checks failed.", "Durability: 2 checks failed."],
    ['not ok 1 - a.test.ts > commits\n  message: "Test timed out in 180000ms."', null],
    ["seed 1 failed\n  ReferenceError: oldName is not defined", null],
    ["FAILED        Durability: kill exited with code 1", null],
    ["FAILED        Durability: 1 check failed.\na round could not be run: Error", null],
  ])("counts only a failed check as a detection (output: %j)", (output, expected) => {
    expect(findFailedCheck(output)).toBe(expected);
  });
});

describe("summarizeBugResults (mutation testing)", () => {
  const [bug] = BUGS;
  const detected = { suite: "simulator", failedCheck: "Chain", seconds: 1 };
  const missed = { ...detected, suite: "kill", failedCheck: null };

  it.each([
    [[], 1],
    [[detected], 0],
    [[detected, missed], 1],
  ])(
    "counts a planted bug as missed if any expected suite fails to detect it (results: %j, missed: %d)",
    (suiteResults, failed) => {
      if (bug === undefined) throw new Error("there are no bugs");
      expect(summarizeBugResults([{ bug, suiteResults }])).toMatchObject({
        completed: 1,
        failed,
      });
    },
  );
});
