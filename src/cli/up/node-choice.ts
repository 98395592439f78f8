/** Decides which of the nodes on this machine a `raft up` command refers to. */

import { shellQuote } from "../../base/text.ts";
import type { NodeId } from "../../base/types.ts";
import { advice } from "../../diagnostics/format.ts";
import { defaultCluster, LOCAL_CLUSTER } from "../../lookup/cluster-choice.ts";
import { findKey } from "../../lookup/key-file.ts";
import { candidateClusters, listOwnNodes, type OwnNode } from "../../lookup/own-nodes.ts";
import {
  absolutePath,
  findStateDirectory,
  type HostEnvironment,
  serviceDataDirectory,
} from "../../lookup/paths.ts";
import { orNull } from "../../os/disk.ts";
import { isSameFile } from "../../os/file-system.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import type { CommandContext } from "../command.ts";
import { UsageError } from "../exit-codes.ts";
import { readLocalIdentity } from "../host/local-nodes.ts";
import { isUserDataDirectory, userDataDirectory } from "../host/paths.ts";
import { hasOptionsFile, readOptionsFile } from "./options-file.ts";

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
 */
export function chooseNode(
  id: NodeId | null,
  args: ArgumentReader,
  context: CommandContext,
): ChosenNode | null {
  const { machine } = context;
  // An unusable key file is reported later, if the node turns out to need it.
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
    if (named !== null || node.cluster === LOCAL_CLUSTER) return false;
    // A key file that was added since the last start replaces a default name, but not a chosen one.
    return keyCluster === null || hasChosenCluster(node);
  });
  const clusters = candidateClusters(matching, []);
  const nodes = matching.filter((node) => clusters.includes(node.cluster));
  // Never guess a node whose options are unknown, because it might start without its cluster key.
  const known = nodes.find(({ directory }) => hasOptionsFile(directory));
  if (known === undefined)
    return { cluster, id, directory: userDataDirectory(machine, cluster, id) };
  if (nodes.length === 1) return known;
  const commands = nodes.map((node) => formatStartCommand(node, context));
  throw new UsageError(
    `cannot tell which node to start, because this machine has more than one node ${id}\n` +
      advice("Choose one:", ...commands.toSorted()),
    false,
  );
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
 * Lists the nodes with this ID that the user starts by hand. A node that has run in its default
 * directory hides any copy of itself elsewhere, such as a trial restore, even after a wipe.
 */
function listUserNodes(id: NodeId | null, machine: HostEnvironment): readonly OwnNode[] {
  return listOwnNodes(machine, () => false).filter((node) => {
    if (node.id !== id || belongsToUnit(node, machine)) return false;
    const home = userDataDirectory(machine, node.cluster, id);
    return node.directory === home || (!hasOptionsFile(home) && readLocalIdentity(home) === null);
  });
}

/** Reports whether an option selected the node's cluster, or may have if the file is corrupt. */
function hasChosenCluster({ directory }: OwnNode): boolean {
  const stored = readOptionsFile(directory);
  if (stored === null) return false;
  return typeof stored === "string" || "cluster" in stored.options || "key-file" in stored.options;
}
