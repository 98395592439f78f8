/** `raft restore` creates a new one-node cluster from a backup or from a stopped node's log. */

import type { IpFamily } from "../../base/hosts.ts";
import { formatList } from "../../base/lists.ts";
import { printable } from "../../base/text.ts";
import type { LogIndex, NodeId } from "../../base/types.ts";
import type { DiscoveredCluster } from "../../client/types.ts";
import {
  type CommandSuggestions,
  formatKeyLocation,
} from "../../diagnostics/command-suggestions.ts";
import { formatWipeCommand, type NodeData } from "../../diagnostics/directory-errors.ts";
import {
  advice,
  abbreviateList,
  asParagraph,
  labeled,
  formatPeer,
  shellQuote,
} from "../../diagnostics/format.ts";
import { installedClusters } from "../../client/lookup/key-file.ts";
import {
  absolutePath,
  type HostEnvironment,
  serviceDataDirectory,
} from "../../client/lookup/paths.ts";
import { DEFAULT_CLUSTER, OFF } from "../../client/lookup/variables.ts";
import { type Disk, DiskFailure, isDiskFull, orNull } from "../../base/os/disk.ts";
import { randomId, systemEntropy } from "../../base/os/entropy.ts";
import { isRegularFile, isSameFile } from "../../base/os/file-system.ts";
import { connectedInterfaces, describeMissingNetwork } from "../../base/os/host.ts";
import { openOfflineDisk, openRealDisk } from "../../base/os/real-disk.ts";
import { startsSuccessorCluster } from "../../formats/record.ts";
import { mayBeOwnCluster } from "../rules/checks.ts";
import {
  checkCompleteness,
  type Completeness,
  findUnfinishedRun,
} from "../../offline/completeness.ts";
import { findUnrelatedFile } from "../../storage/directory/files.ts";
import type { Identity } from "../../storage/directory/identity-file.ts";
import { finishWipe, wipeDisk } from "../../storage/directory/wipe.ts";
import { isBackupOf } from "../../storage/recovery/backup-origin.ts";
import { readIndexGaps, readManifest, requiresKey } from "../../storage/recovery/manifest.ts";
import { hasNoNodeData, inspectStore } from "../../storage/offline/real-directory.ts";
import { findMissingCopies, isRestorable } from "../../storage/offline/inspect.ts";
import type { OfflineLog } from "../../storage/offline/offline-log.ts";
import { firstRestorableIndex, restore } from "../../storage/recovery/restore.ts";
import { type FileReport, verifyDisk } from "../../storage/offline/verify.ts";
import {
  isUnmounted,
  listOwnRecords,
  recordCustomDirectory,
} from "../../client/lookup/custom-directories.ts";
import type { NodeDirectory } from "../../client/lookup/node-directories.ts";
import { serviceNameOf } from "../../diagnostics/command-suggestions.ts";
import type { ArgumentReader } from "../../cli/args/argument-reader.ts";
import { customFlag, FLAGS, pickFlags, valueFlag, booleanFlag } from "../../cli/args/options.ts";
import { parseIndex, parseNodeId } from "../../cli/args/values.ts";
import { earlySuggestions } from "../../cli/cluster/target.ts";
import { CLIENT_FLAGS, type CommandClient, withClient } from "../../cli/cluster/with-client.ts";
import { type CommandContext, formatRetryCommand, defineRaftCommand } from "../../cli/command.ts";
import { CommandError, type ExitCode, EXIT } from "../../cli/exit-codes.ts";
import { defaultDataDirectory, findLocalNodes } from "../../cli/host/local-nodes.ts";
import { tryInspect, readLocalIdentity } from "../../cli/host/node-data.ts";
import { checkDataFormat } from "../../cli/host/node-errors.ts";
import { checkNoRemoteHolder, lockDataDirectory } from "../../cli/host/node-locks.ts";
import {
  type OfflineSource,
  openOfflineLog,
  runLogSteps,
  withCorruptionReport,
} from "../../cli/host/offline-log.ts";
import { withDistinctDirectories } from "../../client/lookup/node-scan.ts";
import {
  listOtherCandidates,
  readChosenDirectory,
  unclearDirectoryError,
} from "./other-candidates.ts";
import { saveOldData } from "./old-data.ts";
import { suggestSaveDirectory } from "../../cli/host/save-directory.ts";
import { findPackagedService, isUserDataDirectory, SERVICE_USER } from "../../cli/host/paths.ts";
import { checkSuccessorClock } from "./successor-clock.ts";
import { formatOnlyMember, formatSuccessorSteps } from "./successor-steps.ts";
import { formatIgnoredNeighbor } from "./neighbors.ts";
import {
  formatLostCopies,
  formatRestoreDefect,
  formatUnfinishedRun,
} from "../../cli/output/log-defects.ts";
import { formatRestoreLoss } from "./lost-state-machines.ts";
import { formatLostRevocations } from "../../cli/output/revocations.ts";
import { formatComplete } from "../../cli/output/store-in-log.ts";

