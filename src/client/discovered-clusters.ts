/** Groups discovered nodes into clusters, for `raft clusters` and for error messages. */

import { groupBy } from "../base/lists.ts";
import { type Beacon, relativeVersion } from "../discovery/beacon.ts";
import type { DiscoveredNode } from "../discovery/discovered-nodes.ts";
import { hasKeyTag, type ClusterKey } from "../transport/key.ts";
import type { DiscoveredCluster } from "./types.ts";

/** One row per cluster name, key and cluster ID, sorted by name; nodes sorted by id. */
export function groupByCluster(
  discovered: readonly DiscoveredNode[],
  ownKey: ClusterKey,
): readonly DiscoveredCluster[] {
  const groups = new Map<string, DiscoveredNode[]>();
  for (const hint of discovered) {
    if (hint.beacon.isShuttingDown) continue;
    const { cluster, keyTag, wireVersion } = hint.beacon;
    const name = `${cluster} ${keyTag} ${wireVersion}`;
    groups.set(name, [...(groups.get(name) ?? []), hint]);
  }
  return [...groups.values()]
    .flatMap(splitByClusterId)
    .map((group) => summarizeCluster(group, ownKey))
    .sort((a, b) => (a.cluster < b.cluster ? -1 : 1));
}

/** Separates clusters that have the same name and key. If there is only one, nodes that have no
 *  cluster ID yet are counted as part of it. */
function splitByClusterId(
  discovered: readonly DiscoveredNode[],
): readonly (readonly DiscoveredNode[])[] {
  const groups = groupBy(discovered, ({ beacon }) => beacon.clusterId);
  return groups.size - Number(groups.has(null)) > 1 ? [...groups.values()] : [discovered];
}

/** `discovered`: one at least. */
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

/** The leader of the highest term that anybody announces. */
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

/** What every waiting founder misses: those that only some have not met yet are there. */
function missingInitialMembers(beacons: readonly Beacon[]): readonly number[] {
  const heard = new Set(beacons.map(({ id }) => id));
  const missing = beacons.flatMap(({ state }) => (state.type === "waiting" ? state.for : []));
  return [...new Set(missing)].filter((id) => !heard.has(id)).sort((a, b) => a - b);
}
