/**
 * `raft wipe` deletes the data of stopped nodes on this machine. It first shows what will be lost
 * and asks for confirmation.
 */

import { dirname } from "node:path";
import { DEFAULT_CLUSTER } from "../../base/access.ts";
import { formatList, formatNodes } from "../../base/lists.ts";
import { capitalize } from "../../base/text.ts";
import type { NodeId } from "../../base/types.ts";
import type { NodeOfCluster } from "../../diagnostics/directory-errors.ts";
import { advice, formatDayAndTime, formatEntryCount } from "../../diagnostics/format.ts";
import { chooseOnlyCluster } from "../../client/lookup/cluster-choice.ts";
import { forgetCustomDirectory } from "../../client/lookup/custom-directories.ts";
import { type NodeDirectory, useOf } from "../../client/lookup/node-directories.ts";
import { absolutePath, type HostEnvironment } from "../../client/lookup/paths.ts";
import { OFF } from "../../client/lookup/variables.ts";
import { awaitedSuccessorOf } from "../../node/recovery/successors.ts";
import { DiskFailure } from "../../base/os/disk.ts";
import { checkAccess, listNames } from "../../base/os/file-system.ts";
import { isStoreUsed } from "../../formats/store-log.ts";
import { IDENTITY_FILE } from "../../storage/directory/files.ts";
import {
  hasOtherNodeFile,
  wipeDirectory,
  inspect,
  inspectStore,
} from "../../storage/offline/real-directory.ts";
import type { ArgumentReader } from "../../cli/args/argument-reader.ts";
import { customFlag, FLAGS, valueFlag } from "../../cli/args/options.ts";
import { parseNodeIdOr } from "../../cli/args/values.ts";
import { readSpecifiedCluster, TARGET_FLAGS } from "../../cli/cluster/target.ts";
import { type CommandContext, formatRetryCommand, defineRaftCommand } from "../../cli/command.ts";
import { confirmAction } from "../../cli/confirmation.ts";
import { CommandError, UsageError } from "../../cli/exit-codes.ts";
import { findNodesUnder } from "../../cli/host/data-search.ts";
import { type LocalNode, withDistinctDirectories } from "../../client/lookup/node-scan.ts";
import {
  findLocalNodes,
  listDefaultNodesChecked,
  filterRunningNodes,
} from "../../cli/host/local-nodes.ts";
import {
  readInitialVoters,
  tryInspect,
  readLocalIdentity,
  readLocalNode,
  readLockState,
} from "../../cli/host/node-data.ts";
import { nodeRunningError } from "../../cli/host/node-errors.ts";
import { checkNoRemoteHolder, lockDataDirectory } from "../../cli/host/node-locks.ts";
import { withLookupErrors } from "../../cli/host/lookup-failure.ts";
import {
  type Candidate,
  listOtherCandidates,
  readChosenDirectory,
  unclearDirectoryError,
} from "./other-candidates.ts";
import { saveOldData } from "./old-data.ts";

/** The options of `raft wipe`, in the order of its help. */
const WIPE_FLAGS = {
  yes: FLAGS.yes,
  "save-old": valueFlag(
    "DIR",
    "Copy the node's existing data to this new or empty directory before deleting it",
    "no copy",
  ),
  ...TARGET_FLAGS,
  cluster: customFlag(
    "cluster",
    "Cluster that the node belongs to",
    "the cluster named in the key file; without a key file, the only cluster that has data for the node on this machine",
  ),
  "data-dir": customFlag(
    "data-dir",
    "Data directory to delete, or off for the default location",
    "the default location of the node whose ID you give; without an ID, that of the only node there. If you could also mean a node elsewhere, the command lists both and deletes nothing",
  ),
};

type WipeOption = keyof typeof WIPE_FLAGS;