/** The options of `raft restore`, in the order of its help. */
const RESTORE_FLAGS = {
  id: valueFlag("N", "Node ID of the first member of the new cluster", "required"),
  to: valueFlag("INDEX", "Last index to restore", "the last entry in DIR"),
  "data-dir": customFlag(
    "data-dir",
    "Directory in which to store the restored node's data, or off for the default location. It must be empty or not exist yet, unless you pass --save-old",
    `${FLAGS["data-dir"].defaultText}; for a node that is installed as a systemd service, the data directory of that service. If the node has run in another directory, the command lists both and changes nothing`,
  ),
  "save-old": valueFlag(
    "DIR",
    "If the data directory holds the data of a node, copy that data to this new or empty directory, and then replace it. If that node has another cluster name, you must also give --data-dir on the command line",
    "refuse to replace any data",
  ),
  ...pickFlags("ignore-clock"),
  "ignore-incomplete": booleanFlag(
    "Restore even if the backup lacks its newest files, or a part of the key-value store",
  ),
  ...CLIENT_FLAGS,
  cluster: customFlag(
    "cluster",
    "Name of the new cluster",
    `the name stored in the key file; without a key file, the cluster that is installed as a systemd service on this machine; if there is none, the original name if DIR records it, or else "${DEFAULT_CLUSTER}"`,
  ),
};

type RestoreOption = keyof typeof RESTORE_FLAGS;

/** The declaration of `raft restore`. */
export const restoreCommand = defineRaftCommand({
  name: "restore",
  overview: [
    "DIR is a backup, or the data directory of a stopped node, and is not changed. The new cluster has one member and no retention policy, and needs a new backup directory. For the full procedure, see `raft help operations restore-a-backup`.",
    "Everything after the last restored entry is lost, so work can be repeated: a retried request is appended again, and a program that records its progress in the store resumes from an older point. The request IDs in backup files that you have deleted are lost too.",
  ],
  notes: [
    "If the original cluster had a cluster key, the restored node starts only with a key, unless you give `raft up` the option --key-file off.",
    "The key-value store returns to its state at that entry, and running replicas stop. The command first loads the store, and refuses a log that `raft verify` would call incomplete. If only a state machine could not start, it warns and restores the rest.",
    "The revoked certificates are those at the end of DIR, also with --to. A certificate that was revoked after that works again, until you repeat `raft key revoke`.",
    "To let old locks expire, `raft lock` and `withLock` wait until the new cluster is one TTL old. Two programs could still hold the same lock if the original cluster is running, if the old holder used a longer --ttl, or if the new holder is an etcd client. In those cases, stop the old holder first.",
    "Indexes, fencing tokens and revisions jump to numbers that come from this machine's clock. If the clock is wrong, they can be lower than earlier ones. A resource that checks tokens then rejects the new holder until you reset its stored token.",
  ],
  positionals: { usage: "DIR", min: 1, max: 1 },
  args: RESTORE_FLAGS,
  commonOptions: ["id", "to", "save-old", "data-dir", "cluster"],
  examples: [
    ["restore /mnt/nas/raft --id 1", "Restore a backup as node 1 of a new cluster"],
    ["restore /mnt/nas/raft --id 1 --save-old old-node-1", "Replace the old data of node 1"],
    ["restore /mnt/nas/raft --id 1 --to 4710", "Return to the state before entry 4711"],
    [
      "restore /mnt/nas/raft --id 1 --cluster trial",
      "Create a second cluster while the original one is running",
    ],
  ],
  exitCodes: [4, 7, 8, 130],
  hasSideEffects: true,
  async run(args, context) {
    const id = args.read("id", parseNodeId, 1);
    if (!args.isSpecified("id"))
      args.problems.push(
        "--id is required: specify the ID of the restored node, for example --id 1",
      );
    const to = args.read("to", parseIndex, null);
    const run = (commandClient: CommandClient): Promise<ExitCode> =>
      restoreCluster({ id, to }, args, commandClient, context);
    const { machine } = context;
    const [source = ""] = args.positionals;
    if (isRegularFile(absolutePath(machine, source)))
      throw new CommandError(
        `cannot restore ${source}: it is a file, but a backup of raft is a directory\n${advice("If it is a snapshot of etcd, start a cluster, and import it:", earlySuggestions(args, context).command(`kv import ${shellQuote(source)}`))}`,
        EXIT.usage,
      );
    checkDataFormat(absolutePath(machine, source), `restore ${source}`, context.executable);
    const original = readOriginalName(absolutePath(machine, source));
    // The name of an installed service takes precedence, because that service will run the node.
    const candidateClusters =
      original === null || installedClusters(machine).length === 1 ? [] : [original];
    return withClient(args, context, run, { isForAllClusters: true, candidateClusters });
  },
});

