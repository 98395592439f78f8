/** Tests the round-trip time estimator against the formulas of RFC 6298. */

import { describe, expect, it } from "vitest";
import { RttEstimator } from "../../../src/base/rtt-estimator.ts";

function estimatorWith(samplesMs: readonly number[]): RttEstimator {
  const estimator = new RttEstimator();
  for (const sampleMs of samplesMs) estimator.addSample(sampleMs);
  return estimator;
}

describe("RttEstimator", () => {
  it("has no estimate before the first sample", () => {
    const estimator = new RttEstimator();
    expect(estimator.smoothedMs).toBeNull();
    expect(estimator.timeoutMs(4, 20)).toBeNull();
  });

  it("uses the first sample as the estimate and half of it as the deviation", () => {
    const estimator = estimatorWith([80]);
    expect(estimator.smoothedMs).toBe(80);
    expect(estimator.timeoutMs(4)).toBe(80 + 4 * 40);
  });

  it("gives a later sample a weight of 1/8 in the estimate and 1/4 in the deviation", () => {
    const estimator = estimatorWith([80, 160]);
    expect(estimator.smoothedMs).toBe(90);
    expect(estimator.timeoutMs(1)).toBe(90 + 50);
  });

  it("increases the deviation even if a sample is faster than the estimate", () => {
    expect(estimatorWith([80, 0]).timeoutMs(1)).toBe(70 + 50);
  });

  it("keeps the timeout above the round-trip time even if all samples are equal", () => {
    const estimator = estimatorWith(Array.from({ length: 100 }, () => 10));
    expect(estimator.timeoutMs(4)).toBeCloseTo(10);
    expect(estimator.timeoutMs(4, 20)).toBe(30);
  });
});
