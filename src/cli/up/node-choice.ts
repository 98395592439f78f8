/** Decides which of the nodes on this machine a `raft up` command refers to. */

import { basename, dirname, join } from "node:path";
import { shellQuote } from "../../base/text.ts";
import type { NodeId } from "../../base/types.ts";
import { advice } from "../../diagnostics/format.ts";
import { defaultCluster, LOCAL_CLUSTER } from "../../lookup/cluster-choice.ts";
import { listOwnRecords } from "../../lookup/custom-directories.ts";
import { findKey } from "../../lookup/key-file.ts";
import { candidateClusters, listOwnNodes, type OwnNode } from "../../lookup/own-nodes.ts";
import {
  absolutePath,
  findStateDirectory,
  type HostEnvironment,
  serviceDataDirectory,
} from "../../lookup/paths.ts";
import { orNull } from "../../os/disk.ts";
import { fileIdentity, isSameFile, listDirectories } from "../../os/file-system.ts";
import { openRealDisk } from "../../os/real-disk.ts";
import { IDENTITY_FILE } from "../../storage/directory/files.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import type { CommandContext } from "../command.ts";
import { CommandError, EXIT, UsageError } from "../exit-codes.ts";
import { checkDataFormat, readLocalIdentity, readLockState } from "../host/local-nodes.ts";
import { isUserDataDirectory, userDataDirectory } from "../host/paths.ts";
import { hasOptionsFile, readOptionsFile, type StoredOptions } from "./options-file.ts";

/** A node, which need not exist yet. */
export interface ChosenNode {
  readonly cluster: string;
  /** The ID of the node, or null for all nodes of `raft up --local`. */
  readonly id: NodeId | null;
  /** The data directory or, for `--local`, the parent of the data directories. */
  readonly directory: string;
}

/**
 * Returns this user's existing node with the given ID, as far as the options permit, or else a new
 * node in the default location. Returns null if there is no default location.
 *
 * @throws {UsageError} If several nodes match.
 * @throws {CommandError} If the node's data directory has disappeared (`DATA_DIR_MISSING`).
 */
export function chooseNode(
  id: NodeId | null,
  args: ArgumentReader,
  context: CommandContext,
): ChosenNode | null {
  const { machine } = context;
  // Read the cluster name from the key file. Ignore an invalid file here, because the chosen node
  // may remember another one. If the node does use this file, its start reports the error.
  const keyCluster = orNull(() => findKey(args.text("key-file"), machine))?.key.cluster ?? null;
  const named = args.text("cluster") ?? (args.text("key-file") === null ? null : keyCluster);
  const cluster =
    named ?? keyCluster ?? (id === null ? LOCAL_CLUSTER : defaultCluster([], machine));
  const specifiedDirectory = args.text("data-dir");
  if (specifiedDirectory !== null) {
    const directory = absolutePath(machine, specifiedDirectory);
    const owner = hasOptionsFile(directory) ? readLocalIdentity(directory) : null;
    return { cluster: args.text("cluster") ?? owner?.cluster ?? cluster, id, directory };
  }
  if (findStateDirectory(machine) === null) return null;
  const matching = listUserNodes(id, machine).filter((node) => {
    if (node.cluster === cluster) return true;
    if (named !== null) return false;
    // It is normal to try the demo before starting a real cluster. The user means a node of the
    // demo only if that node is missing while the others run.
    const isMissing = readLockState(node.directory) === null && hasRunningSibling(node);
    if (node.cluster === LOCAL_CLUSTER && !isMissing) return false;
    // A key file may name a different cluster than this node's. The node then still matches only if
    // the user had chosen its cluster name explicitly.
    return keyCluster === null || hasChosenCluster(node);
  });
  const clusters = candidateClusters(matching, []);
  const nodes = matching.filter((node) => clusters.includes(node.cluster));
  // Never guess a node whose options are unknown, because it might start without its cluster key.
  const known = nodes.find(
    (node) => hasOptionsFile(node.directory) || readLocalClusterOptions(node) !== null,
  );
  if (known === undefined) {
    const directory = userDataDirectory(machine, cluster, id);
    const isNew = !hasOptionsFile(directory) && readLocalIdentity(directory) === null;
    if (isNew) checkNoDataIsMissing(id, named, context);
    return { cluster, id, directory };
  }
  if (nodes.length === 1) return known;
  const commands = nodes.map((node) => formatStartCommand(node, context));
  throw new UsageError(
    `cannot tell which node to start, because this machine has more than one node ${id}\n` +
      advice("Choose one:", ...commands.toSorted()),
    false,
  );
}

/**
 * Returns the options with which a node of `raft up --local` starts by itself, or null for any
 * other node. It stays unreachable for other machines, as before. The TCP ports belong to the whole
 * cluster, so it opens none.
 */
