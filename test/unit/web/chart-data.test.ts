/** Tests which changes of the commit index the chart counts as new commits. */

import { describe, expect, it } from "vitest";
import { ChartData } from "../../../src/web/chart-data.ts";

/** Returns the commit rates for a node that sends one of the given reports per second. */
function ratesOf(...reports: [leader: number | null, commitIndex: number][]): (number | null)[] {
  const chart = new ChartData();
  for (const [second, [leader, commitIndex]] of reports.entries()) {
    const report = { bootId: "a", firstIndex: 101, leader, commitIndex, commitLatency: undefined };
    chart.handleReports([report], 1_000 * second);
  }
  return chart.samples.map(({ commitRate }) => commitRate);
}

describe("ChartData", () => {
  it("does not count the old log when a restarted node learns the commit index", () => {
    expect(ratesOf([null, 100], [null, 100], [1, 5_000], [1, 5_007])).toEqual([0, null, 7]);
  });

  it("does not count the old log if the leader was known before the commit index", () => {
    expect(ratesOf([1, 100], [1, 5_000], [1, 5_007])).toEqual([null, 7]);
  });

  it("does not count the entries that a node has missed while it was cut off", () => {
    expect(ratesOf([1, 200], [null, 203], [null, 203], [2, 5_000])).toEqual([3, 0, null]);
  });
});
