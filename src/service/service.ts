/** Defines the interface that the store, the HTTP gateway and the server of the page implement. */

import { list, rawText, struct, transform, type ValueOf, nullable } from "../base/schema.ts";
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

/** A store service's end of the pipe, for the messages in protocol/kv/pipe-messages.ts. */
export interface StorePipe {
  /** Passes a message to the node, without waiting. The bytes must stay unchanged afterward. */
  readonly send: (message: Uint8Array) => void;
  /** Reports whether so much is waiting for the node that further messages should be left out. */
  readonly isCongested: () => boolean;
}

/** A running service. `runService` gives it its life cycle. */
export interface Service {
  /** Settles if the service ends by itself. It rejects if the service has failed. */
  readonly ended: Promise<unknown>;
  /** Returns the current status. It must be cheap, because every probe calls it. */
  status(): ServiceStatus;
  /** Handles a message from the node to its store service. The bytes stay unchanged. */
  handleMessage?(message: Uint8Array): void;
  /** Stops listening, and gives the pending requests up to 1.25 s to finish. */
  close(): Promise<void>;
}

/** Returns the status of a service that needs nothing but its open port, given its URL. */
export function servingAt(address: string): ServiceStatus {
  return { address, state: "serving", problem: null, store: null, stoppedAt: null, requests: [] };
}