async function restoreCluster(
  { id, to }: { readonly id: NodeId; readonly to: LogIndex | null },
  args: ArgumentReader<RestoreOption>,
  { client, cluster, keyPath, target, suggestions, expectedFamily }: CommandClient,
  context: CommandContext,
): Promise<ExitCode> {
  const { machine, clock, terminal } = context;
  const [from = ""] = args.positionals;
  const dataDir = args.text("data-dir");
  const directory =
    dataDir === null ? defaultDataDirectory(machine, cluster, id) : absolutePath(machine, dataDir);
  checkOwner(directory, cluster, args, context);
  const running = (await client.clusters()).filter((other) => other.cluster === cluster);
  const paths = { source: absolutePath(machine, from), directory, keyPath };
  const sameNameClusters = withoutNeighbors(running, paths, machine);
  if (sameNameClusters.length > 0) {
    if (to !== null) checkBackupReaches(from, to, context);
    throw nameInUseError(cluster, sameNameClusters, suggestions);
  }
  if (readChosenDirectory(args) === null)
    checkNoOtherCandidate({ cluster, id, directory }, absolutePath(machine, from), context);
  for (const neighbor of running) terminal.printMessage(formatIgnoredNeighbor(neighbor));
  if (!args.loopbackOnly()) warnIfOffline(cluster, expectedFamily(), context);
  const isDefault = dataDir === null && isUserDataDirectory(machine, directory, cluster, id);
  if (isDefault) checkNoPackagedService(machine, cluster, id, directory);
  // The printed commands keep `--data-dir off`, which may have overridden another directory.
  const node = { id, cluster, dataDir: isDefault ? readChosenDirectory(args) : directory };
  checkDataFormat(directory, `restore into ${directory}`, context.executable);
  await checkNoRemoteHolder([directory, absolutePath(machine, from)], "restore");
  const lock = lockDataDirectory(directory, clock);
  let identity: Identity | null = null;
  let sourceLastIndex: LogIndex;
  let contents: Completeness;
  let savedPath: string | null = null;
  try {
    const disk = openRealDisk(directory, false);
    finishWipe(disk);
    const saveOld = hasNoNodeData(directory) ? null : args.text("save-old");
    const isReplaceable = holdsOnlyOldNode(directory, disk, absolutePath(machine, from));
    const isEmpty = hasNoNodeData(directory) && findUnrelatedFile(disk) === undefined;
    if (saveOld === null ? !isEmpty : !isReplaceable)
      throw notEmptyError(directory, isReplaceable, node, context);
    const source = openOfflineLog(from, context);
    if (!args.isEnabled("ignore-clock"))
      checkSuccessorClock("restore", source.directory, cluster, context);
    const end = withCorruptionReport(source.directory, () => chooseLastIndex(source, to));
    sourceLastIndex = source.log.lastIndex;
    const isIgnored = args.isEnabled("ignore-incomplete");
    contents = await checkSource(source, to === null ? null : end, isIgnored, suggestions, context);
    if (saveOld !== null) {
      savedPath = saveOldData({ cluster, id, directory }, saveOld, context);
      wipeDisk(disk);
    }
    identity = await copyLog(source, end, disk, { cluster, id }, context);
  } catch (error) {
    const oldData =
      savedPath === null ? null : formatOldDataMoved(node.id, directory, savedPath, suggestions);
    throw explainFailure(error, from, oldData, suggestions, context);
  } finally {
    lock.release(identity === null);
  }
  // A later `raft up` without --data-dir must not start empty beside this data.
  if (!isDefault && serviceNameOf(directory) === null) recordCustomDirectory(machine, directory);
  const lastIndex = identity.bootstrapRecord?.predecessor?.index ?? 0;
  const lines = [
    `Restored the log up to index ${lastIndex}. ${formatOnlyMember(identity)} ${formatAccess(identity, { keyPath, target })}`,
    `The data is in ${printable(directory)}.`,
    ...formatOmitted(lastIndex + 1, sourceLastIndex),
    ...formatComplete(inspectStore(directory)),
    ...formatLostRevocations(identity.requiresKey, printable(from), suggestions),
    ...formatEtcdUrls(contents.etcdUrls),
    ...formatSuccessorSteps(node, absolutePath(machine, from), context.executable),
    ...formatTrialCaution(readOriginalName(absolutePath(machine, from)), cluster),
  ];
  await terminal.writeOutput(`${lines.join("\n")}\n`);
  for (const lost of contents.lostStateMachines)
    terminal.printMessage(labeled("warning", formatRestoreLoss(lost, suggestions)));
  if (keyPath === null && identity.requiresKey)
    terminal.printMessage(labeled("warning", formatMissingKey(cluster, context.executable)));
  return 0;
}

