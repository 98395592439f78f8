/** Tests the latency percentiles of the benchmark. */
import { describe, expect, it } from "vitest";
import {
  createLatencyHistogram,
  percentilesOf,
  recordLatency,
} from "../../../src/bench/latency.ts";

describe("percentilesOf", () => {
  it("reports the percentiles and the maximum with an error below 0.1%", () => {
    const histogram = createLatencyHistogram();
    for (let value = 1; value <= 100_000; value++) recordLatency(histogram, value / 1_000);
    const { p50Us, p90Us, p99Us, p999Us, maxUs } = percentilesOf(histogram);
    for (const [actual, expected] of [
      [p50Us, 50_000],
      [p90Us, 90_000],
      [p99Us, 99_000],
      [p999Us, 99_900],
      [maxUs, 100_000],
    ] as const)
      expect(Math.abs(actual - expected) / expected).toBeLessThan(0.001);
    expect(histogram.count).toBe(100_000);
  });

  it("reports the same value for every percentile if only one latency was recorded", () => {
    const histogram = createLatencyHistogram();
    recordLatency(histogram, 40.8228);
    const { maxUs, ...others } = percentilesOf(histogram);
    for (const value of Object.values(others)) expect(value).toBe(maxUs);
  });

  it("reports 0 for every percentile if no latency was recorded", () => {
    expect(Object.values(percentilesOf(createLatencyHistogram()))).toEqual([0, 0, 0, 0, 0]);
  });

  it("includes latencies below one microsecond and above one hour", () => {
    const histogram = createLatencyHistogram();
    recordLatency(histogram, -1);
    recordLatency(histogram, 1e9);
    expect(histogram.count).toBe(2);
    expect(percentilesOf(histogram).maxUs).toBeGreaterThan(3.59e9);
  });
});
