/** Judges the services and the key-value store of a whole cluster. Performs no I/O. */

import type { NodeId } from "../../base/types.ts";
import type { ServiceDiagnostic } from "../../diagnostics/messages/services.ts";
import {
  diagnoseServices,
  diagnoseServiceWarnings,
  diagnoseStoreMemory,
  diagnoseStoreSize,
  storeUsageOf,
} from "../../diagnostics/service-health.ts";
import type { NodeReport, ServiceReport, StoreUsage } from "../../formats/status-report.ts";
import { isStoreUsed, UNUSED_STORE } from "../../formats/store-log.ts";
import { leaderOf, memberReports } from "./reports.ts";

/** Returns the problems of the store and of the members' services, the most serious first. */
export function diagnoseClusterServices(
  reports: readonly NodeReport[],
): readonly ServiceDiagnostic[] {
  const members = memberReports(reports).toSorted((a, b) => a.id - b.id);
  const { storeState = UNUSED_STORE } = leaderOf(members) ?? {};
  const hasStore = isStoreUsed(storeState);
  return [
    ...(hasStore ? diagnoseUnavailableStore(members) : []),
    ...diagnoseStoppedStore(members),
    ...members.flatMap((member) => diagnoseMember(member, hasStore)),
    ...diagnoseStoreSize(
      clusterStoreUsage(reports),
      members.map(({ disk }) => disk),
    ),
    ...diagnoseStoreMemory(members, clusterStoreUsage(reports)),
    ...members.flatMap(diagnoseServiceWarnings),
  ];
}

/** Returns the most serious problem that makes requests fail, or undefined if there is none. */
export function findServiceFailure(reports: readonly NodeReport[]): ServiceDiagnostic | undefined {
  return diagnoseClusterServices(reports).find(
    ({ type }) =>
      type !== "store filling" && type !== "store memory low" && type !== "service warning",
  );
}

/** Returns the size of the store according to the most up-to-date member, or null if unknown. */
export function clusterStoreUsage(reports: readonly NodeReport[]): StoreUsage | null {
  return storeUsageOf(memberReports(reports));
}

/** One service of one node. */
export type ServiceRow = ServiceReport & { readonly node: NodeId };

/** Lists the services of all nodes that have responded, in the order of the reports. */
export function listServices(reports: readonly NodeReport[]): readonly ServiceRow[] {
  return reports.flatMap(({ id, services = [] }) =>
    services.map((service) => ({ node: id, ...service })),
  );
}

/**
 * Returns a diagnostic for each service of a member that cannot serve requests.
 *
 * @param hasStore - Whether the leader reports that the store has been used.
 */
function diagnoseMember(member: NodeReport, hasStore: boolean): readonly ServiceDiagnostic[] {
  const { id, userHost, address, services } = member;
  if (services === undefined) return [];
  // One diagnostic covers all services that have stopped at an entry, and has the remedy.
  const others = services.filter(({ stoppedAt }) => stoppedAt === null);
  const diagnostics = diagnoseServices({ ...member, services: others });
  if (diagnostics.length > 0 || others.length < services.length) return diagnostics;
  // A node that has just started may know neither the leader nor that it needs a store service.
  // Without this check, a rolling restart could go on to the next node in that moment.
  const lacksStore = hasStore && storeUsageOf([member]) === null;
  return lacksStore ? [{ type: "store loading", peers: [{ id, userHost, address }] }] : [];
}

function diagnoseUnavailableStore(members: readonly NodeReport[]): readonly ServiceDiagnostic[] {
  if (storeUsageOf(members) !== null) return [];
  const areAllDown = members.every(({ services = [] }) =>
    services.some(({ kind, state }) => kind === "store" && state === "down"),
  );
  return [{ type: "store unavailable", cause: areAllDown ? "down" : "loading" }];
}

/** Returns a diagnostic for the earliest entry at which a store service has stopped, if any. */
function diagnoseStoppedStore(members: readonly NodeReport[]): readonly ServiceDiagnostic[] {
  const services = listServices(members).filter(({ kind }) => kind === "store");
  const stopped = services.flatMap(({ node, problem, stoppedAt }) =>
    stoppedAt === null ? [] : { node, problem, ...stoppedAt },
  );
  const [first] = stopped.toSorted((a, b) => a.index - b.index);
  if (first === undefined) return [];
  return [
    {
      type: "store stopped",
      ids: [...new Set(stopped.map(({ node }) => node))],
      problem: first.problem?.split("\n", 1)[0] ?? "",
      restoreIndex: first.restoreIndex,
      isStillServed: services.some(({ state }) => state === "serving"),
    },
  ];
}
