/** Tests the histogram of the metrics. */

import { describe, expect, it } from "vitest";
import { Histogram } from "../../../src/base/histogram.ts";

function histogramOf(values: readonly number[]): Histogram {
  const histogram = new Histogram([1, 10, 100]);
  for (const value of values) histogram.add(value);
  return histogram;
}

describe("Histogram", () => {
  it("treats the upper bound of a bucket as inclusive", () => {
    const histogram = histogramOf([0, 1, 2, 10, 100, 101]);
    expect(histogram).toMatchObject({ counts: [2, 2, 1, 1], count: 6, sum: 214, max: 101 });
  });
});
