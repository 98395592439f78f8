/**
 * Decides what `GET /readyz` says about services and the key-value store.
 *
 * A load balancer stops using a gateway that is not ready. A full store is full on every node, and
 * clients must reach it to delete keys, so it causes only a warning.
 */

import { diagnoseClusterServices } from "../client/status/services.ts";
import { formatDiagnostic } from "../diagnostics/diagnostics.ts";
import { asParagraph } from "../diagnostics/format.ts";
import { commandMessageContext } from "../diagnostics/message-context.ts";
import type { ServiceDiagnostic } from "../diagnostics/messages/services.ts";
import {
  diagnoseServices,
  diagnoseStoreSize,
  storeUsageOf,
} from "../diagnostics/service-health.ts";
import type { NodeReport } from "../formats/status-report.ts";

/** The problems that `/readyz` shows, as one sentence each. */
export interface Readiness {
  /** The problems because of which the gateway is not ready. */
  readonly failures: readonly string[];
  readonly warnings: readonly string[];
}

/** Judges the services of the node to which the gateway belongs. */
export function nodeReadiness(report: NodeReport): Readiness {
  // The gateway is evidently running, even if its node has not noticed that yet.
  const services = report.services?.filter(({ kind }) => kind !== "http");
  // A loaded store that lags does not count, because heavy writes could otherwise take all gateways
  // out of a load balancer together.
  const isLoaded = storeUsageOf([report]) !== null;
  const failures = diagnoseServices({ ...report, services }).filter(
    ({ type }) => type !== "store loading" || !isLoaded,
  );
  return {
    failures: failures.map(summarize),
    warnings: diagnoseStoreSize(storeUsageOf([report]), [report.disk]).map(summarize),
  };
}

/** Judges the services of all nodes, for a gateway that does not depend on any one of them. */
export function clusterReadiness(reports: readonly NodeReport[]): Readiness {
  const diagnostics = diagnoseClusterServices(reports);
  return {
    failures: diagnostics.filter(({ type }) => type === "store unavailable").map(summarize),
    warnings: diagnostics.filter(({ type }) => type !== "store unavailable").map(summarize),
  };
}

/** Returns only the first line of a message, because `/readyz` needs no authorization. */
function summarize(diagnostic: ServiceDiagnostic): string {
  return asParagraph(formatDiagnostic(diagnostic, commandMessageContext("")).split("\n")[0]!);
}