/** The declaration of `raft wipe`. */
export const wipeCommand = defineRaftCommand({
  name: "wipe",
  overview: [
    "This permanently deletes the node's log, term, vote and identity on this machine, after confirmation. If no other node has the entries, they are lost.",
    "A wiped node starts with an empty log and cannot vote in its former cluster. To make it a member again, start it and run `raft members replace ID` on the machine of any other member. That command works only while the other voters form a quorum.",
  ],
  positionals: { usage: "[ID | all]", min: 0, max: 1 },
  args: WIPE_FLAGS,
  commonOptions: ["yes", "save-old", "data-dir", "cluster"],
  examples: [
    ["wipe 1", "Delete the data of node 1, after confirmation"],
    ["wipe 2 --save-old old-node-2", "Keep a copy of the data, as you should to rebuild a member"],
    ["wipe all", "Delete the data of all of the cluster's nodes in the default location"],
  ],
  exitCodes: [4, 7, 8, 130],
  hasSideEffects: true,
  async run(args, context) {
    const target = args.readPositional(args.positionals[0], parseNodeIdOr("all"));
    const cluster = readSpecifiedCluster(args, context);
    const dataDir = args.text("data-dir");
    const saveOld = args.text("save-old");
    const nodes =
      dataDir === null
        ? chooseNodes(
            listDefaultNodesChecked(context.machine, cluster),
            cluster,
            target,
            saveOld !== null,
            context,
          )
        : [readSpecifiedNode(absolutePath(context.machine, dataDir), target, cluster)];
    if (saveOld !== null && nodes.length > 1)
      throw new UsageError(
        "--save-old can save only one node\nSpecify its ID instead of all.",
        false,
      );
    checkNoOtherCandidate(nodes, cluster, target, args, context);
    const running = nodes.find(({ state }) => state !== "stopped");
    if (running !== undefined) {
      const ids = filterRunningNodes(nodes, running.cluster).map(({ id }) => id);
      if (ids.length < 2) throw nodeRunningError("wipe the data", running, context.executable);
      const stop = `${context.executable} stop all --cluster ${running.cluster}`;
      throw new CommandError(
        `cannot wipe: ${formatNodes(ids)} are running on this machine\n${advice("Stop them first:", stop)}`,
        8,
      );
    }
    const directories = nodes.map(({ directory }) => directory);
    await checkNoRemoteHolder(directories, "wipe the data");
    if (!args.isEnabled("yes")) {
      const saving =
        saveOld === null
          ? []
          : [`The data is first copied to ${absolutePath(context.machine, saveOld)}.`];
      for (const line of [...nodes.flatMap(describeNode), ...describeEffect(nodes), ...saving])
        context.terminal.printMessage(line);
      const { cluster: name } = nodes[0]!;
      if (!(await confirmAction("Delete this data?", "Nothing was deleted.", name, context)))
        return 4;
      // A node may have started while the prompt was waiting.
      await checkNoRemoteHolder(directories, "wipe the data");
    }
    for (const node of nodes) wipeNode(node, saveOld, context);
    return 0;
  },
});

/** The argument of `raft wipe`. Null selects the only node on this machine. */
type WipeTarget = NodeId | "all" | null;

/**
 * Returns the node in the directory given with `--data-dir`, even if its files are unreadable.
 *
 * @throws {CommandError} If the directory is not a data directory or belongs to another node.
 */
function readSpecifiedNode(
  directory: string,
  target: WipeTarget,
  cluster: string | null,
): LocalNode {
  const id = target === "all" ? null : target;
  checkAccess(directory, false);
  const fallback = { cluster: cluster ?? DEFAULT_CLUSTER, id: id ?? 1 };
  const node = readLocalNode(directory, fallback) ?? findUnreadableNode(directory, fallback);
  if (node === null) {
    const below = findNodesUnder(directory, cluster, 1).map((each) => each.directory);
    const hint =
      below.length === 0
        ? ""
        : `\nWipe one node at a time, with its own directory: ${formatList(below, "or")}.`;
    throw new CommandError(`${directory} is not a raft data directory${hint}`, 2);
  }
  if (tryInspect(directory)?.isBackup === true)
    throw new CommandError(
      `cannot wipe ${directory}: it is a backup, not the data directory of a node\nNothing was deleted.`,
      8,
    );
  if ((id ?? node.id) === node.id && (cluster ?? node.cluster) === node.cluster) return node;
  throw new UsageError(
    `${directory} belongs to node ${node.id} of cluster "${node.cluster}", not to the node that you specified\nNothing was deleted.`,
    false,
  );
}

/**
 * Returns the node in a directory that cannot be inspected because of a bad sector, or else null. A
 * backup has no identity file, so it is never taken for a node.
 *
 * @param fallback - The cluster and node ID to assume if the identity file cannot be read.
 */
