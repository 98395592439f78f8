/** Explains why `raft restore` has refused or failed, and what the user can do. */

import type { NodeId } from "../../base/types.ts";
import type { DiscoveredCluster } from "../../client/types.ts";
import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { formatWipeCommand, type NodeData } from "../../diagnostics/directory-errors.ts";
import {
  advice,
  abbreviateList,
  asParagraph,
  labeled,
  formatPeer,
  shellQuote,
} from "../../diagnostics/format.ts";
import { absolutePath } from "../../client/lookup/paths.ts";
import type { DiskFailure } from "../../base/os/disk.ts";
import { openOfflineDisk } from "../../base/os/real-disk.ts";
import { type FileReport, verifyDisk } from "../../storage/offline/verify.ts";
import { type CommandContext, formatRetryCommand } from "../../cli/command.ts";
import { CommandError, EXIT } from "../../cli/exit-codes.ts";
import { tryInspect } from "../../cli/host/node-data.ts";
import { suggestSaveDirectory } from "../../cli/host/save-directory.ts";

/** Returns the error for nodes that already run under the name of the new cluster. */
export function nameInUseError(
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

/**
 * Returns the error for a target directory that is not empty. The message suggests `raft wipe` only
 * if a wipe would lose no entries and leave the directory empty.
 */
export function notEmptyError(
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

/** Replaces the usual advice for a full disk, which may hold nothing but the restored log. */
export function backupTooLargeError(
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

/**
 * Adds advice to the error of a failed restore.
 *
 * @param oldData - The message about data that `--save-old` has already moved, if any.
 */
export function explainFailure(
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

/** Says where `--save-old` has put the old data, for a restore that has failed after the wipe. */
export function formatOldDataMoved(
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
