/** The nodes whose data lies on this machine: whether they run, and what they hold. */

import { join } from "node:path";
import { type Address, parseAddress, splitUserHost } from "../../base/hosts.ts";
import type { NodeId } from "../../base/types.ts";
import { clusterFlag, Hints } from "../../diagnostics/command-suggestions.ts";
import {
  heldSentence,
  isElsewhere,
  type NodeOfCluster,
  suspendedText,
} from "../../diagnostics/directory-errors.ts";
import { advice } from "../../diagnostics/format.ts";
import { type Clock, sleep, systemClock, formatHourAndMinute } from "../../os/clock.ts";
import { orNull, toDiskError } from "../../os/disk.ts";
import {
  checkAccess,
  isReadable,
  isSameFile,
  listDirectories,
  machineBootId,
  openRealDisk,
} from "../../os/file-system.ts";
import { userAtHost } from "../../os/host.ts";
import {
  IDENTITY_FILE,
  tryReadIdentity,
  hasNoNodeData,
  type Identity,
} from "../../storage/directory/identity.ts";
import {
  acquireLock,
  type DirectoryLock,
  lockHolder,
  type LockHolder,
} from "../../storage/directory/lock.ts";
import { inspect, type Inspection } from "../../storage/offline/inspect.ts";
import { parseClusterName, parseNodeId } from "../args/values.ts";
import { CommandError } from "../exit-codes.ts";
import {
  findStateDirectory,
  platformPath,
  type HostEnvironment,
  serviceDataDirectory,
  userDataDirectory,
} from "./paths.ts";

/** So many directories of a working directory: whoever has more there keeps no nodes in it. */
const MAX_SEARCHED_SUBDIRECTORIES = 200;
/** How often a lock is looked at whose node ends. */
const EXIT_POLL_INTERVAL_MS = 20;

export interface LocalNode extends NodeOfCluster {
  readonly directory: string;
  /** The same, where it must be typed; null: it is the usual place. */
  readonly dataDir: string | null;
  /** Who runs it now; null: nobody. */
  readonly lock: LockState | null;
}

/** A directory is in use, perhaps by somebody who left no word. */
export type LockState = { readonly holder: LockHolder | null };

/** Returns the nodes in this user's state directory and the services whose data this user may read,
 *  by cluster and ID. Wiped nodes are left out. */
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
  const { join } = platformPath(machine);
  return listDirectories(state)
    .filter((cluster) => parseClusterName(cluster).ok)
    .flatMap((cluster) =>
      listDirectories(join(state, cluster), areServices)
        .flatMap((name) => {
          const id = parseNodeId(name);
          return id.ok ? [id.value] : [];
        })
        .toSorted((a, b) => a - b)
        .map((id) => {
          const directory = join(state, cluster, String(id));
          const dataDir = areServices ? directory : null;
          return { cluster, id, directory, dataDir, lock: readLockState(directory) };
        }),
    );
}

/** Returns true if one of `nodes` keeps its data in `directory`, possibly under another path. */
function includesDirectory(nodes: readonly LocalNode[], directory: string): boolean {
  return nodes.some((node) => isSameFile(node.directory, directory));
}

/** The same as `listDefaultNodes`, for commands about data. Throws DiskFailure if there is no node of
 *  `cluster` (null: of any cluster) except in directories that this user may not read. */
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

/** Returns the directory in which a command creates a node's data by default: the service's, if
 *  that node is installed as one. Throws as `userDataDirectory` does. */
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

/** Throws DiskFailure when this user may not read that directory, or one so many levels below it:
 *  there may be a node in it. */
export function checkTreeAccess(directory: string, levels: number): void {
  for (const path of [directory, join(directory, IDENTITY_FILE)]) checkAccess(path, false);
  if (levels === 0) return;
  for (const name of listDirectories(directory)) checkTreeAccess(join(directory, name), levels - 1);
}

/** What `listDefaultNodes` finds, and the ones whose data people keep where they work: in the working
 *  directory, in one below it, or one further down, as `--local N --data-dir DIR` has them. `reportedDirectories`:
 *  where nodes say that they have theirs, here or elsewhere. */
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
  const found = [...new Set([workingDirectory, ...subdirectories, ...reportedDirectories])]
    .filter((directory) => !includesDirectory(defaultNodes, directory))
    .flatMap((directory) => {
      const identity = readLocalIdentity(directory);
      if (identity === null) return [];
      const { cluster, id } = identity;
      return [{ cluster, id, directory, dataDir: directory, lock: readLockState(directory) }];
    });
  return [...defaultNodes, ...found];
}

