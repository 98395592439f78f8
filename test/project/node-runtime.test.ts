/**
 * Checks that the tests which start `node` get Node.js, although the tests themselves run on Bun.
 */

import { execFileSync } from "node:child_process";
import { describe, expect, it } from "vitest";

describe("the command node in a test", () => {
  it("is Node.js, and not Bun in disguise", () => {
    const script = "process.versions.bun ?? 'Node.js'";
    expect(execFileSync("node", ["-p", script], { encoding: "utf8" })).toBe("Node.js\n");
  });
});
