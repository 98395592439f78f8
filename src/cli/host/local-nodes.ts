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
  maybeStateDirectory,
  pathRules,
  type Machine,
  serviceDataDirectory,
  usualDirectory,
} from "./paths.ts";

/** So many directories of a working directory: whoever has more there keeps no nodes in it. */
const LOOKED_INTO_MAX = 200;
/** How often a lock is looked at whose node ends. */
const ENDED_POLL_MS = 20;

export interface NodeHere extends NodeOfCluster {
  readonly directory: string;
  /** The same, where it must be typed; null: it is the usual place. */
  readonly dataDir: string | null;
  /** Who runs it now; null: nobody. */
  readonly held: Held | null;
}

/** A directory is in use, perhaps by somebody who left no word. */
export type Held = { readonly holder: LockHolder | null };

/** Returns the nodes in this user's state directory and the services whose data this user may read,
 *  by cluster and ID. Wiped nodes are left out. */
export function nodesSeen(machine: Machine): readonly NodeHere[] {
  const services = servicesOf(machine);
  const state = maybeStateDirectory(machine);
  const own = state === null ? [] : nodesIn(state, machine, false);
  return [
    ...own.filter(({ directory }) => !includesDirectory(services, directory)),
    ...services.filter(({ directory }) => isReadable(directory)),
  ].filter(
    ({ held, directory }) => held !== null || orNull(() => hasNoNodeData(directory)) !== true,
  );
}

/** Returns the nodes that are installed as services, whether or not this user may read them. */
function servicesOf(machine: Machine): readonly NodeHere[] {
  return machine.serviceRoot === undefined
    ? []
    : nodesIn(serviceDataDirectory(machine), machine, true);
}

/** Returns a node for each directory `state/CLUSTER/ID`. */
function nodesIn(state: string, machine: Machine, areServices: boolean): readonly NodeHere[] {
  const { join } = pathRules(machine);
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
          return { cluster, id, directory, dataDir, held: heldBy(directory) };
        }),
    );
}

/** Returns true if one of `nodes` keeps its data in `directory`, possibly under another path. */
function includesDirectory(nodes: readonly NodeHere[], directory: string): boolean {
  return nodes.some((node) => isSameFile(node.directory, directory));
}

/** The same as `nodesSeen`, for commands about data. Throws DiskFailure if there is no node of
 *  `cluster` (null: of any cluster) except in directories that this user may not read. */
export function nodesHere(machine: Machine, cluster: string | null = null): readonly NodeHere[] {
  const nodes = nodesSeen(machine);
  const state = maybeStateDirectory(machine);
  const isMeant = (node: NodeHere): boolean => (cluster ?? node.cluster) === node.cluster;
  if (!nodes.some(isMeant))
    for (const { directory } of servicesOf(machine).filter(isMeant)) checkAccess(directory, false);
  if (nodes.length === 0 && state !== null) refuseHidden(state, 1);
  return nodes;
}

/** Returns the directory in which a command creates a node's data by default: the service's, if
 *  that node is installed as one. Throws as `usualDirectory` does. */
export function defaultDirectory(machine: Machine, cluster: string, id: NodeId): string {
  const service = servicesOf(machine).find((node) => node.cluster === cluster && node.id === id);
  return service?.directory ?? usualDirectory(machine, cluster, id);
}

/** Throws DiskFailure when this user may not read that directory, or one so many levels below it:
 *  there may be a node in it. */
export function refuseHidden(directory: string, levels: number): void {
  for (const path of [directory, join(directory, IDENTITY_FILE)]) checkAccess(path, false);
  if (levels === 0) return;
  for (const name of listDirectories(directory)) refuseHidden(join(directory, name), levels - 1);
}

/** What `nodesSeen` finds, and the ones whose data people keep where they work: in the working
 *  directory, in one below it, or one further down, as `--local N --data-dir DIR` has them. `told`:
 *  where nodes say that they have theirs, here or elsewhere. */
export function nodesNear(machine: Machine, told: readonly string[] = []): readonly NodeHere[] {
  const { join } = pathRules(machine);
  const usual = nodesSeen(machine);
  const { workingDirectory } = machine;
  const below = listDirectories(workingDirectory)
    .slice(0, LOOKED_INTO_MAX)
    .map((name) => join(workingDirectory, name))
    .flatMap((directory) => {
      const numbered = listDirectories(directory).filter((name) => parseNodeId(name).ok);
      return [directory, ...numbered.map((name) => join(directory, name))];
    });
  const found = [...new Set([workingDirectory, ...below, ...told])]
    .filter((directory) => !includesDirectory(usual, directory))
    .flatMap((directory) => {
      const identity = identityOf(directory);
      if (identity === null) return [];
      const { cluster, id } = identity;
      return [{ cluster, id, directory, dataDir: directory, held: heldBy(directory) }];
    });
  return [...usual, ...found];
}

/** Who runs on this directory now; null when nobody does, or nobody can tell. */
export function heldBy(directory: string): Held | null {
  // Directories of others, or that vanish meanwhile, are not there for these questions.
  return orNull(() => lockHolder(directory));
}

/** The nodes of that cluster that run on this machine, not those that only have their data in a
 *  home that it shares. */
export function nodesRunning(here: readonly NodeHere[], cluster: string): readonly NodeHere[] {
  return here.filter(
    ({ held, cluster: of }) =>
      of === cluster && held !== null && (held.holder === null || !isElsewhere(held.holder)),
  );
}

