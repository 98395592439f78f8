/** Checks the GitHub workflows with actionlint. */

import { spawnSync } from "node:child_process";
import { readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";

const root = join(import.meta.dirname, "../..");
const workflows = readdirSync(join(root, ".github/workflows")).map(
  (name) => `.github/workflows/${name}`,
);

const hasActionlint = Bun.which("actionlint") !== null;
if (!hasActionlint) console.warn("skipped: the workflow checks (actionlint is not installed)");

function actionlint(args: readonly string[], input = ""): { status: number | null; out: string } {
  const run = spawnSync("actionlint", args, { cwd: root, encoding: "utf8", input });
  return { status: run.status, out: run.stdout + run.stderr };
}

describe.skipIf(!hasActionlint)("actionlint", () => {
  it.each(workflows)("finds no problem in a GitHub workflow file: %s", (workflow) => {
    expect(actionlint([workflow])).toEqual({ status: 0, out: "" });
  });

  it("rejects the release workflow if it depends on a job that does not exist", () => {
    const workflow = readFileSync(join(root, ".github/workflows/release.yml"), "utf8");
    const { status, out } = actionlint(["-"], workflow.replace("needs: test", "needs: missing"));
    expect(status).toBe(1);
    expect(out).toContain('needs job "missing"');
  });
});
