/** Selects the nodes that a command works with from the scan of this machine. */

import { join } from "node:path";
import type { NodeId } from "../../base/types.ts";
import { formatSuspended } from "../../diagnostics/lock-errors.ts";
import type { NodeDirectory } from "../../client/lookup/node-directories.ts";
import {
  type DirectoryReader,
  listNodeDirectories,
  type LocalNode,
  scanNodes,
  withDistinctDirectories,
  withoutLinkedCopies,
} from "../../client/lookup/node-scan.ts";
import { listOwnNodes } from "../../client/lookup/own-nodes.ts";
import {
  findStateDirectory,
  platformPath,
  type HostEnvironment,
} from "../../client/lookup/paths.ts";
import { orNull } from "../../base/os/disk.ts";
import { checkAccess, isReadable, isSameFile, listDirectories } from "../../base/os/file-system.ts";
import { openRealDisk } from "../../base/os/real-disk.ts";
import { IDENTITY_FILE } from "../../storage/directory/files.ts";
import { readIdentity } from "../../storage/directory/identity.ts";
import { hasNoNodeData } from "../../storage/offline/real-directory.ts";
import { parseNodeId } from "../args/values.ts";
import { readLocalIdentity, readLockState } from "./node-data.ts";
import { sudoUserHost, userDataDirectory } from "./paths.ts";

/**
 * The maximum number of subdirectories of the working directory that are searched for nodes. A
 * directory with more than this is unlikely to be used for node data.
 */
const MAX_SEARCHED_SUBDIRECTORIES = 200;

const READER: DirectoryReader = { readIdentity: readLocalIdentity, readLock: readLockState };

/** Returns the nodes that decide which cluster a command addresses. */
export function readOwnNodes(machine: HostEnvironment): readonly LocalNode[] {
  return listOwnNodes(machine, readLockState);
}

/**
 * Returns the nodes in the default locations: this user's state directory, and the services whose
 * data this user may read. Wiped nodes are omitted.
 */
export function listDefaultNodes(machine: HostEnvironment): readonly LocalNode[] {
  const nodes = scanNodes(machine, ["user", "service"], READER);
  const services = nodes.filter(({ origin }) => origin === "service");
  return nodes
    .filter(({ origin, directory }) =>
      origin === "service"
        ? isReadable(directory)
        : !services.some((service) => isSameFile(service.directory, directory)),
    )
    .filter(
      ({ state, directory }) =>
        state !== "stopped" || orNull(() => hasNoNodeData(directory)) !== true,
    );
}

/**
 * Returns the same nodes as {@link listDefaultNodes}, but fails if the nodes that the user wants
 * may be in a directory that the user cannot read.
 *
 * @param cluster - The cluster that the user wants, or null for any cluster.
 * @throws {DiskFailure} If no node of `cluster` is visible and such a directory exists.
 */
export function listDefaultNodesChecked(
  machine: HostEnvironment,
  cluster: string | null = null,
): readonly LocalNode[] {
  const nodes = listDefaultNodes(machine);
  const state = findStateDirectory(machine);
  const isInCluster = (node: NodeDirectory): boolean => (cluster ?? node.cluster) === node.cluster;
  if (!nodes.some(isInCluster))
    for (const { directory } of listNodeDirectories(machine, "service").filter(isInCluster))
      checkAccess(directory, false);
  if (nodes.length === 0 && state !== null) checkTreeAccess(state, 1);
  return nodes;
}

/**
 * Returns the nodes in the default and the recorded locations, and those in or near the working
 * directory. The search covers two levels of subdirectories, which is the layout of
 * `raft up --local N --data-dir DIR`. Outside the default locations, it omits a copy on which no
 * node has run, such as one from `--save-old`, so that no message suggests starting it.
 *
 * @param reportedDirectories - More directories to check. Nodes report these paths in their status,
 *   so the paths may belong to other machines.
 */
