/** Counts and times the requests of the store's clients, for the Prometheus metrics. */

import { Histogram, LATENCY_BOUNDS_MS } from "../base/histogram.ts";
import type { Clock } from "../os/clock.ts";
import type { StoreRequestStats } from "../protocol/status-report.ts";

/** The statistics of one process. All transports share it, and it outlives their servers. */
export class RequestMeter {
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #stats = new Map<string, StoreRequestStats>();

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
  }

  /** Returns the statistics of each method that a client has called. */
  stats(): StoreRequestStats[] {
    return [...this.#stats.values()];
  }

  /**
   * Starts to time a request. Call the returned function once, with "ok" or the kind of failure.
   * Methods and results become labels, so they must not contain text that a client has chosen.
   */
  start(api: StoreRequestStats["api"], method: string): (result: string) => void {
    const startedMs = this.#clock.monotonicMs();
    return (result) => {
      const key = `${api} ${method}`;
      let stats = this.#stats.get(key);
      if (stats === undefined) {
        stats = { api, method, results: {}, latency: new Histogram(LATENCY_BOUNDS_MS) };
        this.#stats.set(key, stats);
      }
      stats.results[result] = (stats.results[result] ?? 0) + 1;
      stats.latency.add(this.#clock.monotonicMs() - startedMs);
    };
  }
}