/**
 * Sends SIGTERM, or SIGKILL if `kill` is set, to the process that holds a node's directory. The PID
 * is looked up again here, because an earlier one may have been reused by now.
 *
 * @throws {CommandError} With exit code 4 if this process cannot signal the node.
 */
export function signalNode({ id, directory }: NodeHere, kill: boolean): void {
  const held = heldBy(directory);
  if (held === null) return;
  const failed = `cannot stop node ${id}: it does not respond, and`;
  const pid = held.holder?.pid ?? null;
  if (pid === null) {
    throw new CommandError(
      `${failed} its process cannot be identified, so no signal was sent\n` +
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
      `${failed} its process belongs to another user\n` +
        advice("To stop it as root:", `sudo kill ${kill ? "-9 " : ""}${pid}`),
      4,
    );
  }
}

/** Waits until the process that holds a directory has let go of it; false: it did not in time. */
export async function hasEnded(
  { held, directory }: NodeHere,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<boolean> {
  const sinceMs = held?.holder?.sinceMs;
  for (let waitedMs = 0; waitedMs < timeoutMs && !signal.aborted; waitedMs += ENDED_POLL_MS) {
    const now = heldBy(directory);
    // Whoever keeps nodes running may have started the next one.
    if (now === null || (now.holder !== null && now.holder.sinceMs !== sinceMs)) return true;
    await sleep(systemClock, ENDED_POLL_MS, signal);
  }
  return false;
}

/** The nodes of that cluster that are suspended on this machine, and how each is woken. */
export function suspendedHere(
  here: readonly NodeHere[],
  cluster: string,
): ReadonlyMap<NodeId, string> {
  const found = new Map<NodeId, string>();
  for (const node of here) {
    const text = node.cluster === cluster ? suspendedText(node.held?.holder ?? null) : null;
    if (text !== null) found.set(node.id, text);
  }
  return found;
}

/** Takes the lock on a directory for this command. Throws a CommandError (exit 8) or
 *  DiskFailure. */
export function lockOn(directory: string, clock: Clock): DirectoryLock {
  const own = { ...splitUserHost(userAtHost()), pid: process.pid, address: "" };
  const now = { machineBootId: machineBootId(), sinceMs: clock.wallMs() };
  const taken = acquireLock(directory, { ...own, ...now });
  if (taken.ok) return taken.lock;
  const { holder } = taken;
  const pid = holder?.pid ?? null;
  const by = pid === null ? "another process" : `PID ${pid}`;
  const where =
    holder === null ? "" : ` on ${holder.host}, since ${formatHourAndMinute(holder.sinceMs)}`;
  throw new CommandError(
    `data directory ${directory} is in use by ${by}${where}\nStop that process, or wait until it has exited, and try again.`,
    8,
  );
}

/** A CommandError (exit 8) with the sentence that `raft up` says when the directory is taken.
 *  `wanted`: what was to run there, if that is another one. */
export function takenError(
  node: NodeHere,
  executable: string,
  { cluster, id }: NodeOfCluster = node,
): CommandError {
  const { directory: path, held } = node;
  const hints = new Hints(executable, clusterFlag(cluster));
  return new CommandError(
    heldSentence(held?.holder ?? null, { path, cluster, id, hints }, node),
    8,
  );
}

/** Returns the error (exit code 8) for a command that needs the data of a stopped node.
 *  `action` completes "cannot ...", for example "recover". */
export function runningError(action: string, node: NodeHere, executable: string): CommandError {
  const { directory: path, held, cluster, id } = node;
  const refused = { path, cluster, id, hints: new Hints(executable, clusterFlag(cluster)) };
  return new CommandError(heldSentence(held?.holder ?? null, refused, node, action), 8);
}

/** The node of any directory, `otherwise` when the file that says whose it is cannot be read;
 *  null when the directory holds nothing of ours. */
export function nodeSeenIn(directory: string, otherwise: NodeOfCluster): NodeHere | null {
  const data = dataOf(directory);
  if (data === null) return null;
  const { cluster, id } = data.identity ?? otherwise;
  // What a backup holds is whole also while more is added.
  const held = data.isBackup ? null : heldBy(directory);
  return { cluster, id, directory, dataDir: directory, held };
}

/** What a node's directory holds; null: nothing, or nothing that can be read. */
export function dataOf(directory: string): Inspection | null {
  return orNull(() => inspect(directory));
}

/** Where nodes of that cluster (null: of any) were met last, as nodes of this machine remember
 *  it. */
export function rememberedAddresses(
  nodes: readonly NodeHere[],
  cluster: string | null,
): readonly Address[] {
  const texts = nodes
    .filter((node) => (cluster ?? node.cluster) === node.cluster)
    .flatMap((node) => Object.values(identityOf(node.directory)?.addresses ?? {}));
  return [...new Set(texts)].flatMap((text) => parseAddress(text) ?? []);
}

/** With whom the node of that directory was founded; null: it was not. */
export function foundersIn(directory: string): readonly NodeId[] | null {
  return identityOf(directory)?.founding?.founders.map(({ id }) => id) ?? null;
}

/** Who a directory says that it is; null: nothing of ours, or unreadable. */
export function identityOf(directory: string): Identity | null {
  return orNull(() => tryReadIdentity(openRealDisk(directory, false)));
}