export function findLocalNodes(
  machine: HostEnvironment,
  reportedDirectories: readonly string[] = [],
): readonly LocalNode[] {
  const defaultNodes = listDefaultNodes(machine);
  const paths = [...listNearbyDirectories(machine), ...reportedDirectories];
  const others = scanNodes(machine, [...paths.map((path) => ({ path })), "record"], READER).filter(
    ({ identity, state, directory }) =>
      identity !== null && (state !== "stopped" || isOriginal(directory)),
  );
  const known = defaultNodes.map(({ directory }) => directory);
  return withoutLinkedCopies([...defaultNodes, ...withDistinctDirectories(others, known)]);
}

/** Returns the working directory, its subdirectories, and theirs that are named like a node ID. */
function listNearbyDirectories(machine: HostEnvironment): readonly string[] {
  const { join } = platformPath(machine);
  const { workingDirectory } = machine;
  const subdirectories = listDirectories(workingDirectory)
    .slice(0, MAX_SEARCHED_SUBDIRECTORIES)
    .map((name) => join(workingDirectory, name))
    .flatMap((directory) => {
      const numbered = listDirectories(directory).filter((name) => parseNodeId(name).ok);
      return [directory, ...numbered.map((name) => join(directory, name))];
    });
  return [workingDirectory, ...subdirectories];
}

/** Reports whether a directory has the identity file that its node wrote, and not a copy of it. */
function isOriginal(directory: string): boolean {
  const read = orNull(() => readIdentity(openRealDisk(directory, false)));
  return read?.ok === true && !read.isCopy;
}

/** Returns the nodes of {@link findLocalNodes}, and those of the user who invoked sudo. */
export function findNodesOfBothUsers(machine: HostEnvironment): readonly LocalNode[] {
  const own = findLocalNodes(machine);
  const host = sudoUserHost(machine);
  const others = (host === null ? [] : findLocalNodes(host))
    .filter(({ directory }) => !own.some((node) => isSameFile(node.directory, directory)))
    .map((node) => ({ ...node, dataDir: node.directory }));
  return [...own, ...others];
}

/**
 * Returns the nodes of `cluster` that are running on this machine. Omits a node that runs on
 * another machine and only keeps its data in a shared home directory.
 */
export function filterRunningNodes(
  nodes: readonly LocalNode[],
  cluster: string,
): readonly LocalNode[] {
  return nodes.filter((node) => node.cluster === cluster && node.state === "running here");
}

/**
 * Returns the nodes of `cluster` whose process on this machine is suspended, each with a text that
 * explains how to resume it.
 */
export function describeSuspendedNodes(
  nodes: readonly LocalNode[],
  cluster: string,
): ReadonlyMap<NodeId, string> {
  const found = new Map<NodeId, string>();
  for (const node of filterRunningNodes(nodes, cluster)) {
    const text = formatSuspended(node.holder);
    if (text !== null) found.set(node.id, text);
  }
  return found;
}

/**
 * Returns the directory in which a command creates a node's data by default. If the node is
 * installed as a service, this is the service's directory.
 *
 * @throws {CommandError} With exit code 2 if the user has no home directory.
 */
export function defaultDataDirectory(
  machine: HostEnvironment,
  cluster: string,
  id: NodeId,
): string {
  const service = listNodeDirectories(machine, "service").find(
    (node) => node.cluster === cluster && node.id === id,
  );
  return service?.directory ?? userDataDirectory(machine, cluster, id);
}

/**
 * Checks that this user can read `directory` and `levels` levels of its subdirectories.
 *
 * @throws {DiskFailure} If one of the directories is unreadable, because it may contain a node.
 */
export function checkTreeAccess(directory: string, levels: number): void {
  for (const path of [directory, join(directory, IDENTITY_FILE)]) checkAccess(path, false);
  if (levels === 0) return;
  for (const name of listDirectories(directory)) checkTreeAccess(join(directory, name), levels - 1);
}
