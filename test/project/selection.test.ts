/** Checks that no test drops out of a run unnoticed, for example because its file was renamed. */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { CAMPAIGNS } from "../chaos/schedule.ts";
import { REGRESSION_SEEDS } from "../runner/seeds.ts";
import { PROJECTS } from "../vitest.config.ts";

const testFiles = readdirSync(join(import.meta.dirname, ".."), {
  recursive: true,
  encoding: "utf8",
})
  .filter((name) => name.endsWith(".test.ts") && !name.includes("node_modules"))
  .map((name) => `test/${name.replaceAll("\\", "/")}`);

describe("the selection of tests", () => {
  it("puts every test file into exactly one project, which `npm run test:full` runs", () => {
    for (const file of testFiles) {
      const matches = (pattern: string) => new Bun.Glob(pattern).match(file);
      const names = PROJECTS.filter(
        ({ include, exclude = [] }) => include.some(matches) && !exclude.some(matches),
      ).map(({ name }) => name);
      expect(names, file).toEqual([expect.stringMatching(/^(quick|full):/)]);
    }
  });

  it("has no regression seed for an unknown test file or campaign", () => {
    const suites = [...testFiles, ...CAMPAIGNS.map(({ name }) => name)];
    expect(REGRESSION_SEEDS.filter(({ suite }) => !suites.includes(suite))).toEqual([]);
  });
});