/**
 * Refuses to restore into a directory that has the data of a cluster with another name. A user who
 * tries a restore beside a real node can select that node's directory by accident, for example with
 * RAFT_DATA_DIR. If the user has typed both `--data-dir` and `--save-old`, this only prints a
 * warning, because that is how a cluster is renamed in place.
 *
 * @param cluster - The name of the new cluster.
 * @throws {CommandError} With exit code 8.
 */
function checkOwner(
  directory: string,
  cluster: string,
  args: ArgumentReader<RestoreOption>,
  { terminal }: CommandContext,
): void {
  const identity = readLocalIdentity(directory);
  if (identity === null || identity.cluster === cluster) return;
  const owner = `node ${identity.id} of cluster "${identity.cluster}"`;
  if (args.isSpecified("data-dir") && args.isSpecified("save-old")) {
    const text = `${directory} belongs to ${owner}\nWith --save-old, the new cluster "${cluster}" replaces that node.`;
    return terminal.printMessage(labeled("warning", text));
  }
  throw new CommandError(
    `cannot restore into ${directory}: it belongs to ${owner}\nNothing was changed. Give the new cluster "${cluster}" its own directory with --data-dir DIR.`,
    EXIT.rejected,
  );
}

/**
 * Refuses to restore into the default location if the node has run in another directory than that
 * and `source`. A directory without data counts too, because a lost disk is a usual reason for a
 * restore, and the node would start there with an empty log.
 *
 * @throws {UsageError} With a command for each candidate.
 */
function checkNoOtherCandidate(
  { cluster, id, directory }: NodeDirectory,
  source: string,
  context: CommandContext,
): void {
  const { machine } = context;
  const known = [directory, source];
  const withData = listOtherCandidates(machine, known, cluster, id).map((node) => ({
    description: `Node ${id} has data in ${node.directory}.`,
    cluster,
    dataDir: node.directory,
  }));
  const records = listOwnRecords(machine)
    .filter((record) => record.cluster === cluster && record.id === id)
    .filter((record) => readLocalIdentity(record.directory) === null);
  const withoutData = withDistinctDirectories(records, known).map((record) => ({
    description: `Node ${id} had data in ${record.directory}.${isUnmounted(record) ? " To use that directory, first mount its disk." : ""}`,
    cluster,
    dataDir: record.directory,
  }));
  const others = [...withData, ...withoutData];
  if (others.length === 0) return;
  const byDefault = { description: `The default location is ${directory}.`, cluster, dataDir: OFF };
  throw unclearDirectoryError("restore into", [...others, byDefault], context);
}

/** Returns the running clusters with which a restore from `source` into `directory` conflicts. */
function withoutNeighbors(
  sameNameClusters: readonly DiscoveredCluster[],
  { source, directory, keyPath }: { source: string; directory: string; keyPath: string | null },
  machine: HostEnvironment,
): readonly DiscoveredCluster[] {
  const localNodes = [
    ...[source, directory].flatMap((each) => readLocalIdentity(each) ?? []),
    ...findLocalNodes(machine).flatMap(({ identity }) => identity ?? []),
  ];
  const isKeyMissing =
    keyPath === null && orNull(() => requiresKey(openOfflineDisk(source))) === true;
  return sameNameClusters.filter(
    (other) =>
      mayBeOwnCluster(other, localNodes, isKeyMissing) ||
      orNull(() => isBackupOf(openOfflineDisk(source), other.cluster, other.clusterId)) === true,
  );
}

/** Warns if this machine has no network on which to look for the original cluster. */
function warnIfOffline(cluster: string, family: IpFamily, { terminal }: CommandContext): void {
  if (connectedInterfaces(family).length > 0) return;
  // A backup does not record its cluster's family, so `family` may be only the default.
  const where = connectedInterfaces("both").length > 0 ? `on ${family}` : "elsewhere";
  terminal.printMessage(
    labeled(
      "warning",
      `${describeMissingNetwork(family)}, so it cannot check whether cluster "${cluster}" is still running ${where}\nIf that cluster is running, do not start the restored node on its network.`,
    ),
  );
}

