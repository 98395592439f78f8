/**
 * Diagnoses why nodes cannot find each other, from the results of discovery. These functions serve
 * both a node that has no peers and a client that gets no response. Performs no I/O.
 */

import { ipBytes, isLoopback } from "../base/hosts.ts";
import { MAX_MEMBERS } from "../base/limits.ts";
import { formatList } from "../base/lists.ts";
import type { ClusterId, NodeId } from "../base/types.ts";
import { relativeVersion } from "../network/discovery/beacon.ts";
import type { DiscoveryReport } from "../network/discovery/discovery.ts";
import { NO_KEY_FINGERPRINT } from "../formats/status-report.ts";
import {
  fingerprintOf,
  formatKeyTag,
  hasKeyTag,
  type ClusterKey,
} from "../network/transport/key.ts";
import type { Diagnostic } from "./diagnostics.ts";
import type { InitialVotersGroup, OlderClusterDiagnostic } from "./messages/bootstrap.ts";
import type { KeyMismatchDiagnostic } from "./messages/network.ts";

/** The maximum number of host names, and of addresses of one name, that a message lists. */
const MAX_LISTED_LOOKUPS = 5;

/**
 * Returns the problems that discovery has detected, with the most specific cause first.
 *
 * @param suspects - The nodes whose key and version matter.
 */
export function diagnoseDiscovery(
  report: DiscoveryReport,
  key: ClusterKey,
  suspects = report.discovered,
): readonly Diagnostic[] {
  const diagnostics = [...diagnoseIncompatibleNodes(report, key, suspects)];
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
 * Returns a sentence for each host name in `--peers` that says which addresses it resolved to. The
 * addresses are sorted, so that the text stays the same if a name server rotates them.
 */
export function formatResolvedNames({ resolved }: DiscoveryReport): readonly string[] {
  const sentences = resolved.map(({ name, hosts }) => {
    const sorted = hosts.toSorted((a, b) => Buffer.compare(ipBytes(a), ipBytes(b)));
    const listed = abbreviate(sorted, (count) => `${count} more`);
    return `The peer "${name}" resolved to ${formatList(listed)}.`;
  });
  return abbreviate(sentences, (count) => `${count} more names were resolved.`);
}

/** Replaces the end of a long list with one item. That item stands for at least two others. */
function abbreviate(
  items: readonly string[],
  formatRest: (count: number) => string,
): readonly string[] {
  if (items.length <= MAX_LISTED_LOOKUPS) return items;
  const listed = items.slice(0, MAX_LISTED_LOOKUPS - 1);
  return [...listed, formatRest(items.length - listed.length)];
}

/**
 * Groups nodes by the list of initial voters that they were started with, largest group first. More
 * than one group means that the nodes disagree.
 */
export function groupByInitialVoters(
  nodes: readonly { readonly id: NodeId; readonly initialVoters: readonly NodeId[] }[],
): readonly InitialVotersGroup[] {
  const sorted = nodes.toSorted((a, b) => a.id - b.id);
  const groups = Map.groupBy(sorted, ({ initialVoters }) => initialVoters.join());
  return Array.from(groups.values(), (group) => ({
    initialVoters: group[0]!.initialVoters,
    nodeIds: group.map(({ id }) => id),
  })).sort((a, b) => b.nodeIds.length - a.nodeIds.length);
}

/**
 * Reports whether a node with our cluster's name but another key is known to belong to a neighbor.
 * Its key is then no problem, and the advice to copy a key file would be harmful.
 *
 * @param ownIds - The cluster IDs of the local nodes. Without one, any cluster may be ours.
 */
export function isNeighbor(
  { clusterId }: { readonly clusterId: ClusterId | null },
  ownIds: readonly ClusterId[],
): boolean {
  return clusterId !== null && ownIds.length > 0 && !ownIds.includes(clusterId);
}

/** The voters whose data a cluster without a quorum lacks. */
export type QuorumLoss = Pick<OlderClusterDiagnostic, "emptyIds" | "awaitedIds">;

/**
 * Explains a missing quorum. Returns null if the running voters that have their data form a quorum.
 *
 * @param withData - The running voters that still have their data.
 * @param fresh - The nodes that are running without the cluster's data.
 */
export function analyzeQuorumLoss(
  voters: readonly NodeId[],
  withData: readonly NodeId[],
  fresh: readonly NodeId[],
): QuorumLoss | null {
  const absent = voters.filter((id) => !withData.includes(id));
  if (absent.length * 2 < voters.length) return null;
  const emptyIds = absent.filter((id) => fresh.includes(id));
  const isLost = emptyIds.length * 2 >= voters.length;
  return { emptyIds, awaitedIds: isLost ? [] : absent.filter((id) => !fresh.includes(id)) };
}

/**
 * Reports the discovered nodes that have this cluster's name, but a different key or protocol
 * version. Returns at most one diagnostic per cause, because a node is discovered once for each of
 * its addresses.
 */
function diagnoseIncompatibleNodes(
  { discovered }: DiscoveryReport,
  key: ClusterKey,
  suspects: DiscoveryReport["discovered"],
): Iterable<Diagnostic> {
  const byCause = new Map<string, Diagnostic>();
  const ledTags = new Set(
    discovered.flatMap(({ beacon: { cluster, keyTag, state } }) => {
      const isLed = state.type === "leader" || (state.type === "member" && state.leader !== null);
      return cluster === key.cluster && isLed ? keyTag : [];
    }),
  );
  const hasLocalLeader = [...ledTags].some((tag) => hasKeyTag(key, tag));
  for (const { beacon, address } of suspects) {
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
    if (version !== "same") {
      if (!byCause.has(version)) byCause.set(version, { type: "version mismatch", host, version });
      continue;
    }
    const { id, clusterId, keyTag } = beacon;
    const fingerprint = beacon.auth === "key" ? formatKeyTag(keyTag) : NO_KEY_FINGERPRINT;
    const hasLeader = ledTags.has(keyTag);
    const leader = hasLeader === hasLocalLeader ? null : hasLeader ? "remote" : "local";
    const keys = { local: fingerprintOf(key), remote: fingerprint, leader } as const;
    const known = byCause.get(cause);
    const first: KeyMismatchDiagnostic =
      known?.type === "key mismatch" ? known : { type: "key mismatch", host, cause, keys };
    const others = (first.nodes ?? []).filter(
      (node) => node.id !== id || node.clusterId !== clusterId,
    );
    const nodes = [...others, { id, clusterId, fingerprint, hasLeader }].slice(0, MAX_MEMBERS);
    byCause.set(cause, { ...first, nodes: nodes.toSorted((a, b) => a.id - b.id) });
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
