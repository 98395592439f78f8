/** Keeps an empty node from hiding data that this machine has under another ID, name or path. */

import { dirname } from "node:path";
import { formatNodes } from "../../base/lists.ts";
import { shellQuote } from "../../base/text.ts";
import type { StoredNode } from "../../diagnostics/messages/membership.ts";
import { isSameFile } from "../../base/os/file-system.ts";
import { serviceNameOf } from "../../diagnostics/command-suggestions.ts";
import { formatNodeFlags, formatWipeCommand } from "../../diagnostics/directory-errors.ts";
import { advice, formatDayAndTime, formatEntryCount, lines } from "../../diagnostics/format.ts";
import { DEFAULT_DEMO_CLUSTER } from "../../client/lookup/cluster-choice.ts";
import { absolutePath, type HostEnvironment } from "../../client/lookup/paths.ts";
import { variableOf } from "../../client/lookup/variables.ts";
import { findRemoteHolder } from "../../node/remote-holder.ts";
import type { LocalMember } from "../../node/types.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import { type CommandContext, formatCommandLine } from "../command.ts";
import { CommandError, EXIT } from "../exit-codes.ts";
import type { LocalNode } from "../../client/lookup/node-scan.ts";
import { filterRunningNodes, findLocalNodes, findNodesOfBothUsers } from "../host/local-nodes.ts";
import {
  readInitialVoters,
  readLocalIdentity,
  readLockState,
  tryInspect,
} from "../host/node-data.ts";
import { suggestSaveDirectory } from "../host/save-directory.ts";
import type { Logger } from "../output/logger.ts";
import { belongsToUnit, hasAbsoluteDataDir } from "./existing-data.ts";
import type { NodeSettings, UpSettings } from "./node-options.ts";
import type { UpOption } from "./options.ts";

/** The maximum number of stopped nodes that a message lists. */
const MAX_LISTED_NODES = 9;

/**
 * Warns of this machine's stopped nodes that have data, if the nodes that are about to start have
 * none and may bootstrap a cluster. The user may have meant to continue with that data.
 *
 * @throws {CommandError} With exit code 8 if this start would create a data directory although a
 *   stopped node has the same ID, and the user has not chosen between the two.
 */
export async function checkOtherData(
  args: ArgumentReader<UpOption>,
  { nodes, isParent, isChild, keyPath }: UpSettings,
  log: Logger,
  context: CommandContext,
): Promise<void> {
  if (isChild || !nodes.every(isEmpty)) return;
  const { machine } = context;
  const [{ id, key, dataDir }] = nodes;
  const stopped = await findStoppedNodes(nodes[0], machine);
  const subject = `${formatNodes(nodes.map((node) => node.id))} of cluster "${key.cluster}"`;
  // A key file contains the name of its cluster.
  const namesCluster =
    args.text("cluster") !== null || (args.text("key-file") !== null && keyPath !== null);
  const isChosen = isParent || args.text("data-dir") !== null;
  const sameId = stopped.filter(
    (node) => node.id === id && (!namesCluster || node.cluster === key.cluster),
  );
  if (!isChosen && sameId.length > 0 && readLocalIdentity(dataDir) === null) {
    const sameName = sameId.filter((node) => node.cluster === key.cluster);
    const copies: string[] = [];
    const wipeCommands = sameName.map((node) => {
      const copy = suggestSaveDirectory(`old-node-${id}`, machine, copies);
      copies.push(copy);
      return `${describeStored(node, args, context).wipeCommand} --save-old ${copy}`;
    });
    const message = lines(
      `cannot tell which node ${id} to start, because this machine has data for a node ${id} elsewhere`,
      ...formatNodeList(sameId),
      advice(
        "To continue with that data, start its node as you did before:",
        ...sameId.map((node) => describeStored(node, args, context).startCommand),
      ),
      sameName.length === 0
        ? advice(
            `To start a new, empty ${subject} instead:`,
            `${formatCommandLine(context)} --cluster ${key.cluster}`,
          )
        : advice(
            `To start a new, empty ${subject} instead, first move its old data aside:`,
            ...wipeCommands,
          ),
    );
    throw new CommandError(message, EXIT.rejected);
  }
  // With -d, the background process logs the warnings below, and this process shows that log.
  if (args.isEnabled("detach")) return;
  // The node itself reports a member that keeps it from bootstrapping.
  const insists = insistsOnDirectory(args, nodes[0], machine);
  if (!insists && stopped.some((node) => node.cluster === key.cluster)) {
    const path = args.isOnCommandLine("data-dir") ? args.text("data-dir") : null;
    if (path === null || hasAbsoluteDataDir(args, machine)) return;
    const message = lines(
      `the relative --data-dir ${shellQuote(path)} means ${absolutePath(machine, path)}, which has no log`,
      `No cluster is bootstrapped there, because this machine has a stopped member of cluster "${key.cluster}". Only an absolute --data-dir allows a second cluster with that name.`,
    );
    log({ event: "storage.other_data_found", message });
    return;
  }
  if (stopped[0] === undefined) {
    if (!isChosen && !namesCluster && mayMeanDemo(nodes[0], machine)) {
      const message = `starting a new ${subject}, which is separate from this machine's cluster "${DEFAULT_DEMO_CLUSTER}"\nIf you meant that cluster, stop this node, and add --cluster ${DEFAULT_DEMO_CLUSTER}.`;
      log({ event: "storage.other_data_found", message });
    }
    return;
  }
  const message = lines(
    `starting ${subject} with an empty log, although this machine has other data`,
    "If you meant that data, stop the new nodes on all machines, and start its node as you did before.",
    ...formatNodeList(stopped.map((node) => selectable(node, machine))),
  );
  log({ event: "storage.other_data_found", message, fields: { dataDir: stopped[0].directory } });
}