/**
 * Adds advice to the error of a failed restore.
 *
 * @param oldData - The message about data that `--save-old` has already moved, if any.
 */
function explainFailure(
  error: unknown,
  from: string,
  oldData: string | null,
  suggestions: CommandSuggestions,
  context: CommandContext,
): unknown {
  if (!(error instanceof CommandError) || error.exitCode !== EXIT.corrupt) {
    if (oldData !== null) context.terminal.printMessage(labeled("warning", oldData));
    return error;
  }
  const source = absolutePath(context.machine, from);
  const nextStep =
    tryInspect(source)?.isBackup === true
      ? formatCorruptBackupAdvice(source, context)
      : advice(
          "Restore from the data of another node, or check whether this data can be repaired:",
          `${suggestions.executable} verify ${shellQuote(from)}`,
        );
  const moved = oldData === null ? "" : `\n${asParagraph(oldData)}`;
  return new CommandError(`${error.message}\nNothing was restored. ${nextStep}${moved}`, 7);
}

function formatOldDataMoved(
  id: NodeId,
  directory: string,
  savedPath: string,
  suggestions: CommandSuggestions,
): string {
  return advice(
    `the old data is no longer in ${directory}, but only in ${savedPath}\nKeep that copy. To create a new cluster from it:`,
    suggestions.command(
      `restore ${shellQuote(savedPath)} --id ${id} --data-dir ${shellQuote(directory)}`,
    ),
  );
}

/** Returns the line that says where the old cluster has served etcd's API, if it has. */
function formatEtcdUrls(urls: readonly string[]): readonly string[] {
  if (urls.length === 0) return [];
  return [
    `The old cluster served etcd's API at ${formatList(urls.map(printable))}. A backup holds no options, so etcd's clients cannot connect unless the nodes get --etcd again.`,
  ];
}

/**
 * Returns the caution for a restore under a new name, whose original cluster may stay in use. A
 * node retries a TCP port that is in use, and gets it when the owner restarts. It then accepts the
 * owner's clients, because both clusters have the same key.
 *
 * @param original - The name of the source's cluster, or null if the source does not record it.
 */
function formatTrialCaution(original: string | null, cluster: string): readonly string[] {
  if (original === null || original === cluster) return [];
  return [
    advice(
      `Caution: If cluster "${original}" stays in use, do not stop or wipe its nodes, and do not give their ports to this node. It could acknowledge writes that are meant for "${original}". In place of the usual ports, use:`,
      `--port ${OFF} --http ${OFF} --etcd ${OFF}`,
    ),
  ];
}

/** Returns the sentence that says how the restored cluster authenticates. */
function formatAccess(
  { requiresKey }: Identity,
  { keyPath, target }: Pick<CommandClient, "keyPath" | "target">,
): string {
  if (keyPath === null)
    return requiresKey ? "The node needs a cluster key." : "It has no authentication.";
  return target.key.node === null
    ? `The node needs the cluster key, but ${keyPath} is a client key. Copy raft.key from the machine of a node first.`
    : `Nodes and clients authenticate with the cluster key in ${keyPath}.`;
}

/**
 * Checks `--to` against a backup, so that the user does not stop a cluster for a restore that
 * cannot succeed. Does nothing for a node's directory, which is unreadable while the node runs.
 *
 * @throws {CommandError} If the backup is corrupt, or cannot reconstruct the state at `to`.
 */
function checkBackupReaches(from: string, to: LogIndex, context: CommandContext): void {
  if (tryInspect(absolutePath(context.machine, from))?.isBackup !== true) return;
  const source = openOfflineLog(from, context);
  withCorruptionReport(source.directory, () => chooseLastIndex(source, to));
}

/** Returns the line that names the indexes that `--to` has left out, if there are any. */
function formatOmitted(first: LogIndex, last: LogIndex): readonly string[] {
  if (first > last) return [];
  return [`Left out ${first === last ? `index ${last}` : `indexes ${first} to ${last}`}.`];
}

/**
 * Returns the last index to copy, given the value of `--to`.
 *
 * @throws {CommandError} With exit code 8 if the source cannot reconstruct the state at `to`.
 * @throws {CorruptionError} If the source is corrupt.
 */