export function readLocalClusterOptions(node: ChosenNode): StoredOptions | null {
  const { cluster, id, directory } = node;
  const shared = basename(directory) === String(id) ? readOptionsFile(dirname(directory)) : null;
  if (shared === null || typeof shared === "string") return null;
  if (shared.id !== null || shared.cluster !== cluster) return null;
  // The file outlasts a wipe of all nodes, after which the name is free for any other cluster.
  if (readLocalIdentity(directory) === null && !hasRunningSibling(node)) return null;
  const keyFile = shared.options["key-file"];
  const options = { cluster, listen: "127.0.0.1", ...(keyFile && { "key-file": keyFile }) };
  return { ...shared, id, options };
}

/** Reports whether a node runs in any directory beside this node's, as those of `--local` do. */
function hasRunningSibling({ directory }: Pick<ChosenNode, "directory">): boolean {
  const parent = dirname(directory);
  return listDirectories(parent).some((name) => readLockState(join(parent, name)) !== null);
}

/** Returns a command that selects a single node, whatever other nodes this machine has. */
export function formatStartCommand(
  { cluster, id, directory }: ChosenNode,
  { executable, machine }: CommandContext,
): string {
  const command = `${executable} up --id ${id} --cluster ${cluster}`;
  if (isUserDataDirectory(machine, directory, cluster, id)) return command;
  return `${command} --data-dir ${shellQuote(directory, machine.platform)}`;
}

/** Reports whether a systemd unit keeps its data in the directory of this node. */
export function belongsToUnit(
  { cluster, id, directory }: ChosenNode,
  machine: HostEnvironment,
): boolean {
  return id !== null && isSameFile(directory, serviceDataDirectory(machine, cluster, id));
}

/**
 * Refuses to replace a node whose disk may merely not be mounted. The new node would lack the data
 * and the cluster key, and several such nodes would bootstrap a second cluster.
 *
 * @param named - The cluster that the options name, or null.
 */
function checkNoDataIsMissing(
  id: NodeId | null,
  named: string | null,
  { machine, executable }: CommandContext,
): void {
  for (const record of listOwnRecords(machine)) {
    const { cluster, directory, file } = record;
    const isMeant = named === null ? cluster !== LOCAL_CLUSTER : cluster === named;
    if (record.id !== id || !isMeant || belongsToUnit(record, machine)) continue;
    const isWiped =
      hasOptionsFile(directory) && fileIdentity(join(directory, IDENTITY_FILE)) === null;
    if (isWiped || readLocalIdentity(directory) !== null) continue;
    checkDataFormat(directory, `use the data directory ${directory}`, executable);
    const message = advice(
      `cannot start node ${id} of cluster "${cluster}", because its data in ${directory} is missing or unreadable (DATA_DIR_MISSING)\n` +
        "If its disk is not mounted, mount it. If you have moved the data, add --data-dir DIR. To start an empty node instead, first make raft forget that directory:",
      `${machine.platform === "win32" ? "del" : "rm"} ${shellQuote(file, machine.platform)}`,
    );
    throw new CommandError(message, EXIT.rejected);
  }
}

/**
 * Lists the nodes with this ID that the user starts by hand. A node that has run in its default
 * directory hides any copy of itself elsewhere, such as a trial restore, even after a wipe.
 */
function listUserNodes(id: NodeId | null, machine: HostEnvironment): readonly OwnNode[] {
  const homeOf = ({ cluster }: OwnNode): string => userDataDirectory(machine, cluster, id);
  const nodes = listOwnNodes(machine, () => false).filter(
    (node) => node.id === id && !belongsToUnit(node, machine),
  );
  const moved = nodes.filter(
    (node) => node.directory !== homeOf(node) && hasLeft(node, homeOf(node)),
  );
  const atHome = nodes.filter(
    (node) =>
      node.directory === homeOf(node) && !moved.some(({ cluster }) => cluster === node.cluster),
  );
  return [...atHome, ...moved];
}

/** Reports whether a node's default directory has no log, and the node has since been a member
 *  elsewhere. */
function hasLeft({ identity }: OwnNode, home: string): boolean {
  const atHome = readLocalIdentity(home);
  if (atHome === null && !hasOptionsFile(home)) return true;
  if (identity?.member !== true || (atHome !== null && atHome.bootstrapRecord !== null))
    return false;
  // The last change of a directory without an identity was its wipe.
  const leftMs = atHome?.lastUsedMs ?? orNull(() => openRealDisk(home, false).modifiedMs("."));
  return leftMs !== null && identity.lastUsedMs > leftMs;
}

/** Reports whether an option selected the node's cluster, or may have if the file is corrupt. */
function hasChosenCluster({ directory }: OwnNode): boolean {
  const stored = readOptionsFile(directory);
  if (stored === null) return false;
  return typeof stored === "string" || "cluster" in stored.options || "key-file" in stored.options;
}
