/** Checks that no test drops out of the gate unnoticed, for example because it was renamed. */
import { describe, expect, it } from "vitest";
import { CAMPAIGNS } from "../chaos/schedule.ts";
import { REGRESSION_SEEDS } from "../runner/seeds.ts";
import { FULL_ONLY_FILES, GATE_FILES, matches, TEST_FILES } from "../vitest.config.ts";

describe("the gate", () => {
  it("lists only test files that exist", () => {
    const isUnused = (pattern: string) => !TEST_FILES.some((file) => matches(file, [pattern]));
    expect([...GATE_FILES, ...FULL_ONLY_FILES].filter(isUnused)).toEqual([]);
  });

  it("has no regression seed for an unknown test file or campaign", () => {
    const suites = [...TEST_FILES, ...CAMPAIGNS.map(({ name }) => name)];
    expect(REGRESSION_SEEDS.filter(({ suite }) => !suites.includes(suite))).toEqual([]);
  });
});