function chooseLastIndex({ log: whole, directory }: OfflineSource, to: LogIndex | null): LogIndex {
  if (whole.corruption !== null) throw whole.corruption;
  const refusal = (reason: string, nextStep: string) =>
    new CommandError(
      `cannot restore ${to === null ? directory : `to index ${to}`}: ${reason}\nNothing was restored. ${formatRestorable(whole, directory)}${nextStep}`,
      EXIT.rejected,
    );
  if (to === null) {
    const unfinished = findUnfinishedRun(whole, openOfflineDisk(directory));
    if (unfinished?.type === "interrupted")
      throw refusal(
        formatUnfinishedRun(unfinished),
        `For the state of the previous run, use --to ${unfinished.restoreIndex}.`,
      );
    if (whole.firstIndex > whole.lastIndex)
      throw refusal("the backup has only old user entries so far", "Run the backup again.");
    return whole.lastIndex;
  }
  const log = whole.stretchAt(to);
  const useOlder = "For an earlier index, you need a backup that was started earlier.";
  if (to > whole.lastIndex)
    throw refusal("the log ends before it", "To restore all entries, omit --to.");
  if (to < whole.firstRetainedIndex) throw refusal("the log begins after it", useOlder);
  if (to < log.firstIndex || to > log.lastIndex)
    throw refusal(
      "only the user entries of that time remain",
      "To read those, use 'raft log --offline'.",
    );
  const minIndex = firstRestorableIndex(log);
  const record = log.headerAt(to);
  const { firstIndex: first, lastIndex: last } = record;
  if (last < minIndex)
    throw refusal(
      "the log lacks the first commands of a state that it holds, and has no usable snapshot of that state up to that index",
      useOlder,
    );
  // The first record after a restore or recovery covers all indexes that were skipped then. Its
  // only real entry is at its first index, so `--to` may name that index too.
  const isGap = startsSuccessorCluster(record);
  if (to === last || (isGap && to === first)) return last;
  throw refusal(
    isGap
      ? `an earlier restore or recovery skipped the indexes from ${first + 1} to ${last}`
      : `entries ${first} to ${last} were appended atomically, and cannot be separated`,
    `Use ${first > minIndex ? `--to ${first - 1} to stop before them, or ` : ""}--to ${last} to stop after them.`,
  );
}

/**
 * Returns the sentence that lists the values of `--to` that a log allows, or "" if there are none.
 */
function formatRestorable(log: OfflineLog, directory: string): string {
  const ranges: string[] = [];
  for (let stretch: OfflineLog | null = log; stretch !== null; stretch = stretch.earlier()) {
    const { firstIndex, lastIndex } = stretch;
    const isUsable = isRestorable({
      firstIndex,
      lastIndex,
      store: stretch.storeState(),
    });
    // A log with a single stretch can still be restored with --ignore-incomplete.
    if (isUsable || (firstIndex <= lastIndex && firstIndex === log.firstRetainedIndex))
      ranges.unshift(`${firstRestorableIndex(stretch)} to ${lastIndex}`);
  }
  return ranges.length === 0
    ? ""
    : `${directory} can be restored to indexes ${formatList(ranges)}. `;
}

/**
 * Checks that the source is complete up to `to`, or to its end if that is null.
 *
 * @param isIgnored - True to warn of the defects instead of failing.
 * @throws {CommandError} With exit code 8 if it is incomplete, or 7 if it is corrupt.
 */
async function checkSource(
  source: OfflineSource,
  to: LogIndex | null,
  isIgnored: boolean,
  suggestions: CommandSuggestions,
  context: CommandContext,
): Promise<Completeness> {
  const { log, directory } = source;
  const steps = checkCompleteness(
    to === null ? log : log.stretchAt(to),
    openOfflineDisk(directory),
    to,
  );
  const contents = await runLogSteps(steps, "Loading the store", source, context);
  const messages = contents.defects.map((defect) =>
    formatRestoreDefect(defect, directory, suggestions),
  );
  const missingBefore = findMissingCopies(openOfflineDisk(directory));
  if (missingBefore !== null) messages.unshift(formatLostCopies(missingBefore));
  if (isIgnored || messages.length === 0) {
    for (const message of messages) context.terminal.printMessage(labeled("warning", message));
    return contents;
  }
  const nextStep = advice(
    "Nothing was restored. If you have moved files out of the backup, put them back. Otherwise, use another backup or another node's data. To restore this log as it is:",
    formatRetryCommand(context, suggestions.cluster, "--ignore-incomplete"),
  );
  const reasons = messages.map(asParagraph);
  throw new CommandError(
    [`cannot restore ${directory}, because it is incomplete`, ...reasons, nextStep].join("\n"),
    EXIT.rejected,
  );
}

