/** Groups discovered nodes into clusters, for `raft clusters` and for error messages. */

import { type Beacon, relativeVersion } from "../network/discovery/beacon.ts";
import type { DiscoveredNode } from "../network/discovery/discovered-nodes.ts";
import { hasKeyTag, type ClusterKey } from "../network/transport/key.ts";
import type { DiscoveredCluster } from "./types.ts";

/**
 * Groups discovered nodes by cluster name, key and cluster ID. The clusters are sorted by name, and
 * their nodes by ID.
 *
 * @param ownKey - The client's key, with which the key of each cluster is compared.
 */
export function groupByCluster(
  discovered: readonly DiscoveredNode[],
  ownKey: ClusterKey,
): readonly DiscoveredCluster[] {
  const groups = Map.groupBy(
    discovered.filter(({ beacon }) => !beacon.isShuttingDown),
    ({ beacon }) => `${beacon.cluster} ${beacon.keyTag} ${beacon.wireVersion}`,
  );
  return [...groups.values()]
    .flatMap(splitByClusterId)
    .map((group) => summarizeCluster(group, ownKey))
    .sort((a, b) => (a.cluster < b.cluster ? -1 : 1));
}

/**
 * Separates clusters that have the same name and key. If there is only one, nodes that have no
 * cluster ID yet are counted as part of it.
 */
function splitByClusterId(
  discovered: readonly DiscoveredNode[],
): readonly (readonly DiscoveredNode[])[] {
  const groups = Map.groupBy(discovered, ({ beacon }) => beacon.clusterId);
  return groups.size - Number(groups.has(null)) > 1 ? [...groups.values()] : [discovered];
}

/** Describes one cluster from the beacons of its nodes. `discovered` must not be empty. */
function summarizeCluster(
  discovered: readonly DiscoveredNode[],
  ownKey: ClusterKey,
): DiscoveredCluster {
  const nodes = discovered.toSorted((a, b) => a.beacon.id - b.beacon.id);
  const beacons = nodes.map(({ beacon }) => beacon);
  const first = beacons[0]!;
  const { cluster, auth, keyTag } = first;
  const version = relativeVersion(first);
  return {
    cluster,
    clusterId: beacons.find(({ clusterId }) => clusterId !== null)?.clusterId ?? null,
    auth,
    keyDiffers: cluster === ownKey.cluster && (version !== "same" || !hasKeyTag(ownKey, keyTag)),
    version,
    leader: announcedLeader(beacons),
    waitingFor: missingInitialMembers(beacons),
    nodes: nodes.map(({ beacon, address }) => ({
      id: beacon.id,
      userHost: beacon.userHost,
      address,
    })),
  };
}

/**
 * Returns the leader with the highest term that any beacon names, or null if no beacon names a
 * leader.
 */
function announcedLeader(beacons: readonly Beacon[]): DiscoveredCluster["leader"] {
  let best: { readonly id: number; readonly term: number } | null = null;
  for (const { id, state } of beacons) {
    if (state.type !== "leader" && state.type !== "member") continue;
    const leader = state.type === "leader" ? id : state.leader;
    if (leader === null) continue;
    if (best === null || state.term > best.term) best = { id: leader, term: state.term };
  }
  if (best === null) return null;
  return { id: best.id, userHost: beacons.find(({ id }) => id === best.id)?.userHost ?? "" };
}

/**
 * Returns the IDs of the initial members for which the bootstrap is waiting. Leaves out members
 * that this client has discovered, because those are running.
 */
function missingInitialMembers(beacons: readonly Beacon[]): readonly number[] {
  const discoveredIds = new Set(beacons.map(({ id }) => id));
  const missing = beacons.flatMap(({ state }) => (state.type === "waiting" ? state.for : []));
  return [...new Set(missing)].filter((id) => !discoveredIds.has(id)).sort((a, b) => a - b);
}
