/** Counts the responses of a gateway. The labels have fixed values, so no client can add series. */

import { Counter } from "prom-client";
import { PUBLIC_PATHS } from "./access.ts";

const METHODS: ReadonlySet<string> = new Set(["GET", "HEAD", "POST", "PUT", "DELETE", "OPTIONS"]);
const FIXED_PATHS: ReadonlySet<string> = new Set([
  ...PUBLIC_PATHS,
  ...["/log", "/kv", "/leader", "/cluster"],
]);
/** The status by which nginx, too, records that a client has left before the response. */
const CLIENT_CLOSED_STATUS = 499;

/** The metric `raft_http_requests_total`. */
export class RequestCounter {
  readonly metric: Counter = new Counter({
    name: "raft_http_requests_total",
    help: "The number of requests to which this HTTP gateway has responded.",
    labelNames: ["method", "route", "status"],
    registers: [],
  });

  constructor() {
    // Prometheus sees no increase in the first sample of a series, so it would miss a lost lock.
    this.metric.inc({ method: "PUT", route: "/locks/NAME", status: 404 }, 0);
  }

  /** Counts one response to a request for `path`. */
  add(request: Request, path: string, status: number): void {
    this.metric.inc({
      method: METHODS.has(request.method) ? request.method : "other",
      route: routeOf(path),
      status: status >= 400 && request.signal.aborted ? CLIENT_CLOSED_STATUS : status,
    });
  }
}

function routeOf(path: string): string {
  if (path.startsWith("/kv/")) return "/kv/KEY";
  if (path.startsWith("/locks/")) return "/locks/NAME";
  if (path.startsWith("/log/")) return "/log/INDEX";
  return FIXED_PATHS.has(path) ? path : "other";
}
