/** Defines the interface that the store, the HTTP gateway and the server of the page implement. */

import type { LogIndex } from "../base/types.ts";
import type { ServiceReport, StoreRequestStats } from "../protocol/status-report.ts";

/** The part of its report that a service knows itself. */
export interface ServiceStatus extends Omit<ServiceReport, "kind" | "restarts"> {
  /** The requests that the store has completed, for the metrics of the node's HTTP gateway. */
  readonly requests?: readonly StoreRequestStats[];
}

/** A running service. `runService` gives it its life cycle. */
export interface Service {
  /** Settles if the service ends by itself. It rejects if the service has failed. */
  readonly ended: Promise<unknown>;
  /** Returns the current status. It must be cheap, because every probe calls it. */
  status(): ServiceStatus;
  /**
   * Handles a request that the node relays. Resolves with null if it cannot be served now.
   *
   * @param readIndex - A commit index that a quorum confirmed after the request arrived, or null.
   */
  call?(body: Uint8Array, readIndex: LogIndex | null): Promise<Uint8Array | null>;
  /** Stops listening, and gives the pending requests up to 1.25 s to finish. */
  close(): Promise<void>;
}

/** Returns the status of a service that needs nothing but its open port, given its URL. */
export function servingAt(address: string): ServiceStatus {
  return { address, state: "serving", problem: null, store: null };
}
