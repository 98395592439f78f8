/** Tests the histogram that the metrics and the benchmark share. */

import { describe, expect, it } from "vitest";
import { exponentialBounds, Histogram } from "../../../src/base/histogram.ts";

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

  it("estimates a quantile as the upper bound of the bucket that contains the quantile", () => {
    const histogram = histogramOf([0.5, 5, 5, 500]);
    expect([0.25, 0.5, 0.75].map((fraction) => histogram.quantile(fraction))).toEqual([1, 10, 10]);
  });

  it("never estimates a quantile above the largest value", () => {
    expect(histogramOf([5, 20]).quantile(1)).toBe(20);
    expect(histogramOf([5, 500]).quantile(1)).toBe(500);
  });

  it("reports 0 as the quantile of an empty histogram", () => {
    expect(histogramOf([]).quantile(0.5)).toBe(0);
  });
});

describe("exponentialBounds", () => {
  it("generates histogram bucket bounds until one reaches the requested maximum", () => {
    expect(exponentialBounds(1, 10, 2)).toEqual([1, 2, 4, 8, 16]);
  });
});
