/** That a planted bug is a bug and nothing else: its patch fits the sources as they are today, and
 *  what comes out still parses. Where a change moved the text, `bugs.ts` has the row to mend. */
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { plantedFigure } from "../chaos/mutations.ts";
import { MEASURES } from "../chaos/campaigns.ts";
import { BUGS, editsOf } from "../mutation/bugs.ts";
import { planted, root } from "../mutation/suites.ts";

describe.each(BUGS)("$name", (bug) => {
  it.each(editsOf(bug))("fits $file once, and it still parses", (edit) => {
    const text = planted(edit, readFileSync(join(root, edit.file), "utf8"));
    new Bun.Transpiler({ loader: "ts" }).transformSync(text);
  });

  it("names suites that there are", () => {
    const names = ["simulator", "simulator under load", ...MEASURES.map(({ name }) => name)];
    for (const suite of bug.detectedBy)
      expect(names.includes(suite) || existsSync(join(root, suite)), suite).toBe(true);
  });
});

describe("the figure of the planted bugs", () => {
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
