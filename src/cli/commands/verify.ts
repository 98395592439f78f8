/**
 * `raft verify` checks data directories and backups on this machine for corruption. For a running
 * node, it skips the files that the node is still writing.
 */

import { shellQuote } from "../../base/text.ts";
import type { NodeId } from "../../base/types.ts";
import { clusterFlag, CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { rejoinAdvice } from "../../diagnostics/directory-errors.ts";
import { advice } from "../../diagnostics/format.ts";
import type { HostEnvironment } from "../../lookup/paths.ts";
import { CORRUPTION_MARKER_FILE } from "../../storage/directory/corruption-marker.ts";
import { inspectStateMachines } from "../../storage/offline/real-directory.ts";
import {
  type DirectoryReport,
  type FileReport,
  verifyDirectory,
} from "../../storage/offline/verify.ts";
import { customFlag } from "../args/options.ts";
import { readSpecifiedCluster, TARGET_FLAGS } from "../cluster/target.ts";
import type { RaftCommand } from "../command.ts";
import { findNodesWithData } from "../host/data-search.ts";
import type { LocalNode } from "../host/local-nodes.ts";
import { CORRUPT_BACKUP_ADVICE } from "../host/offline-log.ts";
import { isUserDataDirectory } from "../host/paths.ts";
import {
  formatComplete,
  formatIncomplete,
  incompleteBackupAdvice,
  runningClusterAdvice,
} from "../output/stored-state-machines.ts";
import { type Column, left, formatTable } from "../output/table.ts";

/** The declaration of `raft verify`. */
export const verifyCommand: RaftCommand = {
  name: "verify",
  notes: [
    "Verifies the checksums of files on this machine, and exits with code 7 if it finds corruption. It changes nothing, and skips the file to which a running node is writing.",
    "For a backup or a stopped node, it also warns if the log lacks a part of the key-value store or of a state machine. That does not change the exit code.",
  ],
  positionals: { usage: "[DIR]", min: 0, max: 1 },
  args: {
    ...TARGET_FLAGS,
    cluster: customFlag(
      "cluster",
      "Check only the data of this cluster",
      "the cluster named in the key file; without a key file, all clusters",
    ),
    "data-dir": customFlag(
      "data-dir",
      "Directory to check; the same as the argument DIR",
      "the data directories of all nodes on this machine",
    ),
  },
  examples: [
    ["verify", "Check every node that has data on this machine"],
    [
      "verify DIR",
      "Check DIR, which can be a data directory, a backup, or a directory that contains several of them",
    ],
  ],
  exitCodes: [7, 8, 130],
  async run(args, context) {
    const { terminal, machine } = context;
    const [argument] = args.positionals;
    if (argument !== undefined && args.isSpecified("data-dir"))
      args.problems.push(
        "specify the directory either as an argument or with --data-dir, not both",
      );
    const cluster = readSpecifiedCluster(args, context);
    const specifiedDirectory = argument ?? args.text("data-dir");
    let isIntact = true;
    for (const node of findNodesWithData(specifiedDirectory, cluster, context)) {
      const report = verifyDirectory(node.directory, node.lock !== null);
      isIntact &&= report.ok;
      const text = formatDirectoryReport(
        node,
        report,
        context.executable,
        formatDataDirFlag(node, machine),
      );
      const stateMachines = formatStoredStateMachines(node, report, context.executable);
      await terminal.writeOutput(`${[text, ...stateMachines].join("\n")}\n`);
    }
    return isIntact ? 0 : 7;
  },
};

/**
 * Returns the `--data-dir` option that selects the node's directory in a suggested command, or ""
 * if the node uses the default directory.
 */
function formatDataDirFlag(
  { cluster, id, directory }: LocalNode,
  machine: HostEnvironment,
): string {
  if (isUserDataDirectory(machine, directory, cluster, id)) return "";
  return ` --data-dir ${shellQuote(directory, machine.platform)}`;
}

/** Formats the state machines of an intact backup or stopped node. */
function formatStoredStateMachines(
  { cluster, directory, lock }: LocalNode,
  { isBackup, ok }: DirectoryReport,
  executable: string,
): readonly string[] {
  const stored = ok && lock === null ? inspectStateMachines(directory) : null;
  const warning = isBackup
    ? formatIncomplete(stored, "this backup", (rows) => [incompleteBackupAdvice(rows)])
    : formatIncomplete(stored, "this node's log", (rows) => [
        "If the node was still catching up when it stopped, start it, and it receives the rest from the leader. Until then, use another node for a recovery.",
        runningClusterAdvice(rows, new CommandSuggestions(executable, clusterFlag(cluster))),
      ]);
  return [...formatComplete(stored), ...warning];
}

const STATUS_NAMES: Readonly<Record<FileReport["state"], string>> = {
  intact: "intact",
  torn: "incomplete",
  prepared: "preallocated",
  replaced: "obsolete",
  "in use": "in use",
  corrupt: "corrupt",
};

/** Explanations of the file statuses for which the verification gives no reason of its own. */
const STATUS_LEGEND = [
  ["prepared", "A preallocated file is empty and reserves disk space for future entries."],
  ["replaced", "An obsolete file is no longer part of the log. The node deletes it by itself."],
] as const;

const COLUMNS: readonly Column<FileReport>[] = [
  left("FILE", ({ file }) => file),
  left("STATUS", ({ state }) => STATUS_NAMES[state]),
  left("ENTRIES", formatEntryRange),
];

function formatEntryRange({ firstIndex, lastIndex, entries }: FileReport): string {
  if (firstIndex === null || lastIndex === null || entries <= 0) return "-";
  return `${firstIndex} to ${lastIndex}`;
}

/**
 * Formats the result for one directory: a heading, a table of files, the reason why a file is not
 * intact, and a conclusion with advice.
 *
 * @param flag - The `--data-dir` option to add to suggested commands, or "".
 */
export function formatDirectoryReport(
  { id, cluster, directory, lock }: LocalNode,
  report: DirectoryReport,
  executable: string,
  flag = "",
): string {
  const { identity, isBackup, files, ok } = report;
  const state = lock === null ? "" : " (running)";
  const isKnown = lock !== null || identity !== null;
  const name = isKnown ? `Node ${id} of cluster "${cluster}"${state}` : "Unidentified node";
  const heading = `${isBackup ? "Backup" : name} in ${directory}`;
  if (files.every(({ state }) => state === "in use" || state === "prepared"))
    return `${heading}\nNothing was checked, because the node is still writing to its files. To check them, stop the node first.`;
  const reasons = files.flatMap(({ file, offset, reason }) => {
    const location = offset === null ? "" : ` at byte ${offset}`;
    return reason === null ? [] : `  ${file}${location}: ${reason}`;
  });
  for (const [status, meaning] of STATUS_LEGEND)
    if (files.some(({ state }) => state === status)) reasons.push(`  ${meaning}`);
  const intactText =
    lock === null
      ? "No corruption found."
      : "No corruption found. Files that are in use were not checked.";
  const suggestions = new CommandSuggestions(executable, clusterFlag(cluster));
  const corruptText =
    lock === null
      ? formatStoppedNodeAdvice(report, suggestions, flag)
      : formatRunningNodeAdvice(id, report, suggestions);
  return [heading, formatTable(COLUMNS, files), ...reasons, ok ? intactText : corruptText].join(
    "\n",
  );
}

/** Formats the advice for corruption in the data of a running node. */
function formatRunningNodeAdvice(
  id: NodeId,
  { problem, files }: DirectoryReport,
  suggestions: CommandSuggestions,
): string {
  if (problem === null && hasOnlyRepairableHeaders(files))
    return "Corruption found in a segment header. No action is needed: the node checks its headers regularly and will repair this one from a spare copy.";
  return problem === null
    ? advice(
        "Corruption found in log entries. The node repairs them from another member when it reads them from disk. If they are recent entries, restart the node first, because it serves those from memory. To make it read the log:",
        suggestions.command(`log --node ${id}`),
      )
    : advice(
        "Corruption found in the identity file. The node cannot restart until the file is repaired. It rewrites the file by itself within a few seconds, and also when you shut it down gracefully:",
        suggestions.command(`stop ${id}`),
      );
}

function hasOnlyRepairableHeaders(files: readonly FileReport[]): boolean {
  return files.every((file) => file.state !== "corrupt" || file.isHeaderRepairable === true);
}

/**
 * Formats the advice for corruption in a backup or in the data of a stopped node.
 *
 * A node repairs corrupt entries from another member when it reads them. However, it cannot start
 * without its identity, its hard state (term and vote) and its segment headers.
 */
function formatStoppedNodeAdvice(
  { identity, isBackup, files }: DirectoryReport,
  suggestions: CommandSuggestions,
  flag: string,
): string {
  if (isBackup) return `Corruption found. ${CORRUPT_BACKUP_ADVICE}`;
  const id = identity?.id ?? "ID";
  const cannotStart = files.some(
    ({ file, state, firstIndex, isHeaderRepairable }) =>
      state === "corrupt" &&
      firstIndex === null &&
      file !== CORRUPTION_MARKER_FILE &&
      isHeaderRepairable !== true,
  );
  const up = suggestions.command(`up --id ${id}`, flag);
  if (hasOnlyRepairableHeaders(files))
    return advice(
      "Corruption found in a segment header. To repair it from its spare copy, start the node:",
      up,
    );
  const wipe = suggestions.command(`wipe ${id}`, flag);
  const replace = suggestions.command(`members replace ${id}`);
  if (cannotStart)
    return `Corruption found. The node cannot start with this data.\n${rejoinAdvice(wipe, up, replace)}`;
  return [
    advice(
      "Corruption found in log entries. The node repairs them from another member when it reads them. Start the node:",
      up,
    ),
    advice("Then make it read its log:", suggestions.command(`log --node ${id}`)),
  ].join("\n");
}
