/** Exports a `Histogram` of durations through prom-client. */

import { Histogram as PrometheusHistogram } from "prom-client";
import type { Histogram } from "../base/histogram.ts";

/** The labels and the values of one series of a histogram. */
export type HistogramSeries = readonly [
  labels: Readonly<Record<string, string>>,
  milliseconds: Pick<Histogram, "bounds" | "sum"> & { readonly counts: readonly number[] },
];

/**
 * A Prometheus histogram that exports buckets that have already been counted. prom-client has no
 * API for setting bucket counts.
 */
export class RecordedHistogram extends PrometheusHistogram {
  readonly #description: { readonly name: string; readonly help: string };
  readonly #series: readonly HistogramSeries[];

  constructor(name: string, help: string, series: readonly HistogramSeries[]) {
    super({ name, help, registers: [] });
    this.#description = { name, help };
    this.#series = series;
  }

  /** Returns the cumulative buckets, the sum and the count. The registry calls this method. */
  getForPromString(): Record<string, unknown> {
    const values = this.#series.flatMap((series) => this.#valuesOf(series));
    return { ...this.#description, type: "histogram", values };
  }

  #valuesOf([seriesLabels, { bounds, counts, sum }]: HistogramSeries): Record<string, unknown>[] {
    const valueOf = (suffix: string, value: number, labels = {}): Record<string, unknown> => ({
      metricName: `${this.#description.name}_${suffix}`,
      labels: { ...seriesLabels, ...labels },
      value,
    });
    let count = 0;
    const buckets = counts.map((inBucket, bucket) => {
      const bound = bounds[bucket];
      count += inBucket;
      return valueOf("bucket", count, { le: bound === undefined ? "+Inf" : bound / 1_000 });
    });
    return [...buckets, valueOf("sum", sum / 1_000), valueOf("count", count)];
  }
}
