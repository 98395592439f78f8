/** Counts values in buckets, to summarize a distribution in a fixed amount of memory. */

import { partitionPoint } from "./lists.ts";

/** The weight of a new value in {@link Histogram.recent}. */
const RECENT_WEIGHT = 0.1;

/** A histogram with fixed bucket bounds, as Prometheus expects them. */
export class Histogram {
  /** The inclusive upper bound of each bucket, in ascending order. A final bucket has no bound. */
  readonly bounds: readonly number[];
  /** The number of values in each bucket. Has one more element than `bounds`. */
  readonly counts: number[];
  /** The total number of values. */
  count = 0;
  /** The sum of all values. */
  sum = 0;
  /** The largest value, or 0 if the histogram is empty. */
  max = 0;
  /** An exponential moving average of the values. Null if the histogram is empty. */
  recent: number | null = null;

  constructor(bounds: readonly number[]) {
    this.bounds = bounds;
    this.counts = Array.from({ length: bounds.length + 1 }, () => 0);
  }

  /** Counts one value in the first bucket whose bound is at least `value`. */
  add(value: number): void {
    this.counts[partitionPoint(this.bounds, (bound) => bound < value)]! += 1;
    this.count += 1;
    this.sum += value;
    this.max = Math.max(this.max, value);
    this.recent =
      this.recent === null ? value : this.recent * (1 - RECENT_WEIGHT) + value * RECENT_WEIGHT;
  }
}

/** The bucket bounds of the latency metrics, from 0.1 ms to 2.5 s. */
export const LATENCY_BOUNDS_MS: readonly number[] = [
  ...[0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500],
];
