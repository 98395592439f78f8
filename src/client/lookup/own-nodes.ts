/**
 * Infers which cluster the user means from the user's nodes on this machine. A stopped node counts
 * too, because a command would otherwise go to a neighbor's cluster as soon as the node has
 * crashed.
 */

import { join } from "node:path";
import { type Address, parseAddress, isLoopback } from "../../base/hosts.ts";
import type { ClusterId, NodeId } from "../../base/types.ts";
import { isReadable } from "../../base/os/file-system.ts";
import { logIdOf } from "../../formats/cluster-id.ts";
import { IDENTITY_FILE } from "../../storage/directory/files.ts";
import { DEFAULT_DEMO_CLUSTER } from "./cluster-choice.ts";
import { readStoredIdentity } from "./node-directories.ts";
import { type DirectoryReader, type LocalNode, scanNodes } from "./node-scan.ts";
import type { HostEnvironment } from "./paths.ts";

/** Returns the nodes in the default and the recorded directories. Wiped nodes are omitted. */
export function listOwnNodes(
  machine: HostEnvironment,
  readLock: DirectoryReader["readLock"],
): readonly LocalNode[] {
  const reader = { readIdentity: readStoredIdentity, readLock };
  return scanNodes(machine, ["user", "service", "record"], reader).filter(
    ({ state, directory }) => state !== "stopped" || isReadable(join(directory, IDENTITY_FILE)),
  );
}

/**
 * Returns the names of the clusters that the user may mean: those of the nodes that run on this
 * machine, or else of those that run on others, or else of the stopped nodes together with
 * `alternatives`. A stopped node of the demo, or one that has never been part of a cluster, counts
 * only if it was used last and there are no alternatives. A demo on another machine comes last.
 *
 * @param alternatives - Clusters that this machine uses otherwise, for example through a service.
 */
export function candidateClusters(
  nodes: readonly LocalNode[],
  alternatives: readonly string[],
): readonly string[] {
  const reachable = nodes.filter((node) => !isOutOfReach(node));
  for (const wanted of ["running here", "running elsewhere"] as const) {
    const running = reachable.filter(({ state }) => state === wanted);
    if (running.length > 0) return running.map(({ cluster }) => cluster);
  }
  const lastUsedMs = ({ identity }: LocalNode): number => identity?.lastUsedMs ?? 0;
  const [latest] = reachable.toSorted((a, b) => lastUsedMs(b) - lastUsedMs(a));
  const stopped = reachable.filter(
    (node) => !isDemoOrUnused(node) || (node === latest && alternatives.length === 0),
  );
  const names = [...stopped.map(({ cluster }) => cluster), ...alternatives];
  return names.length > 0 ? names : nodes.map(({ cluster }) => cluster);
}

/** Reports whether a node runs on another machine and listens only on loopback, as a demo does. */
export function isOutOfReach({ state, holder, identity }: LocalNode): boolean {
  if (state !== "running elsewhere") return false;
  const address = parseAddress(holder?.address ?? "");
  return address === null ? identity?.isLocal === true : isLoopback(address.host);
}

/** Reports whether a node belongs to `raft up --local`, or has never been part of a cluster. */
export function isDemoOrUnused({ cluster, identity }: LocalNode): boolean {
  return cluster === DEFAULT_DEMO_CLUSTER || identity?.bootstrapRecord === null;
}

/** Returns the IDs of the nodes of `cluster` that run here, or are stopped and have been used. */
export function ownNodeIds(nodes: readonly LocalNode[], cluster: string): readonly NodeId[] {
  const used = nodes.filter(
    ({ state, identity }) =>
      state === "running here" || (state === "stopped" && identity?.bootstrapRecord !== null),
  );
  return [...new Set(used.flatMap((node) => (node.cluster === cluster ? node.id : [])))];
}

/**
 * Returns the IDs of the logs that the running nodes of `cluster` have or, if none runs, its
 * stopped nodes. Unlike a cluster ID, a log ID survives a restore or recovery. The result is empty
 * if none of these nodes has become a member.
 */
export function ownLogIds(nodes: readonly LocalNode[], cluster: string): readonly ClusterId[] {
  const named = nodes.filter((node) => node.cluster === cluster);
  const running = named.filter(({ state }) => state !== "stopped");
  const identities = (running.length > 0 ? running : named).flatMap(
    ({ identity }) => identity ?? [],
  );
  // A copy of a member's directory has a new incarnation, and is not marked as a member.
  const hasLog = identities.some(
    ({ member, incarnation, logIncarnation }) => member || incarnation !== logIncarnation,
  );
  return hasLog
    ? identities.flatMap(({ bootstrapRecord }) => bootstrapRecord ?? []).map(logIdOf)
    : [];
}

/**
 * Returns the last known peer addresses from the identity files of `nodes`.
 *
 * @param cluster - The cluster whose addresses to return, or null for all clusters.
 */
export function savedPeerAddresses(
  nodes: readonly LocalNode[],
  cluster: string | null,
): readonly Address[] {
  const texts = nodes
    .filter((node) => (cluster ?? node.cluster) === node.cluster)
    .flatMap(({ identity }) => Object.values(identity?.addresses ?? {}));
  return [...new Set(texts)].flatMap((text) => parseAddress(text) ?? []);
}
