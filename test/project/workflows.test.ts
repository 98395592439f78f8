/** Checks the GitHub workflows with actionlint, and that the nightly one omits no stage. */

import { execFileSync, spawnSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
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

describe("the nightly workflow", () => {
  it("has a job for the gate, and one for each other stage of test:full", () => {
    const help = execFileSync(process.execPath, ["test/runner/run.ts", "--help"], {
      cwd: root,
      encoding: "utf8",
    });
    const otherStages = /^Other stages: (.+)$/m.exec(help)![1]!.split(", ");
    const workflow = Bun.YAML.parse(
      readFileSync(join(root, ".github/workflows/nightly.yml"), "utf8"),
    );
    expect(workflow).toHaveProperty("jobs.test.strategy.matrix.stage", ["--gate", ...otherStages]);
  });
});
