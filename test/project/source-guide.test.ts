/** Checks the sizes that the source guide states, so that they follow the code. */

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";

const source = join(import.meta.dirname, "../../src");
const guide = readFileSync(join(source, "README.md"), "utf8");

/** The fraction by which a stated size may differ from the real one. */
const TOLERANCE = 0.15;

/** Returns the lines of TypeScript in a file or folder of src. */
function countLines(path: string): number {
  if (path.endsWith(".ts")) return readFileSync(join(source, path), "utf8").split("\n").length - 1;
  return readdirSync(join(source, path), { recursive: true, encoding: "utf8" })
    .filter((name) => /\.tsx?$/.test(name))
    .map((name) => readFileSync(join(source, path, name), "utf8").split("\n").length - 1)
    .reduce((sum, lines) => sum + lines, 0);
}

describe("the source guide", () => {
  const rows = [...guide.matchAll(/\| \[([\w/.-]+)\]\(\S+\) \| ([\d,]+) \|/g)].map(
    ([, path, lines]) => [path!, Number(lines!.replace(",", ""))] as const,
  );

  it("states a size for the files to read first and for the folders of code", () => {
    expect(rows).toHaveLength(9 + 20);
  });

  it.each(rows)("states about the right size for %s (%d lines)", (path, stated) => {
    expect(Math.abs(countLines(path) / stated - 1)).toBeLessThan(TOLERANCE);
  });
});
