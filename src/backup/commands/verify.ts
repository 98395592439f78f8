/**
 * `raft verify` checks data directories and backups on this machine for corruption, and checks that
 * their logs are complete. For a running node, it checks only the files that are no longer written.
 */

import { printable, printableJson } from "../../base/text.ts";
import type { NodeId } from "../../base/types.ts";
import { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { formatCorruption, rejoinAdvice } from "../../diagnostics/directory-errors.ts";
import { advice, labeled, shellQuote } from "../../diagnostics/format.ts";
import { CorruptionError, type Disk } from "../../base/os/disk.ts";
import { openOfflineDisk } from "../../base/os/real-disk.ts";
import { checkCompleteness, type Completeness } from "../../kv/offline/completeness.ts";
import { findMissingCopies } from "../../storage/offline/inspect.ts";
import { OfflineLog } from "../../storage/offline/offline-log.ts";
import {
  type DirectoryReport,
  type FileReport,
  verifyInSteps,
} from "../../storage/offline/verify.ts";
import { LOG_LIMITS } from "../../storage/types.ts";
import type { ArgumentReader } from "../../cli/args/argument-reader.ts";
import { customFlag } from "../../cli/args/options.ts";
import { readSpecifiedCluster, TARGET_FLAGS } from "../../cli/cluster/target.ts";
import { type CommandContext, defineRaftCommand } from "../../cli/command.ts";
import { EXIT, type ExitCode } from "../../cli/exit-codes.ts";
import { findNodesWithData } from "../../cli/host/data-search.ts";
import type { LocalNode } from "../../client/lookup/node-scan.ts";
import { listDefaultNodes } from "../../cli/host/local-nodes.ts";
import { CORRUPT_BACKUP_ADVICE, runWithProgress } from "../../cli/host/offline-log.ts";
import { listOtherCandidates } from "./other-candidates.ts";
import { formatStoreSummary, formatVerifyDefect } from "../../kv/commands/log-defects.ts";
import { formatMissingCopies } from "../../cli/output/store-in-log.ts";
import { formatVerifyLoss } from "./lost-state-machines.ts";
import { type Column, left, formatPlainTable } from "../../cli/output/table.ts";

const CATCH_UP_ADVICE =
  "Start the node, and it receives the rest from the leader. Until then, use another node for a recovery.";

/** The result for one directory. */
interface Verification {
  readonly node: LocalNode;
  readonly report: DirectoryReport;
  /** The contents of the log. Null if it is empty or corrupt, or if its node is running. */
  readonly contents: Completeness | null;
  /** The messages for the problems that the reports of the single files do not show. */
  readonly problems: readonly string[];
  /** The messages that do not make the command fail. */
  readonly warnings?: readonly string[];
}

/** The options of `raft verify`, in the order of its help. */
const VERIFY_FLAGS = {
  quiet: customFlag("quiet", "Print only the directories that fail, and the output of --json"),
  json: customFlag("json", "Print the result, or the error, as one JSON object"),
  ...TARGET_FLAGS,
  cluster: customFlag(
    "cluster",
    "Check only the data of this cluster",
    "the cluster named in the key file; without a key file, all clusters",
  ),
  "data-dir": customFlag(
    "data-dir",
    "Directory to check; the same as the argument DIR",
    "the data directories in the default location, including those of services. The command names the other directories in which your nodes have data",
  ),
};

type VerifyOption = keyof typeof VERIFY_FLAGS;

/** The declaration of `raft verify`. */
export const verifyCommand = defineRaftCommand({
  name: "verify",
  overview: [
    "Verifies the checksums of files on this machine, and changes nothing. For a backup or a stopped node, it also loads the key-value store into memory as a node would, and prints its keys, size and revision.",
  ],
  notes: [
    "It exits with code 7 if a file is corrupt, if the store cannot be loaded, or if the log lacks old user entries or a part of the store. It also does so for a backup whose first run has not finished, that lacks its newest files, or that ends during a `raft kv import`.",
    "It names each state machine that has a snapshot, but could not start after a restore. For a backup, it then exits with code 7. For a stopped node, it only warns.",
    "For a running node, it skips the file to which the node is writing, and does not load the store. It exits with code 8 if that leaves nothing to check.",
  ],
  positionals: { usage: "[DIR]", min: 0, max: 1 },
  args: VERIFY_FLAGS,
  json: {
    shape:
      "{ok, directories: [{directory, kind, ok, files: [{file, status, first, last, reason}], store: {keys, leases, dataBytes, revision}, lostStateMachines, problems}]}",
    fields: [
      ["ok", "True if the command exits with code 0; in a directory, true if it has no problem"],
      ["kind", '"backup", "stopped node" or "running node"'],
      ["first, last", "Indexes of the entries in the file, or null if it has none"],
      ["store", "The key-value store, or null if there is none or it was not loaded"],
      ["dataBytes", "Size of the keys, values and leases, as it counts toward the quota"],
      [
        "lostStateMachines",
        "State machines that could not start after a restore, each as {name, snapshotIndex, code}; the code is TRIMMED or SNAPSHOT_UNUSABLE",
      ],
      ["problems", "One message for each problem other than a corrupt file"],
    ],
  },
  commonOptions: ["quiet", "json", "cluster"],
  examples: [
    ["verify", "Check the nodes whose data is in the default location"],
    [
      "verify DIR",
      "Check DIR, which can be a data directory, a backup, or a directory that contains several of them",
    ],
    ["verify -q /mnt/nas/raft", "Check a backup and print only problems (for cron)"],
  ],
  exitCodes: [7, 8, 130],
  async run(args, context) {
    const [argument] = args.positionals;
    if (argument !== undefined && args.isSpecified("data-dir"))
      args.problems.push(
        "specify the directory either as an argument or with --data-dir, not both",
      );
    const cluster = readSpecifiedCluster(args, context);
    const specifiedDirectory = argument ?? args.text("data-dir");
    try {
      const nodes = findNodesWithData(specifiedDirectory, cluster, context);
      return await verifyNodes(nodes, args, context);
    } finally {
      // The note also explains the error if all data is outside the default location.
      if (specifiedDirectory === null && !args.isEnabled("quiet")) reportSkipped(cluster, context);
    }
  },
});

/** Checks each directory, prints the results, and returns the exit code. */
async function verifyNodes(
  nodes: readonly LocalNode[],
  args: ArgumentReader<VerifyOption>,
  context: CommandContext,
): Promise<ExitCode> {
  const results: Verification[] = [];
  for (const node of nodes) results.push(await verifyNode(node, context));
  const isUnchecked = results.every(({ report }) => isNothingChecked(report));
  const ok = !isUnchecked && results.every(isPassed);
  const shown = results.filter(
    (each) => !args.isEnabled("quiet") || isUnchecked || !isPassed(each),
  );
  // Print only at the end. If the reader closed the pipe earlier, as in `raft verify | head`, the
  // command would exit with code 0 before it has checked the other directories.
  const output = args.isEnabled("json")
    ? [printableJson({ ok, directories: results.map(verificationJson) })]
    : shown.map((each) => formatVerification(each, context));
  await context.terminal.writeOutput(output.map((text) => `${text}\n`).join(""));
  return ok ? EXIT.success : isUnchecked ? EXIT.rejected : EXIT.corrupt;
}

/** Names the recorded directories of `cluster`, or of all clusters, that the search omits. */
function reportSkipped(
  cluster: string | null,
  { machine, executable, terminal }: CommandContext,
): void {
  const checked = listDefaultNodes(machine).map(({ directory }) => directory);
  const commands = listOtherCandidates(machine, checked, cluster, null).map(
    ({ directory }) => `${executable} verify ${shellQuote(directory)}`,
  );
  if (commands.length === 0) return;
  const text =
    "the data outside the default location, or behind a link, was not checked\nTo check it:";
  terminal.printMessage(labeled("note", advice(text, ...commands)));
}

/** Checks the files of a directory, and then its log if the files are intact and not in use. */
async function verifyNode(node: LocalNode, context: CommandContext): Promise<Verification> {
  const { cluster, directory, state } = node;
  const disk = openOfflineDisk(directory);
  const report = await runWithProgress(
    verifyInSteps(disk, LOG_LIMITS, state !== "stopped"),
    (fraction) => `Checking the files: ${Math.floor(fraction * 100)}%`,
    context,
  );
  if (!report.ok || state !== "stopped") return { node, report, contents: null, problems: [] };
  const missingBefore = findMissingCopies(disk);
  const missing =
    missingBefore === null ? [] : [`${formatMissingCopies(missingBefore)}\n${CATCH_UP_ADVICE}`];
  const result = { node, report, contents: null, problems: missing };
  const hasEntries = report.files.some(({ entries }) => entries > 0);
  if (!hasEntries && !report.isBackup) return result;
  try {
    const contents = await checkLog(disk, context);
    const suggestions = new CommandSuggestions(context.executable, cluster);
    const problems = (contents?.defects ?? []).map((defect) =>
      formatVerifyDefect(defect, report.isBackup, suggestions),
    );
    const losses = (contents?.lostStateMachines ?? []).map((lost) =>
      formatVerifyLoss(lost, report.isBackup, suggestions),
    );
    // A lost state machine is no fault of a node, which can still start with this data.
    const [errors, warnings] = report.isBackup ? [losses, []] : [[], losses];
    return { node, report, contents, problems: [...missing, ...problems, ...errors], warnings };
  } catch (error) {
    if (!(error instanceof CorruptionError)) throw error;
    return { ...result, problems: [formatCorruption(directory, error, error.message)] };
  }
}

async function checkLog(disk: Disk, context: CommandContext): Promise<Completeness | null> {
  const log = OfflineLog.open(disk);
  if (log === null) return null;
  try {
    const formatProgress = (index: number) =>
      `Loading the store: index ${index} of ${log.lastIndex}`;
    return await runWithProgress(checkCompleteness(log, disk), formatProgress, context);
  } finally {
    log.close();
  }
}

function isPassed({ report, problems }: Verification): boolean {
  return report.ok && problems.length === 0;
}

function isNothingChecked({ files }: DirectoryReport): boolean {
  return files.every(({ state }) => state === "in use" || state === "prepared");
}

function verificationJson(verification: Verification): object {
  const { node, report, contents, problems } = verification;
  return {
    directory: node.directory,
    kind: report.isBackup ? "backup" : node.state === "stopped" ? "stopped node" : "running node",
    ok: isPassed(verification),
    files: report.files.map(({ file, state, entries, firstIndex, lastIndex, reason }) => ({
      file,
      status: STATUS_NAMES[state],
      first: entries > 0 ? firstIndex : null,
      last: entries > 0 ? lastIndex : null,
      reason,
    })),
    store: contents?.store ?? null,
    lostStateMachines: contents?.lostStateMachines ?? [],
    problems,
  };
}

function formatVerification(
  { node, report, contents, problems, warnings = [] }: Verification,
  { executable }: CommandContext,
): string {
  const lines = [formatDirectoryReport(node, report, executable)];
  if (contents?.store) lines.push(formatStoreSummary(contents.store));
  lines.push(...warnings.map((warning) => labeled("warning", warning)));
  return [...lines, ...problems.map((problem) => labeled("error", problem))].join("\n");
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
  [
    "replaced",
    "An obsolete file is no longer part of the log. The node or the next backup deletes it.",
  ],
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
 */
export function formatDirectoryReport(
  { id, cluster, directory, state }: LocalNode,
  report: DirectoryReport,
  executable: string,
): string {
  const { identity, isBackup, files, ok } = report;
  const suffix = state === "stopped" ? "" : " (running)";
  const isKnown = state !== "stopped" || identity !== null;
  const name = isKnown ? `Node ${id} of cluster "${cluster}"${suffix}` : "Unidentified node";
  const heading = `${isBackup ? "Backup" : name} in ${printable(directory)}`;
  if (isNothingChecked(report))
    return `${heading}\nNothing was checked, because the node is still writing to its files. To check them, stop the node first.`;
  const reasons = files.flatMap(({ file, offset, reason }) => {
    const location = offset === null ? "" : ` at byte ${offset}`;
    return reason === null ? [] : `  ${file}${location}: ${reason}`;
  });
  for (const [status, meaning] of STATUS_LEGEND)
    if (files.some(({ state }) => state === status)) reasons.push(`  ${meaning}`);
  const intactText =
    state === "stopped"
      ? "No corruption found."
      : "No corruption found. Files that are in use were not checked.";
  const suggestions = new CommandSuggestions(executable, cluster);
  const corruptText =
    state === "stopped"
      ? formatStoppedNodeAdvice(report, suggestions)
      : formatRunningNodeAdvice(id, report, suggestions);
  return [
    heading,
    formatPlainTable(COLUMNS, files),
    ...reasons,
    ok ? intactText : corruptText,
  ].join("\n");
}

/** Formats the advice for corruption in the data of a running node. */
function formatRunningNodeAdvice(
  id: NodeId,
  { problem, files }: DirectoryReport,
  suggestions: CommandSuggestions,
): string {
  if (problem === null && hasOnlyRepairableHeaders(files))
    return "Corruption found in a segment header. No action is needed: the node checks its headers regularly and will repair this one from a spare copy.";
  if (problem === null && isMerelyShort(files)) return formatShortLogAdvice(suggestions);
  return problem === null
    ? advice(
        "Corruption found in log entries. If another member has an intact copy, the node repairs them when it reads them from disk. Otherwise, restore a backup. If they are recent entries, restart the node first, because it serves those from memory. To make it read the log:",
        suggestions.command(`log --node ${id}`),
      )
    : advice(
        "Corruption found in the identity file. The node cannot restart until the file is repaired. It rewrites the file by itself within a few seconds, and also when you shut it down gracefully:",
        suggestions.command(`stop ${id}`),
      );
}

function isMerelyShort(files: readonly FileReport[]): boolean {
  return files.every((file) => file.state !== "corrupt" || file.isShort === true);
}

function formatShortLogAdvice({ executable }: CommandSuggestions): string {
  return advice(
    "Corruption found at the end of the log. While the node runs, it fetches the missing entries from the leader, and it does not vote until then. If the other voters cannot elect a leader, see:",
    `${executable} help operations if-the-surviving-log-is-corrupt`,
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
): string {
  if (isBackup) return `Corruption found. ${CORRUPT_BACKUP_ADVICE}`;
  const id = identity?.id ?? "ID";
  const cannotStart = files.some(
    ({ state, firstIndex, isHeaderRepairable, isShort }) =>
      state === "corrupt" && firstIndex === null && isShort !== true && isHeaderRepairable !== true,
  );
  if (hasOnlyRepairableHeaders(files))
    return "Corruption found in a segment header. To repair it from its spare copy, start the node.";
  if (isMerelyShort(files)) return formatShortLogAdvice(suggestions);
  if (cannotStart)
    return `Corruption found. The node cannot start with this data.\n${rejoinAdvice(suggestions.executable)}`;
  return advice(
    "Corruption found in log entries. If no other member has an intact copy, restore a backup. Otherwise, the node repairs them when it reads them. Start the node, and then make it read its log:",
    suggestions.command(`log --node ${id}`),
  );
}