/** Who runs on this directory now; null when nobody does, or nobody can tell. */
export function readLockState(directory: string): LockState | null {
  // Directories of others, or that vanish meanwhile, are not there for these questions.
  return orNull(() => lockHolder(directory));
}

/** The nodes of that cluster that run on this machine, not those that only have their data in a
 *  home that it shares. */
export function filterRunningNodes(
  nodes: readonly LocalNode[],
  cluster: string,
): readonly LocalNode[] {
  return nodes.filter(
    ({ lock, cluster: nodeCluster }) =>
      nodeCluster === cluster &&
      lock !== null &&
      (lock.holder === null || !isElsewhere(lock.holder)),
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
      4,
    );
  }
  try {
    process.kill(pid, kill ? "SIGKILL" : "SIGTERM");
  } catch (error) {
    // Any other error means that the process has exited in the meantime.
    if (toDiskError(error, directory).code !== "EPERM") return;
    throw new CommandError(
      `${prefix} its process belongs to another user\n` +
        advice("To stop it as root:", `sudo kill ${kill ? "-9 " : ""}${pid}`),
      4,
    );
  }
}

/** Waits until the process that holds a directory has let go of it; false: it did not in time. */
export async function waitForNodeExit(
  { lock, directory }: LocalNode,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<boolean> {
  const sinceMs = lock?.holder?.sinceMs;
  for (
    let waitedMs = 0;
    waitedMs < timeoutMs && !signal.aborted;
    waitedMs += EXIT_POLL_INTERVAL_MS
  ) {
    const now = readLockState(directory);
    // Whoever keeps nodes running may have started the next one.
    if (now === null || (now.holder !== null && now.holder.sinceMs !== sinceMs)) return true;
    await sleep(systemClock, EXIT_POLL_INTERVAL_MS, signal);
  }
  return false;
}

/** The nodes of that cluster that are suspended on this machine, and how each is woken. */
export function describeSuspendedNodes(
  nodes: readonly LocalNode[],
  cluster: string,
): ReadonlyMap<NodeId, string> {
  const found = new Map<NodeId, string>();
  for (const node of nodes) {
    const text = node.cluster === cluster ? suspendedText(node.lock?.holder ?? null) : null;
    if (text !== null) found.set(node.id, text);
  }
  return found;
}

/** Takes the lock on a directory for this command. Throws a CommandError (exit 8) or
 *  DiskFailure. */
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
    8,
  );
}

/** A CommandError (exit 8) with the sentence that `raft up` says when the directory is taken.
 *  `wanted`: what was to run there, if that is another one. */
export function directoryInUseError(
  node: LocalNode,
  executable: string,
  { cluster, id }: NodeOfCluster = node,
): CommandError {
  const { directory: path, lock } = node;
  const hints = new Hints(executable, clusterFlag(cluster));
  return new CommandError(
    heldSentence(lock?.holder ?? null, { path, cluster, id, hints }, node),
    8,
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
  const subject = { path, cluster, id, hints: new Hints(executable, clusterFlag(cluster)) };
  return new CommandError(heldSentence(lock?.holder ?? null, subject, node, action), 8);
}

/** The node of any directory, `fallback` when the file that says whose it is cannot be read;
 *  null when the directory holds nothing of ours. */
export function readLocalNode(directory: string, fallback: NodeOfCluster): LocalNode | null {
  const data = tryInspect(directory);
  if (data === null) return null;
  const { cluster, id } = data.identity ?? fallback;
  // What a backup holds is whole also while more is added.
  const lock = data.isBackup ? null : readLockState(directory);
  return { cluster, id, directory, dataDir: directory, lock };
}

/** What a node's directory holds; null: nothing, or nothing that can be read. */
export function tryInspect(directory: string): Inspection | null {
  return orNull(() => inspect(directory));
}

/** Where nodes of that cluster (null: of any) were met last, as nodes of this machine remember
 *  it. */
export function savedPeerAddresses(
  nodes: readonly LocalNode[],
  cluster: string | null,
): readonly Address[] {
  const texts = nodes
    .filter((node) => (cluster ?? node.cluster) === node.cluster)
    .flatMap((node) => Object.values(readLocalIdentity(node.directory)?.addresses ?? {}));
  return [...new Set(texts)].flatMap((text) => parseAddress(text) ?? []);
}

/** With whom the node of that directory was founded; null: it was not. */
export function readInitialVoters(directory: string): readonly NodeId[] | null {
  return readLocalIdentity(directory)?.bootstrapRecord?.initialMembers.map(({ id }) => id) ?? null;
}

/** Who a directory says that it is; null: nothing of ours, or unreadable. */
export function readLocalIdentity(directory: string): Identity | null {
  return orNull(() => tryReadIdentity(openRealDisk(directory, false)));
}
