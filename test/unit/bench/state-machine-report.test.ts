/** Tests how the benchmark judges aims and compares replicas. */
import { describe, expect, it } from "vitest";
import { formatAims } from "../../bench/report.ts";
import { type Measurement, measurement } from "../../bench/scenario.ts";
import { checkAgreement } from "../../bench/state-machines/store.ts";

function runsOf(aim: Measurement["aim"], ...values: number[]) {
  return values.map((value, round) => ({
    scenario: "example",
    round,
    isBefore: false,
    wasIdle: true,
    verified: 0,
    measurements: [measurement("size", 1, "MB"), measurement("start", value, "ms", aim)],
  }));
}

describe("formatAims", () => {
  it("compares the median of the runs with the aim", () => {
    expect(formatAims(runsOf({ atMost: 20 }, 90, 20, 10))).toEqual([
      "aim met:    example, start is 20 ms (at most 20 ms)",
      "",
    ]);
    expect(formatAims(runsOf({ atLeast: 21 }, 90, 20, 10))).toEqual([
      "aim MISSED: example, start is 20 ms (at least 21 ms)",
      "",
    ]);
  });

  it("reports a miss if the value could not be measured", () => {
    expect(formatAims(runsOf({ atMost: 20 }, NaN))[0]).toContain("aim MISSED");
  });
});

describe("checkAgreement", () => {
  const summary = { commands: 2, digest: "a" };

  it("rejects replicas with different states", () => {
    expect(() => checkAgreement([summary, { ...summary, digest: "b" }], 2)).toThrow("differ");
  });

  it("rejects replicas that agree but have applied a command twice", () => {
    expect(() => checkAgreement([summary, summary], 1)).toThrow("but 2 were applied");
  });
});
