/**
 * Finds the nodes whose data is on this machine, checks whether they are running, and reads their
 * data directories.
 */

import { join } from "node:path";
import { splitUserHost } from "../../base/hosts.ts";
import type { NodeId } from "../../base/types.ts";
import { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import {
  formatUnsupportedData,
  type NodeData,
  type NodeOfCluster,
} from "../../diagnostics/directory-errors.ts";
import {
  formatDirectoryLocked,
  formatOtherMachine,
  isOnAnotherMachine,
  formatSuspended,
} from "../../diagnostics/lock-errors.ts";
import { advice } from "../../diagnostics/format.ts";
import { listCustomDirectories } from "../../client/lookup/custom-directories.ts";
import { listNodeDirectories } from "../../client/lookup/node-directories.ts";
import { listOwnNodes, type OwnNode } from "../../client/lookup/own-nodes.ts";
import {
  findStateDirectory,
  platformPath,
  type HostEnvironment,
  serviceDataDirectory,
} from "../../client/lookup/paths.ts";
import { findRemoteHolder } from "../../node/remote-holder.ts";
import { type Clock, sleep, systemClock, formatHourAndMinute } from "../../base/os/clock.ts";
import { orNull, toDiskError } from "../../base/os/disk.ts";
import { checkAccess, isReadable, isSameFile, listDirectories } from "../../base/os/file-system.ts";
import { userAtHost, machineBootId } from "../../base/os/host.ts";
import { openRealDisk } from "../../base/os/real-disk.ts";
import { IDENTITY_FILE } from "../../storage/directory/files.ts";
import type { Identity } from "../../storage/directory/identity-file.ts";
import { readIdentity, tryReadIdentity } from "../../storage/directory/identity.ts";
import type { LockHolder } from "../../storage/directory/lock-holder.ts";
import { acquireLock, type DirectoryLock, lockHolder } from "../../storage/directory/lock.ts";
import type { Inspection } from "../../storage/offline/inspect.ts";
import {
  hasNoNodeData,
  hasOtherNodeFile,
  inspect,
  unsupportedReasonOf,
} from "../../storage/offline/real-directory.ts";
import { parseNodeId } from "../args/values.ts";
import { CommandError, EXIT } from "../exit-codes.ts";
import { sudoUserHost, userDataDirectory } from "./paths.ts";

/**
 * The maximum number of subdirectories of the working directory that are searched for nodes. A
 * directory with more than this is unlikely to be used for node data.
 */
const MAX_SEARCHED_SUBDIRECTORIES = 200;
/** The interval at which a data directory's lock is checked while waiting for its node to exit. */
const EXIT_POLL_INTERVAL_MS = 20;

/** A node whose data directory is on this machine. The node may or may not be running. */
export interface LocalNode extends NodeData {
  readonly directory: string;
  /** The state of the data directory's lock, or null if no process is using the directory. */
  readonly lock: LockState | null;
}

/**
 * A held lock on a data directory. `holder` is null if the process has not recorded its identity.
 */
export type LockState = { readonly holder: LockHolder | null };

/**
 * Returns the nodes in the default locations: this user's state directory, and the services whose
 * data this user may read. Wiped nodes are omitted.
 */
export function listDefaultNodes(machine: HostEnvironment): readonly LocalNode[] {
  const services = listServiceNodes(machine);
  const state = findStateDirectory(machine);
  const userNodes = state === null ? [] : listNodesIn(state, machine, false);
  return [
    ...userNodes.filter(({ directory }) => !includesDirectory(services, directory)),
    ...services.filter(({ directory }) => isReadable(directory)),
  ].filter(
    ({ lock, directory }) => lock !== null || orNull(() => hasNoNodeData(directory)) !== true,
  );
}

/** Returns the nodes that decide which cluster a command addresses. */
export function readOwnNodes(machine: HostEnvironment): readonly OwnNode[] {
  return listOwnNodes(machine, ({ directory }) => readLockState(directory) !== null);
}

/** Returns the nodes that are installed as services, whether or not this user may read them. */
function listServiceNodes(machine: HostEnvironment): readonly LocalNode[] {
  return machine.serviceRoot === undefined
    ? []
    : listNodesIn(serviceDataDirectory(machine), machine, true);
}

/** Returns a node for each directory `state/CLUSTER/ID`. */
function listNodesIn(
  state: string,
  machine: HostEnvironment,
  areServices: boolean,
): readonly LocalNode[] {
  return listNodeDirectories(state, machine, areServices).map((node) => ({
    ...node,
    dataDir: areServices ? node.directory : null,
    lock: readLockState(node.directory),
  }));
}

/** Returns true if one of `nodes` keeps its data in `directory`, possibly under another path. */
function includesDirectory(nodes: readonly LocalNode[], directory: string): boolean {
  return nodes.some((node) => isSameFile(node.directory, directory));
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
  const isInCluster = (node: LocalNode): boolean => (cluster ?? node.cluster) === node.cluster;
  if (!nodes.some(isInCluster))
    for (const { directory } of listServiceNodes(machine).filter(isInCluster))
      checkAccess(directory, false);
  if (nodes.length === 0 && state !== null) checkTreeAccess(state, 1);
  return nodes;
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
  const service = listServiceNodes(machine).find(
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
  const { join } = platformPath(machine);
  const defaultNodes = listDefaultNodes(machine);
  const { workingDirectory } = machine;
  const subdirectories = listDirectories(workingDirectory)
    .slice(0, MAX_SEARCHED_SUBDIRECTORIES)
    .map((name) => join(workingDirectory, name))
    .flatMap((directory) => {
      const numbered = listDirectories(directory).filter((name) => parseNodeId(name).ok);
      return [directory, ...numbered.map((name) => join(directory, name))];
    });
  const recorded = listCustomDirectories(machine).map(({ directory }) => directory);
  const found = [
    ...new Set([workingDirectory, ...subdirectories, ...reportedDirectories, ...recorded]),
  ]
    .filter((directory) => !includesDirectory(defaultNodes, directory))
    .flatMap((directory) => {
      const read = orNull(() => readIdentity(openRealDisk(directory, false)));
      if (read?.ok !== true) return [];
      const { cluster, id } = read.identity;
      const lock = readLockState(directory);
      return read.isCopy && lock === null
        ? []
        : [{ cluster, id, directory, dataDir: directory, lock }];
    });
  const distinct = found.filter(
    ({ directory }, at) => !includesDirectory(found.slice(0, at), directory),
  );
  return [...defaultNodes, ...distinct];
}

/** Returns the nodes of {@link findLocalNodes}, and those of the user who invoked sudo. */
export function findNodesOfBothUsers(machine: HostEnvironment): readonly LocalNode[] {
  const own = findLocalNodes(machine);
  const host = sudoUserHost(machine);
  const others = (host === null ? [] : findLocalNodes(host))
    .filter(({ directory }) => !includesDirectory(own, directory))
    .map((node) => ({ ...node, dataDir: node.directory }));
  return [...own, ...others];
}

/**
 * Returns the lock on a data directory, or null if the directory is not locked or cannot be read.
 */
export function readLockState(directory: string): LockState | null {
  // Ignore errors, because the directory may belong to another user or may just have been deleted.
  return orNull(() => lockHolder(directory));
}

/**
 * Returns the nodes of `cluster` that are running on this machine. Omits a node that runs on
 * another machine and only keeps its data in a shared home directory.
 */
export function filterRunningNodes(
  nodes: readonly LocalNode[],
  cluster: string,
): readonly LocalNode[] {
  return nodes.filter(
    ({ lock, cluster: nodeCluster }) =>
      nodeCluster === cluster &&
      lock !== null &&
      (lock.holder === null || !isOnAnotherMachine(lock.holder)),
  );
}

/**
 * Sends SIGTERM, or SIGKILL if `kill` is set, to the process that holds a node's directory. The PID
 * is looked up again here, because an earlier one may have been reused by now.
 *
 * @throws {CommandError} With exit code 4 if this process cannot signal the node.
 */
export function signalNode({ id, directory }: LocalNode, kill: boolean): void {
  const lock = readLockState(directory);
  if (lock === null) return;
  const prefix = `cannot stop node ${id}: it does not respond, and`;
  const pid = lock.holder?.pid ?? null;
  if (pid === null) {
    throw new CommandError(
      `${prefix} its process cannot be identified, so no signal was sent\n` +
        "If the node runs in a container, run this command in that container or on its host.",
      EXIT.notApplied,
    );
  }
  try {
    process.kill(pid, kill ? "SIGKILL" : "SIGTERM");
  } catch (error) {
    // An error other than EPERM means that the process has exited in the meantime.
    if (toDiskError(error, directory).code !== "EPERM") return;
    throw new CommandError(
      `${prefix} its process belongs to another user\n` +
        advice("To stop it as root:", `sudo kill ${kill ? "-9 " : ""}${pid}`),
      EXIT.notApplied,
    );
  }
}

/**
 * Waits until the node's process has released its data directory. Returns false if `timeoutMs`
 * passes or `signal` is aborted first.
 */
export async function waitForNodeExit(
  node: LocalNode,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<boolean> {
  for (
    let waitedMs = 0;
    waitedMs < timeoutMs && !signal.aborted;
    waitedMs += EXIT_POLL_INTERVAL_MS
  ) {
    if (hasNodeExited(node)) return true;
    await sleep(systemClock, EXIT_POLL_INTERVAL_MS, signal);
  }
  return false;
}

/** Reports whether the process that `lock` describes has released the node's data directory. */
export function hasNodeExited({ lock, directory }: LocalNode): boolean {
  const now = readLockState(directory);
  // A new holder also means that the node has exited, because a service manager may restart it.
  return now === null || (now.holder !== null && now.holder.sinceMs !== lock?.holder?.sinceMs);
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
  for (const node of nodes) {
    const text = node.cluster === cluster ? formatSuspended(node.lock?.holder ?? null) : null;
    if (text !== null) found.set(node.id, text);
  }
  return found;
}

/**
 * Refuses a data directory or backup whose format this version cannot read. Call it before a
 * command locks or changes the directory.
 *
 * @param action - Completes "cannot ...", for example "read /mnt/backup".
 * @throws {CommandError} With exit code 8.
 */
export function checkDataFormat(directory: string, action: string, executable: string): void {
  const reason = unsupportedReasonOf(directory);
  if (reason === null) return;
  throw new CommandError(formatUnsupportedData(action, reason, executable), EXIT.rejected);
}

/**
 * Refuses data directories whose nodes run on other machines, even if the file system does not show
 * their locks. Queries all nodes concurrently, and takes up to 2 s.
 *
 * @param action - Completes "cannot ...", for example "recover". Omit it for starting a node.
 * @throws {CommandError} With exit code 8 if one of the nodes replies.
 */
export async function checkNoRemoteHolder(
  directories: readonly string[],
  action?: string,
): Promise<void> {
  const holders = await Promise.all(directories.map(findRemoteHolder));
  for (const [index, holder] of holders.entries())
    if (holder !== null)
      throw new CommandError(
        formatOtherMachine(holder, directories[index]!, action),
        EXIT.rejected,
      );
}

/**
 * Locks a data directory, so that no node can start while this command changes the directory. Call
 * {@link checkNoRemoteHolder} immediately before.
 *
 * @throws {CommandError} With exit code 8 if another process holds the lock.
 * @throws {DiskFailure} If the lock file cannot be written.
 */
export function lockDataDirectory(directory: string, clock: Clock): DirectoryLock {
  const userNodes = { ...splitUserHost(userAtHost()), pid: process.pid, address: "" };
  const now = { machineBootId: machineBootId(), sinceMs: clock.wallMs() };
  const result = acquireLock(directory, { ...userNodes, ...now });
  if (result.ok) return result.lock;
  const { holder } = result;
  const pid = holder?.pid ?? null;
  const holderName = pid === null ? "another process" : `PID ${pid}`;
  const holderDetails =
    holder === null ? "" : ` on ${holder.host}, since ${formatHourAndMinute(holder.sinceMs)}`;
  throw new CommandError(
    `data directory ${directory} is in use by ${holderName}${holderDetails}\nStop that process, or wait until it has exited, and try again.`,
    EXIT.rejected,
  );
}

/**
 * Returns the error (exit code 8) with which `raft up` reports that `node` already uses a data
 * directory. The last parameter is the node that the user tried to start, if that is another node.
 */
export function directoryInUseError(
  node: LocalNode,
  executable: string,
  { cluster, id }: NodeOfCluster = node,
): CommandError {
  const { directory: path, lock } = node;
  const suggestions = new CommandSuggestions(executable, cluster);
  return new CommandError(
    formatDirectoryLocked(lock?.holder ?? null, { path, cluster, id, suggestions }, node),
    EXIT.rejected,
  );
}

/** Returns the error (exit code 8) for a command that needs the data of a stopped node.
 *  `action` completes "cannot ...", for example "recover". */
export function nodeRunningError(
  action: string,
  node: LocalNode,
  executable: string,
): CommandError {
  const { directory: path, lock, cluster, id } = node;
  const subject = {
    path,
    cluster,
    id,
    suggestions: new CommandSuggestions(executable, cluster),
  };
  return new CommandError(
    formatDirectoryLocked(lock?.holder ?? null, subject, node, action),
    EXIT.rejected,
  );
}

/**
 * Returns the node or backup in `directory`, or null if the directory contains no raft data.
 *
 * @param fallback - The cluster and node ID to assume if the identity file cannot be read.
 */
export function readLocalNode(directory: string, fallback: NodeOfCluster): LocalNode | null {
  const data = tryInspect(directory);
  if (data === null) return null;
  const isIdentityIntact = data.identity !== null || data.unsupportedReason !== null;
  if (!isIdentityIntact && !hasOtherNodeFile(directory)) return null;
  const { cluster, id } = data.identity ?? fallback;
  // Ignore the lock of a backup, because a backup stays consistent while entries are added to it.
  const lock = data.isBackup ? null : readLockState(directory);
  return { cluster, id, directory, dataDir: directory, lock };
}

/** Returns a summary of a data directory, or null if it has no raft data or cannot be read. */
export function tryInspect(directory: string): Inspection | null {
  return orNull(() => inspect(directory));
}

/**
 * Returns the IDs of the initial voters that a data directory records, or null if its cluster has
 * not been bootstrapped.
 */
export function readInitialVoters(directory: string): readonly NodeId[] | null {
  return readLocalIdentity(directory)?.bootstrapRecord?.initialMembers.map(({ id }) => id) ?? null;
}

/**
 * Reads the identity file of a data directory. Returns null if the file is missing or unreadable.
 */
export function readLocalIdentity(directory: string): Identity | null {
  return orNull(() => tryReadIdentity(openRealDisk(directory, false)));
}