function findUnreadableNode(directory: string, fallback: NodeOfCluster): LocalNode | null {
  if (!listNames(directory).includes(IDENTITY_FILE) || !hasBadSector(directory)) return null;
  if (!hasOtherNodeFile(directory)) return null;
  const identity = readLocalIdentity(directory);
  const { cluster, id } = identity ?? fallback;
  const use = useOf(readLockState(directory));
  return { cluster, id, directory, origin: "path", dataDir: directory, identity, ...use };
}

/** Reports whether the inspection of a directory fails with an I/O error. */
function hasBadSector(directory: string): boolean {
  try {
    inspect(directory);
    return false;
  } catch (error) {
    return error instanceof DiskFailure && error.code === "EIO";
  }
}

/**
 * Selects the local nodes to wipe: the one node that matches, or all nodes of one cluster.
 *
 * @param savesOld - True if the user has given `--save-old`, which cannot save several nodes.
 * @throws {CommandError} If no node matches, or if the choice is ambiguous. The message lists the
 *   alternatives.
 */
export function chooseNodes(
  localNodes: readonly LocalNode[],
  cluster: string | null,
  target: WipeTarget,
  savesOld: boolean,
  context: CommandContext,
): readonly LocalNode[] {
  const id = target === "all" ? null : target;
  const matching = localNodes.filter(
    (node) => (cluster ?? node.cluster) === node.cluster && (id ?? node.id) === node.id,
  );
  if (matching.length === 0) {
    checkNoRecordedMatch(cluster, id, context.machine);
    const nodeText = id === null ? "any node" : `node ${id}`;
    const subject = cluster === null ? nodeText : `${nodeText} of cluster "${cluster}"`;
    const others = localNodes.map((node) => `node ${node.id} of cluster "${node.cluster}"`);
    const found = others.length === 0 ? "" : `\nThis machine has data for ${formatList(others)}.`;
    throw new CommandError(
      `no data for ${subject} was found on this machine${found}\nIf the data is not in the default location, add --data-dir DIR.`,
      2,
    );
  }
  const chosenCluster = withLookupErrors(() =>
    chooseOnlyCluster(matching.map((node) => node.cluster)),
  );
  if (matching.length === 1 || target === "all") return matching;
  // The user's own node and a service can have the same ID and cluster name.
  if (target !== null) {
    const candidates = matching.map((node) => candidateOf([node]));
    throw unclearDirectoryError("wipe", candidates, context);
  }
  const choices = [...matching.map((node) => String(node.id)), ...(savesOld ? [] : ["all"])];
  const commands = choices.map((choice) =>
    formatRetryCommand({ ...context, argv: context.argv.toSpliced(1, 0, choice) }, chosenCluster),
  );
  throw new UsageError(
    `several nodes have data on this machine\n${advice("To choose what to delete, run one of these commands:", ...commands)}`,
    false,
  );
}

/**
 * Names the recorded nodes that match, so that their data does not seem to be gone. It offers no
 * command to paste, because the user may only have repeated the wipe of another node.
 *
 * @throws {CommandError} With exit code 2 if there is such a node.
 */
function checkNoRecordedMatch(
  cluster: string | null,
  id: NodeId | null,
  machine: HostEnvironment,
): void {
  const recorded = listOtherCandidates(machine, [], cluster, id);
  if (recorded.length === 0) return;
  const message = [
    "nothing was deleted, because the only matching data is outside the default location, or behind a link",
    ...recorded.map((node) => candidateOf([node]).description),
    "To delete such a node, add --data-dir DIR with its directory.",
  ];
  throw new CommandError(message.join("\n"), 2);
}

/**
 * Refuses to wipe `chosen` if the arguments could also mean a node in another directory. For
 * example, `raft stop all` finds a node that has a `--data-dir`, and often comes just before a
 * wipe.
 *
 * @throws {UsageError} With a command for each candidate.
 */
function checkNoOtherCandidate(
  chosen: readonly LocalNode[],
  cluster: string | null,
  target: WipeTarget,
  args: ArgumentReader<WipeOption>,
  context: CommandContext,
): void {
  if (args.isOnCommandLine("data-dir")) return;
  const { machine } = context;
  const directories = chosen.map(({ directory }) => directory);
  // A node that has never been part of a cluster has nothing to lose, and a question would offer
  // the real node for deletion.
  if (directories.every((each) => readLocalIdentity(each)?.bootstrapRecord === null)) return;
  const id = target === "all" ? null : target;
  const recorded =
    readChosenDirectory(args) === null ? listOtherCandidates(machine, [], cluster, id) : [];
  const namesakes = target === "all" ? [] : findSameMembers(chosen[0]!, machine);
  const others = withDistinctDirectories([...recorded, ...namesakes], directories);
  if (others.length === 0) return;
  const candidates = [chosen, ...others.map((node) => [node])].map(candidateOf);
  throw unclearDirectoryError("wipe", candidates, context);
}

