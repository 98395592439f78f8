/** Tests how the page turns the edit of a rule into a diff. */

import { describe, expect, it } from "vitest";
import { diffOf } from "../../../../../src/web/page/playground/diff.ts";

function format(find: string, replace: string): string[] {
  const signs = { removed: "-", added: "+", kept: " " };
  return diffOf({ find, replace }).map(({ change, text }) => signs[change] + text);
}

describe("diffOf", () => {
  it("shows equal lines at both ends once, and removes only the shared indentation", () => {
    expect(format("  if (a) {\n    b();\n  }", "  if (a) {\n    c();\n\n  }")).toEqual([
      " if (a) {",
      "-  b();",
      "+  c();",
      "+",
      " }",
    ]);
  });

  it("adds no empty line if the edit only removes code", () => {
    expect(format("    a();\n    b();", "")).toEqual(["-a();", "-b();"]);
  });
});
