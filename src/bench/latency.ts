/** Collects the latencies of a benchmark in a histogram and calculates their percentiles. */

import { exponentialBounds, Histogram } from "../base/histogram.ts";

/** Latency percentiles and the maximum, in microseconds with one decimal place. */
export interface Percentiles {
  readonly p50Us: number;
  readonly p90Us: number;
  readonly p99Us: number;
  readonly p999Us: number;
  readonly maxUs: number;
}

/**
 * Creates a histogram of milliseconds that is accurate to 0.1% from one microsecond to one hour.
 */
export function createLatencyHistogram(): Histogram {
  return new Histogram(exponentialBounds(0.001, 3_600_000, 1.001));
}

/** Returns the percentiles of a histogram of milliseconds. All are 0 if the histogram is empty. */
export function percentilesOf(latenciesMs: Histogram): Percentiles {
  const quantileUs = (fraction: number): number =>
    Math.round(latenciesMs.quantile(fraction) * 10_000) / 10;
  return {
    p50Us: quantileUs(0.5),
    p90Us: quantileUs(0.9),
    p99Us: quantileUs(0.99),
    p999Us: quantileUs(0.999),
    maxUs: quantileUs(1),
  };
}
