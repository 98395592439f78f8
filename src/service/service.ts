/** Defines the interface that the store, the HTTP gateway and the server of the page implement. */

import { list, rawText, struct, transform, type ValueOf, nullable } from "../base/schema.ts";
import type { LogIndex } from "../base/types.ts";
import { serviceStatusFields, storeRequestStats, toReportText } from "../protocol/status-report.ts";

/** The limit on the methods for which a service reports statistics. The store has about 40. */
const MAX_METHODS = 256;

/** The schema for a text that may quote a long path or error. The text is cut, not rejected. */
const anyText = nullable(transform(rawText(Infinity), toReportText, (text) => text));

/** The schema with which a node validates the status of its service. */
export const serviceStatus = struct({
  ...serviceStatusFields,
  address: anyText,
  problem: anyText,
  /** The requests that the store has completed, for the metrics of the node's HTTP gateway. */
  requests: list(storeRequestStats, MAX_METHODS),
});
/** The part of its report that a service knows itself. */
export type ServiceStatus = ValueOf<typeof serviceStatus>;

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
  return { address, state: "serving", problem: null, store: null, stoppedAt: null, requests: [] };
}
