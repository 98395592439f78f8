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

/** Returns the problems that discovery has detected, with the most specific cause first. */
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

/**
 * Groups nodes by the list of initial voters that they were started with, largest group first. More
 * than one group means that the nodes disagree.
 */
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

/**
 * Reports the discovered nodes that have this cluster's name, but a different key or protocol
 * version. Returns at most one diagnostic per cause, because a node is discovered once for each of
 * its addresses.
 */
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
    const causeIfBothHaveKeys = key.node === null ? "client key rejected" : "different keys";
    const cause =
      beacon.auth === key.auth
        ? causeIfBothHaveKeys
        : beacon.auth === "key"
          ? "no local key"
          : "no remote key";
    const diagnostic: Diagnostic =
      version === "same"
        ? { type: "key mismatch", host, cause }
        : { type: "version mismatch", host, version };
    const kind = version === "same" ? cause : version;
    if (!byCause.has(kind)) byCause.set(kind, diagnostic);
  }
  return byCause.values();
}

/** Returns the address of a discovered node on another machine, or null if there is none. */
function findRemoteHost({ discovered, interfaces }: DiscoveryReport): string | null {
  const other = discovered.find(
    ({ address }) => !isLoopback(address.host) && !interfaces.includes(address.host),
  );
  return other?.address.host ?? null;
}
