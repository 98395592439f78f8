/**
 * Diagnoses why nodes cannot find each other, from the results of discovery. These functions serve
 * both a node that has no peers and a client that gets no response. Performs no I/O.
 */

import { isLoopback } from "../base/hosts.ts";
import type { NodeId } from "../base/types.ts";
import { relativeVersion } from "../discovery/beacon.ts";
import type { DiscoveryReport } from "../discovery/discovery.ts";
import { hasKeyTag, type ClusterKey } from "../transport/key.ts";
import type { Diagnostic } from "./diagnostics.ts";
import type { InitialVotersGroup } from "./messages/bootstrap.ts";

/** The most telling first. */
export function diagnoseDiscovery(report: DiscoveryReport, key: ClusterKey): readonly Diagnostic[] {
  const diagnostics = [...diagnoseIncompatibleNodes(report, key)];
  const [blockedInterface] = report.multicastBlocked;
  if (blockedInterface !== undefined)
    diagnostics.push({
      type: "multicast blocked",
      interface: blockedInterface,
      suggestedHost: findRemoteHost(report),
    });
  return [
    ...diagnostics,
    ...report.problems.map((text): Diagnostic => ({ type: "discovery failed", text })),
  ];
}

/** Who was told to found with whom, what most were told first; several where they disagree. */
export function groupByInitialVoters(
  nodes: readonly { readonly id: NodeId; readonly initialVoters: readonly NodeId[] }[],
): readonly InitialVotersGroup[] {
  const groups = new Map<
    string,
    { readonly initialVoters: readonly NodeId[]; readonly nodeIds: NodeId[] }
  >();
  for (const { id, initialVoters } of nodes.toSorted((a, b) => a.id - b.id)) {
    const group = groups.get(initialVoters.join()) ?? { initialVoters, nodeIds: [] };
    groups.set(initialVoters.join(), group);
    group.nodeIds.push(id);
  }
  return [...groups.values()].sort((a, b) => b.nodeIds.length - a.nodeIds.length);
}

/** Nodes of this cluster's name with another key or wire: one of each kind, as one node is heard
 *  once for each of its addresses. */
function diagnoseIncompatibleNodes(
  { discovered }: DiscoveryReport,
  key: ClusterKey,
): Iterable<Diagnostic> {
  const byCause = new Map<string, Diagnostic>();
  for (const { beacon, address } of discovered) {
    const version = relativeVersion(beacon);
    if (beacon.cluster !== key.cluster || (version === "same" && hasKeyTag(key, beacon.keyTag)))
      continue;
    const { host } = address;
    const keyedCause = key.node === null ? "client key rejected" : "different keys";
    const keyed =
      beacon.auth === key.auth
        ? keyedCause
        : beacon.auth === "key"
          ? "no local key"
          : "no remote key";
    const diagnostic: Diagnostic =
      version === "same"
        ? { type: "key mismatch", host, cause: keyed }
        : { type: "version mismatch", host, version };
    const kind = version === "same" ? keyed : version;
    if (!byCause.has(kind)) byCause.set(kind, diagnostic);
  }
  return byCause.values();
}

/** A machine that is not this one, heard in spite of everything. */
function findRemoteHost({ discovered, interfaces }: DiscoveryReport): string | null {
  const other = discovered.find(
    ({ address }) => !isLoopback(address.host) && !interfaces.includes(address.host),
  );
  return other?.address.host ?? null;
}
