/**
 * Checks that the patches of mutation testing still apply to the current source code. If a change
 * has moved or renamed the code that a patch quotes, update the patch in test/mutation/bugs.ts.
 */
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { plantedFigure } from "../chaos/campaigns/mutation.ts";
import { MEASURES } from "../chaos/schedule.ts";
import { BUGS, editsOf } from "../mutation/bugs.ts";
import { planted, root } from "../mutation/suites.ts";

describe.each(BUGS)("the bug $name", (bug) => {
  it.each(editsOf(bug))(
    "has a patch that matches $file exactly once and leaves valid syntax",
    (edit) => {
      const text = planted(edit, readFileSync(join(root, edit.file), "utf8"));
      new Bun.Transpiler({ loader: "ts" }).transformSync(text);
    },
  );

  it("lists only suites that exist", () => {
    const names = ["simulator", "simulator under load", ...MEASURES.map(({ name }) => name)];
    for (const suite of bug.detectedBy)
      expect(names.includes(suite) || existsSync(join(root, suite)), suite).toBe(true);
  });
});

describe("summarizeBugResults", () => {
  const [bug] = BUGS;
  const found = { suite: "simulator", by: "Chain", seconds: 1 };
  const missed = { ...found, suite: "kill", by: null };

  it.each([
    [[found], 0],
    [[found, missed], 1],
  ])("of %j has %d bad", (findings, bad) => {
    if (bug === undefined) throw new Error("there are no bugs");
    expect(plantedFigure([{ bug, findings }])).toMatchObject({ done: 1, bad });
  });
});