/** Refuses to restore into the user's `directory` if the node's service would then start empty. */
function checkNoPackagedService(
  machine: HostEnvironment,
  cluster: string,
  id: NodeId,
  directory: string,
): void {
  const service = findPackagedService(machine, cluster, id);
  if (service === null) return;
  const message = advice(
    `cannot restore node ${id}, because the service ${service} has no data directory yet\nCreate the directory, then run this command again with sudo:`,
    `sudo install -d -o ${SERVICE_USER} -g ${SERVICE_USER} -m 700 ${serviceDataDirectory(machine, cluster, id)}`,
  );
  throw new CommandError(
    `${message}\nTo run the node without the service, add --data-dir ${shellQuote(directory)} instead.`,
    EXIT.rejected,
  );
}

/** Returns the name of the cluster that a backup or data directory belongs to, if it is known. */
function readOriginalName(directory: string): string | null {
  const owner =
    readLocalIdentity(directory) ?? orNull(() => readManifest(openOfflineDisk(directory)));
  return owner?.cluster ?? null;
}

function formatMissingKey(cluster: string, executable: string): string {
  return [
    `no cluster key was found, so the node of cluster "${cluster}" will refuse to start`,
    `A backup does not contain the cluster key. Copy the original cluster's raft.key to this machine. ${formatKeyLocation(cluster)} You do not need to restore again.`,
    advice("If that key is lost, see:", `${executable} help operations cluster-keys`),
  ].join("\n");
}

/** Returns the error for nodes that already run under the name of the new cluster. */
function nameInUseError(
  cluster: string,
  sameNameClusters: readonly DiscoveredCluster[],
  suggestions: CommandSuggestions,
): CommandError {
  const nodes = sameNameClusters.flatMap((other) => other.nodes);
  const names = nodes.map((node) => formatPeer(node, true));
  const listed = abbreviateList(names, `${suggestions.executable} clusters`).join(", ");
  const [verb, them] = nodes.length === 1 ? ["is", "that node"] : ["are", "those nodes"];
  const ids = [...new Set(nodes.map(({ id }) => id))].toSorted((a, b) => a - b);
  const reason = sameNameClusters.some(({ clusterId }) => clusterId !== null)
    ? "There would be two clusters with the same name, and both could accept writes."
    : "That cluster has not been bootstrapped and has no entries, but if it were bootstrapped, there would be two clusters with the same name.";
  const remedy = sameNameClusters.some(({ keyDiffers }) => keyDiffers)
    ? `This command cannot connect to ${them}. Give this machine the key file and the release that your cluster uses, and try again.`
    : `Stop ${them}, or give the restored cluster a different name with --cluster NAME.\n${advice(`To stop ${them}:`, suggestions.command(`stop ${ids.join(" ")}`))}`;
  return new CommandError(
    `cannot restore: ${listed} ${verb} already running under the cluster name "${cluster}"\n${reason} ${remedy}`,
    8,
  );
}

/** Reports whether `--save-old` may replace the files in `directory` with the log in `source`. */
function holdsOnlyOldNode(directory: string, disk: Disk, source: string): boolean {
  const isNode = tryInspect(directory)?.isBackup === false;
  return isNode && findUnrelatedFile(disk) === undefined && !isSameFile(directory, source);
}

/**
 * Returns the error for a target directory that is not empty. The message suggests `raft wipe` only
 * if a wipe would lose no entries and leave the directory empty.
 */
function notEmptyError(
  directory: string,
  isReplaceable: boolean,
  node: NodeData,
  context: CommandContext,
): CommandError {
  const { cluster } = node;
  const { identity, entries } = tryInspect(directory) ?? {};
  const isSameNode = identity?.cluster === cluster && identity.id === node.id;
  const copy = suggestSaveDirectory(`old-node-${node.id}`, context.machine);
  const nextStep =
    isSameNode && entries === 0 && isReplaceable
      ? advice(
          `It belongs to node ${node.id} of cluster "${cluster}", which has no entries. Delete that node's data, and then restore again:`,
          formatWipeCommand(node, context.executable),
        )
      : isReplaceable
        ? advice(
            "Choose another directory with --data-dir DIR, or save a copy of the old data and replace it:",
            formatRetryCommand(context, cluster, "--save-old", copy),
          )
        : "Move the directory elsewhere first, or choose another directory with --data-dir DIR.";
  return new CommandError(
    `cannot restore into ${directory}: the directory is not empty\n${nextStep}`,
    8,
  );
}

