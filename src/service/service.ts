/** Defines the interface that the store, the HTTP gateway and the server of the page implement. */

import { list, rawText, struct, transform, type ValueOf, nullable } from "../base/schema.ts";
import {
  MAX_WARNINGS,
  serviceStatusFields,
  storeRequestStats,
  toReportText,
} from "../formats/status-report.ts";

/** The limit on the methods for which a service reports statistics. The store has about 40. */
const MAX_METHODS = 256;

/** The time for which a service keeps reporting an event, such as a rejected client. */
export const FINDING_MEMORY_MS = 300_000;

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

/** A store service's end of the pipe, for the messages in formats/kv/pipe-messages.ts. */
export interface StorePipe {
  /** Passes a message to the node, without waiting. The bytes are borrowed. */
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
  /** Handles a message from the node to its store service. The bytes are borrowed. */
  handleMessage?(message: Uint8Array): void;
  /** Stops listening, and gives the pending requests up to 1.25 s to finish. */
  close(): Promise<void>;
}

/** A problem that a part of a service has found, such as its port or its certificates. */
export interface Finding {
  /** True if clients fail because of it, so that the service counts as down. */
  readonly isFailure: boolean;
  /**
   * One line that says what is wrong, and further lines with the remedy. The text should stay the
   * same while the problem lasts, because the node logs each new text as a new problem.
   */
  readonly text: string;
}

/** Returns the status of a service that needs nothing but its open port, given its URL. */
export function servingAt(address: string | null): ServiceStatus {
  return {
    address,
    state: "serving",
    problem: null,
    warnings: [],
    access: null,
    checksUsers: false,
    tls: null,
    store: null,
    stoppedAt: null,
    requests: [],
  };
}

/** Adds findings to a status. The first failure becomes its problem, and the others warnings. */
export function withFindings(status: ServiceStatus, findings: readonly Finding[]): ServiceStatus {
  const failure = findings.find(({ isFailure }) => isFailure);
  const others = findings.filter((finding) => finding !== failure);
  return {
    ...status,
    ...(failure && { state: "down", problem: failure.text }),
    warnings: others.slice(0, MAX_WARNINGS).map(({ text }) => toReportText(text)),
  };
}