/**
 * Returns the node option `localMembers`, with which the node refuses to bootstrap beside old data.
 * It searches for directories only once, at the start.
 */
export function watchLocalMembers(
  args: ArgumentReader<UpOption>,
  node: NodeSettings,
  context: CommandContext,
): () => readonly LocalMember[] {
  const { machine } = context;
  if (!isEmpty(node) || insistsOnDirectory(args, node, machine)) return () => [];
  const others = findNodesOfBothUsers(machine)
    .filter(({ cluster }) => cluster === node.key.cluster)
    .filter(({ directory }) => !isSameFile(directory, node.dataDir))
    // The node's advice names the first member, and the user most likely means the same ID.
    .toSorted((a, b) => Number(b.id === node.id) - Number(a.id === node.id));
  return () =>
    others.flatMap((other) => {
      const identity = readLocalIdentity(other.directory);
      if (identity?.member !== true) return [];
      const isLocked = readLockState(other.directory) !== null;
      return {
        ...describeStored(other, args, context),
        incarnation: identity.incarnation,
        isLocked,
      };
    });
}

/** Returns the commands that start and delete a stopped node, as a service or with `--local`. */
function describeStored(
  found: LocalNode,
  args: ArgumentReader<UpOption>,
  { machine, executable }: CommandContext,
): StoredNode {
  const node = selectable(found, machine);
  const { id, cluster, directory, dataDir } = node;
  // A new node with a `--data-dir` is recorded, so `raft wipe` would ask which node is meant.
  const wiped = args.text("data-dir") === null ? node : { ...node, dataDir: directory };
  const wipeCommand = formatWipeCommand(wiped, executable);
  const service = serviceNameOf(directory);
  if (service !== null)
    return {
      id,
      startCommand: `sudo systemctl start ${service}`,
      wipeCommand: `sudo ${wipeCommand}`,
    };
  const keyFile = args.isOnCommandLine("key-file") ? args.text("key-file") : null;
  const keyFlag =
    keyFile === null ? "" : ` --key-file ${shellQuote(absolutePath(machine, keyFile))}`;
  // Without this option, the member would start in another IP family than the user has chosen.
  const listen = args.isOnCommandLine("listen") ? args.text("listen") : null;
  const listenFlag = listen === null ? "" : ` --listen ${shellQuote(listen)}`;
  const size = readInitialVoters(directory)?.length;
  const parentFlag = dataDir === null ? "" : ` --data-dir ${shellQuote(dirname(dataDir))}`;
  const startCommand =
    size !== undefined &&
    readLocalIdentity(directory)?.isLocal === true &&
    args.isSpecified("local")
      ? `${executable} up --local ${size} --cluster ${cluster}${parentFlag}${keyFlag}`
      : `${executable} up ${formatNodeFlags(node)}${keyFlag}${listenFlag}`;
  return { id, startCommand, wipeCommand };
}