/** Verifies a backup that could not be restored, and explains which parts of it are usable. */
function formatCorruptBackupAdvice(
  directory: string,
  { terminal, executable }: CommandContext,
): string {
  terminal.showProgress("Checking which files of the backup are intact...");
  const { files, ok } = verifyDisk(openOfflineDisk(directory));
  terminal.showProgress("");
  const lines = ["If you have an intact copy of that file, put it in the backup and try again."];
  if (ok) return lines.join("\n");
  const groups = intactGroups(files).map((group) => {
    const [first, last] = [group[0]!, group.at(-1)!];
    const names = first === last ? first.file : `${first.file} to ${last.file}`;
    return `    ${names} (entries ${first.firstIndex} to ${last.lastIndex})`;
  });
  lines.push(
    groups.length === 0
      ? "Otherwise, this backup cannot be restored, because none of its files is intact."
      : "Restore cannot use any part of a corrupt file. Without an intact copy, you can restore one range of consecutive intact files, and the restored cluster will have only that range. Copy the files of one range and manifest.json to an empty directory, and restore from that directory with --ignore-incomplete. The intact ranges are:",
    ...groups,
  );
  const log = `    ${executable} log --offline ${shellQuote(directory)}`;
  const commands = readableRanges(files).map((flag) => `${log} ${flag}`);
  if (commands.length > 0)
    lines.push("To read the entries before or after the corrupt ones:", ...commands);
  return lines.join("\n");
}

/** Groups the intact files of a backup into runs of consecutive files. Each run can be restored. */
function intactGroups(files: readonly FileReport[]): readonly (readonly FileReport[])[] {
  const groups: FileReport[][] = [];
  for (const file of files.filter(
    ({ state, firstIndex }) => state === "intact" && firstIndex !== null,
  )) {
    const group = groups.at(-1);
    if (group?.at(-1)!.lastIndex === file.firstIndex! - 1) group.push(file);
    else groups.push([file]);
  }
  return groups;
}

/**
 * Returns the options of `raft log` that select the entries before and after the corrupt entries.
 * Returns no options if a file is missing or has a corrupt header, because `raft log` may then be
 * unable to open the backup.
 */
function readableRanges(files: readonly FileReport[]): readonly string[] {
  const ranges = files.filter(({ state }) => state === "corrupt").map((file) => file.corruptRange);
  const [first, last] = [ranges[0], ranges.at(-1)];
  if (first === undefined || last === undefined || ranges.includes(undefined)) return [];
  return [
    ...(first.from > (files[0]?.firstIndex ?? Infinity) ? [`--to ${first.from - 1}`] : []),
    ...(last.to < (files.at(-1)?.lastIndex ?? 0) ? [`--from ${last.to + 1}`] : []),
  ];
}

/**
 * Copies the log of `source` to the new node's disk, and returns the node's identity.
 * If the copy fails or is interrupted, the new data directory is left empty.
 */
async function copyLog(
  source: OfflineSource,
  lastIndex: LogIndex,
  disk: Disk,
  node: { readonly cluster: string; readonly id: NodeId },
  context: CommandContext,
): Promise<Identity> {
  const sourceDisk = openOfflineDisk(source.directory);
  const creation = {
    incarnation: randomId(systemEntropy),
    nowMs: context.clock.wallMs(),
    requiresKey: requiresKey(sourceDisk),
  };
  const gaps = readIndexGaps(sourceDisk);
  const steps = restore(source.log, disk, { ...node, ...creation }, lastIndex, gaps);
  try {
    return await runLogSteps(steps, "Restoring", source, context, lastIndex);
  } catch (error) {
    wipeDisk(disk);
    const isFull = error instanceof DiskFailure && isDiskFull(error);
    if (!isFull || tryInspect(source.directory)?.isBackup !== true) throw error;
    throw backupTooLargeError(error, source.directory, context);
  }
}

/** Replaces the usual advice for a full disk, which may hold nothing but the restored log. */
function backupTooLargeError(
  { message }: DiskFailure,
  backup: string,
  { executable }: CommandContext,
): CommandError {
  const nextStep = advice(
    "Nothing was restored. A backup also keeps the entries that the cluster has trimmed. If you cannot provide more space, prune the backup: move its oldest files (*.log) elsewhere, and keep them. The new cluster will lack their entries, which a state machine without snapshots needs. The rest should take about a third of the disk, because a node needs spare space. Check it before you restore again:",
    `${executable} verify ${shellQuote(backup)}`,
  );
  const [cause] = message.split("\n");
  return new CommandError(`the backup does not fit: ${cause}\n${nextStep}`, EXIT.notApplied);
}
