/** Checks the GitHub workflows with actionlint. */

import { spawnSync } from "node:child_process";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";

const root = join(import.meta.dirname, "../..");
const workflows = readdirSync(join(root, ".github/workflows"))
  .filter((name) => name.endsWith(".yml"))
  .map((name) => `.github/workflows/${name}`);

const hasActionlint = Bun.which("actionlint") !== null;
if (!hasActionlint) console.warn("skipped: the workflow checks (actionlint is not installed)");

describe.skipIf(!hasActionlint)("actionlint", () => {
  it.each(workflows)("finds no problem in a GitHub workflow file: %s", (workflow) => {
    const { status, stdout, stderr } = spawnSync("actionlint", [workflow], {
      cwd: root,
      encoding: "utf8",
    });
    expect({ status, output: stdout + stderr }).toEqual({ status: 0, output: "" });
  });
});