/**
 * Returns this machine's members that have the ID and cluster name of the member `chosen`. A
 * message from another machine advises a wipe without knowing the directory.
 */
function findSameMembers(chosen: LocalNode, machine: HostEnvironment): readonly NodeDirectory[] {
  if (readInitialVoters(chosen.directory) === null) return [];
  return findLocalNodes(machine).filter(
    ({ id, cluster, directory }) =>
      id === chosen.id && cluster === chosen.cluster && readInitialVoters(directory) !== null,
  );
}

/** Describes one node in any directory, or all nodes of a cluster in the default location. */
function candidateOf(nodes: readonly NodeDirectory[]): Candidate {
  const { cluster, directory } = nodes[0]!;
  const subject = `${capitalize(formatNodes(nodes.map(({ id }) => id)))} of cluster "${cluster}"`;
  if (nodes.length > 1) {
    const parents = formatList([...new Set(nodes.map((node) => dirname(node.directory)))]);
    return {
      description: `${subject} are in the default location, ${parents}.`,
      cluster,
      dataDir: OFF,
    };
  }
  const { entries = null, lastUsedMs = null } = tryInspect(directory) ?? {};
  const facts = [
    ...(entries === null ? [] : [formatEntryCount(entries)]),
    ...(readLockState(directory) !== null
      ? ["running"]
      : lastUsedMs === null
        ? []
        : [`last used ${formatDayAndTime(lastUsedMs)}`]),
  ];
  const details = facts.length === 0 ? "" : ` (${facts.join(", ")})`;
  return { description: `${subject} is in ${directory}${details}.`, cluster, dataDir: directory };
}

/** Describes the data that wiping a node would delete, for the confirmation prompt. */
function describeNode(node: LocalNode): readonly string[] {
  const data = tryInspect(node.directory);
  const lines = [
    `This will permanently delete the data of node ${node.id} of cluster "${node.cluster}":`,
    `  Directory: ${node.directory}`,
  ];
  if (data === null) return [...lines, "  Log:       unreadable"];
  if (data.unsupportedReason !== null)
    return [...lines, `  Log:       unknown, because ${data.unsupportedReason}`];
  const { identity, entries, lastUsedMs } = data;
  const createdMs = identity?.createdAtMs ?? null;
  lines.push(`  Log:       ${entries === null ? "unreadable" : formatEntryCount(entries)}`);
  const stored = inspectStore(node.directory);
  if (stored !== null && isStoreUsed(stored.store)) lines.push("  Contains:  the key-value store");
  if (identity !== null)
    lines.push(
      `  Cluster:   ${createdMs === null ? "never bootstrapped" : `created ${formatDayAndTime(createdMs)}`}`,
    );
  if (lastUsedMs !== null) lines.push(`  Last used: ${formatDayAndTime(lastUsedMs)}`);
  return lines;
}

/** Says what the wipe means for the cluster. This machine cannot know what the others have kept. */
function describeEffect(nodes: readonly LocalNode[]): readonly string[] {
  // A node has no cluster to lose if a restored or recovered cluster has replaced its own.
  const hasMember = nodes.some(({ directory }) => {
    const identity = readLocalIdentity(directory);
    return identity?.member === true && awaitedSuccessorOf(identity.successors) === undefined;
  });
  if (!hasMember) return [];
  return [
    "If no other member still has its data, this deletes the whole cluster. Otherwise, a wiped node cannot vote until a quorum of the others adds it again.",
  ];
}

function wipeNode(node: LocalNode, saveOld: string | null, context: CommandContext): void {
  const { terminal, clock } = context;
  const lock = lockDataDirectory(node.directory, clock);
  try {
    if (saveOld !== null) saveOldData(node, saveOld, context);
    wipeDirectory(node.directory);
  } finally {
    lock.release();
  }
  forgetCustomDirectory(context.machine, node.directory);
  terminal.printMessage(
    `Wiped node ${node.id} of cluster "${node.cluster}". If you start it again, it will be a new, empty node.`,
  );
}
