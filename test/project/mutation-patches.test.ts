/**
 * Checks that the patches of mutation testing still apply to the current source code. If a change
 * has moved or renamed the code that a patch quotes, the failure names the file to update.
 */
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { applyEdits } from "../../build/source-edits.ts";
import { CAMPAIGNS } from "../chaos/schedule.ts";
import { editsOf } from "../mutation/bug.ts";
import { BUGS, fileOfBug } from "../mutation/bugs.ts";
import { root, SIMULATOR_FLAGS } from "../mutation/suites.ts";

describe.each(BUGS)("a deliberate bug for mutation testing ($name)", (bug) => {
  it.each(editsOf(bug))(
    "has a patch that applies cleanly to the current source (file: $file)",
    (edit) => {
      const text = applyEdits(readFileSync(join(root, edit.file), "utf8"), [edit], fileOfBug(bug));
      new Bun.Transpiler({ loader: "ts" }).transformSync(text);
    },
  );

  it("is assigned only to test suites that exist", () => {
    const names = [...Object.keys(SIMULATOR_FLAGS), ...CAMPAIGNS.map(({ name }) => name)];
    for (const suite of bug.detectedBy)
      expect(names.includes(suite) || existsSync(join(root, suite)), suite).toBe(true);
  });
});