/**
 * Reports whether the user has asked for a node in this very directory. The directory of a unit
 * does not count, because every unit names its directory.
 */
function insistsOnDirectory(
  args: ArgumentReader<UpOption>,
  node: NodeSettings,
  machine: HostEnvironment,
): boolean {
  return hasAbsoluteDataDir(args, machine) && !belongsToUnit(node, machine);
}

/** Makes commands name even a default directory if a variable would select another one. */
function selectable(node: LocalNode, { environment }: HostEnvironment): LocalNode {
  const hasVariable = (environment[variableOf("data-dir")] ?? "") !== "";
  return hasVariable ? { ...node, dataDir: node.directory } : node;
}

/** Reports whether a node has no data yet, or has never been part of a bootstrapped cluster. */
function isEmpty({ dataDir }: NodeSettings): boolean {
  const identity = readLocalIdentity(dataDir);
  return identity === null ? tryInspect(dataDir) === null : identity.bootstrapRecord === null;
}

/**
 * Returns the stopped nodes that belong to a bootstrapped cluster. Those with the ID of the new
 * node come first, and then those of its cluster.
 */
async function findStoppedNodes(
  { id, key }: NodeSettings,
  machine: HostEnvironment,
): Promise<readonly LocalNode[]> {
  const all = findLocalNodes(machine);
  // It is normal to try the demo before starting a real cluster. The user may mean a node of the
  // demo only if that node is missing while the others run.
  const isDemoRunning = filterRunningNodes(all, DEFAULT_DEMO_CLUSTER).length > 0;
  const unlocked = all
    .filter((node) => node.cluster !== DEFAULT_DEMO_CLUSTER || (isDemoRunning && node.id === id))
    .filter(({ state, directory }) => state === "stopped" && readInitialVoters(directory) !== null);
  const holders = await Promise.all(unlocked.map(({ directory }) => findRemoteHolder(directory)));
  const rank = (node: LocalNode): number =>
    node.id === id ? 0 : node.cluster === key.cluster ? 1 : 2;
  return unlocked.filter((_, at) => holders[at] === null).toSorted((a, b) => rank(a) - rank(b));
}

/** Reports whether the cluster of `raft up --local` is running, or has the ID of a new node. */
function mayMeanDemo({ id, key, dataDir }: NodeSettings, machine: HostEnvironment): boolean {
  if (key.cluster === DEFAULT_DEMO_CLUSTER || readLocalIdentity(dataDir) !== null) return false;
  return findLocalNodes(machine)
    .filter((node) => node.cluster === DEFAULT_DEMO_CLUSTER)
    .filter((node) => node.state === "running here" || (node.state === "stopped" && node.id === id))
    .some(({ directory }) => readInitialVoters(directory) !== null);
}

/** Describes each node's data, with the options that select it. */
function formatNodeList(nodes: readonly LocalNode[]): readonly string[] {
  const listed = nodes.slice(0, MAX_LISTED_NODES).map((node) => {
    const { entries = null, lastUsedMs = null } = tryInspect(node.directory) ?? {};
    const size = entries === null ? "an unreadable log" : formatEntryCount(entries);
    const used = lastUsedMs === null ? "" : `, and was last used ${formatDayAndTime(lastUsedMs)}`;
    return `The node with ${formatNodeFlags(node)} has ${size}${used}.`;
  });
  const omitted = nodes.length - listed.length;
  return omitted === 0 ? listed : [...listed, `Stopped nodes that are not listed: ${omitted}.`];
}
