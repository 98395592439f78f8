/** Collects the latencies of a benchmark in a histogram and calculates their percentiles. */

import { createHistogram, type RecordableHistogram } from "node:perf_hooks";

/** Latency percentiles and the maximum, in microseconds with one decimal place. */
export interface Percentiles {
  readonly p50Us: number;
  readonly p90Us: number;
  readonly p99Us: number;
  readonly p999Us: number;
  readonly maxUs: number;
}

/** Creates a histogram of nanoseconds that is accurate to 0.01%. */
export function createLatencyHistogram(): RecordableHistogram {
  return createHistogram({ figures: 4 });
}

/** Adds a latency to a histogram, which accepts only positive integers. */
export function recordLatency(latenciesNs: RecordableHistogram, latencyMs: number): void {
  latenciesNs.record(Math.max(1, Math.round(latencyMs * 1e6)));
}

/** Returns the percentiles of a histogram. All are 0 if the histogram is empty. */
export function percentilesOf(latenciesNs: RecordableHistogram): Percentiles {
  const percentileUs = (percent: number): number =>
    Math.round(latenciesNs.percentile(percent) / 100) / 10;
  return {
    p50Us: percentileUs(50),
    p90Us: percentileUs(90),
    p99Us: percentileUs(99),
    p999Us: percentileUs(99.9),
    maxUs: percentileUs(100),
  };
}
