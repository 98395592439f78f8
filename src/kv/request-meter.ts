/** Counts and times the requests of the store's clients, for the Prometheus metrics. */

import { Histogram, LATENCY_BOUNDS_MS } from "../base/histogram.ts";
import type { Clock } from "../base/os/clock.ts";
import { GRPC_STATUS, type GrpcStatus } from "../formats/kv/errors.ts";
import type { StoreRequestStats } from "../formats/status-report.ts";

/** The `result` label of each failure, such as "resource_exhausted". */
const RESULT_LABELS = new Map(
  Object.entries(GRPC_STATUS).map(([name, status]) => [
    status,
    name.replace(/[A-Z]/g, "_$&").toLowerCase(),
  ]),
);

/** Records the end of a request, given the status of its failure, or null if it has succeeded. */
export type RecordResult = (failure: GrpcStatus | null) => void;

/** The statistics of one method while they are being counted. */
interface MethodCounters extends Pick<StoreRequestStats, "api" | "method"> {
  readonly results: Map<string, number>;
  readonly latency: Histogram;
}

/** The statistics of one process. All transports share it, and it outlives their servers. */
export class RequestMeter {
  readonly #clock: Pick<Clock, "monotonicMs">;
  /** The counters of each API, by the name of the method. */
  readonly #stats = {
    etcd: new Map<string, MethodCounters>(),
    native: new Map<string, MethodCounters>(),
  };

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
  }

  /** Returns the statistics of each method that a client has called. */
  stats(): StoreRequestStats[] {
    return [...this.#stats.etcd.values(), ...this.#stats.native.values()].map((stats) => ({
      ...stats,
      results: Array.from(stats.results, ([result, count]) => ({ result, count })),
    }));
  }

  /**
   * Starts to time requests that have arrived together. The caller must call the returned function
   * once for each request that should count.
   *
   * @param method - A label, which must not contain text that a client has chosen.
   */
  start(api: StoreRequestStats["api"], method: string): RecordResult {
    const startedMs = this.#clock.monotonicMs();
    const methods = this.#stats[api];
    return (failure) => {
      const result = failure === null ? "ok" : RESULT_LABELS.get(failure)!;
      let stats = methods.get(method);
      if (stats === undefined) {
        stats = { api, method, results: new Map(), latency: new Histogram(LATENCY_BOUNDS_MS) };
        methods.set(method, stats);
      }
      stats.results.set(result, (stats.results.get(result) ?? 0) + 1);
      stats.latency.add(this.#clock.monotonicMs() - startedMs);
    };
  }
}
