/** Defines the description of a node that `raft up` gives to its services. */

import type { NodeReport, StoreRequestStats } from "../formats/status-report.ts";
import type { NodeMetrics, NodeStats } from "./types.ts";

/**
 * The state of a node at one moment. A service's process receives a clone of it, in which the
 * histograms have no methods.
 */
export interface ParentStatus {
  readonly report: NodeReport;
  /** The node's counters and latency histograms. */
  readonly measures: NodeStats;
  /** True if the node knows that its cluster goes on without it. Absent if `metrics` is present. */
  readonly isNonMember?: boolean;
  /** The additional values for `GET /metrics`. Only a snapshot of the kind "metrics" has them. */
  readonly metrics?: NodeMetrics;
  /** The metrics of the node's process, in the Prometheus text format. Present if `metrics` is. */
  readonly processMetrics?: string;
  /** The requests that the node's store service has completed, if it has one. */
  readonly storeRequests?: readonly StoreRequestStats[];
}
