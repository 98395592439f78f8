/**
 * Infers which cluster the user means from the user's nodes on this machine. A stopped node counts
 * too, because a command would otherwise go to a neighbor's cluster as soon as the node has
 * crashed.
 */

import { join } from "node:path";
import type { ClusterId, NodeId } from "../../base/types.ts";
import { isReadable } from "../../base/os/file-system.ts";
import { logIdOf } from "../../formats/cluster-id.ts";
import { IDENTITY_FILE } from "../../storage/directory/files.ts";
import type { Identity } from "../../storage/directory/identity-file.ts";
import { LOCAL_CLUSTER } from "./cluster-choice.ts";
import { listCustomDirectories } from "./custom-directories.ts";
import {
  listDefaultDirectories,
  type NodeDirectory,
  readStoredIdentity,
} from "./node-directories.ts";
import type { HostEnvironment } from "./paths.ts";

/** A node of this user or of a readable service. */
export interface OwnNode extends NodeDirectory {
  readonly isRunning: boolean;
  /** The content of the identity file, or null if it is corrupt or has not been written yet. */
  readonly identity: Identity | null;
}

/** Returns the nodes in the default and the recorded directories. Wiped nodes are omitted. */
export function listOwnNodes(
  machine: HostEnvironment,
  isRunning: (node: NodeDirectory) => boolean,
): readonly OwnNode[] {
  return [...listDefaultDirectories(machine), ...listCustomDirectories(machine)]
    .map((node) => ({
      ...node,
      isRunning: isRunning(node),
      identity: readStoredIdentity(node.directory),
    }))
    .filter((node) => node.isRunning || isReadable(join(node.directory, IDENTITY_FILE)));
}

/**
 * Returns the names of the clusters that the user may mean: those of the running nodes or, if none
 * runs, those of the stopped nodes together with `alternatives`. A stopped node of the demo, or
 * one that has never been part of a cluster, counts only if it was used last and there are no
 * alternatives.
 *
 * @param alternatives - Clusters that this machine uses otherwise, for example through a service.
 */
export function candidateClusters(
  nodes: readonly OwnNode[],
  alternatives: readonly string[],
): readonly string[] {
  const running = nodes.filter(({ isRunning }) => isRunning);
  if (running.length > 0) return running.map(({ cluster }) => cluster);
  const lastUsedMs = ({ identity }: OwnNode): number => identity?.lastUsedMs ?? 0;
  const [latest] = nodes.toSorted((a, b) => lastUsedMs(b) - lastUsedMs(a));
  const stopped = nodes.filter(
    (node) => !isDemoOrUnused(node) || (node === latest && alternatives.length === 0),
  );
  return [...stopped.map(({ cluster }) => cluster), ...alternatives];
}

/** Reports whether a node belongs to `raft up --local`, or has never been part of a cluster. */
export function isDemoOrUnused({ cluster, identity }: OwnNode): boolean {
  return cluster === LOCAL_CLUSTER || identity?.bootstrapRecord === null;
}

/** Returns the IDs of the nodes of `cluster` that are running, or have been part of a cluster. */
export function ownNodeIds(nodes: readonly OwnNode[], cluster: string): readonly NodeId[] {
  const used = nodes.filter((node) => node.isRunning || node.identity?.bootstrapRecord !== null);
  return [...new Set(used.flatMap((node) => (node.cluster === cluster ? node.id : [])))];
}

/**
 * Returns the IDs of the logs that the running nodes of `cluster` have or, if none runs, its
 * stopped nodes. Unlike a cluster ID, a log ID survives a restore or recovery. The result is empty
 * if none of these nodes has become a member.
 */
export function ownLogIds(nodes: readonly OwnNode[], cluster: string): readonly ClusterId[] {
  const named = nodes.filter((node) => node.cluster === cluster);
  const running = named.filter(({ isRunning }) => isRunning);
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
