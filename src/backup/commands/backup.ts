/**
 * `raft backup` copies the cluster's log to a directory. Each run adds files with the new entries
 * and then deletes the oldest internal entries if they exceed a limit.
 */

import { isRaftError, RaftError } from "../../client/errors.ts";
import { formatCorruption, formatUnsupportedData } from "../../diagnostics/directory-errors.ts";
import { formatDuration } from "../../diagnostics/durations.ts";
import { advice, labeled, lines, shortId, formatSize } from "../../diagnostics/format.ts";
import { absolutePath } from "../../client/lookup/paths.ts";
import {
  DiskFailure,
  isDiskFull,
  CorruptionError,
  UnsupportedFormatError,
} from "../../base/os/disk.ts";
import { randomId, systemEntropy } from "../../base/os/entropy.ts";
import { makeDirectory, maybeRemoveDirectory } from "../../base/os/file-system.ts";
import { openOfflineDisk } from "../../base/os/real-disk.ts";
import { isStoreUsed } from "../../formats/store-log.ts";
import { backUp, type BackupRefusal, type BackupResult } from "../rules/backup.ts";
import { isIncomplete } from "../../storage/offline/inspect.ts";
import { ConcurrentBackupError } from "../../storage/recovery/pending-segment.ts";
import { FLAGS } from "../../cli/args/options.ts";
import { CLIENT_FLAGS, type CommandClient, withClient } from "../../cli/cluster/with-client.ts";
import { type CommandContext, defineRaftCommand } from "../../cli/command.ts";
import { CommandError, EXIT, UsageError } from "../../cli/exit-codes.ts";
import { checkDataFormat } from "../../cli/host/node-errors.ts";
import { CORRUPT_BACKUP_ADVICE } from "../../cli/host/offline-log.ts";
import {
  formatComplete,
  formatIncompleteSummary,
  incompleteBackupAdvice,
  runningClusterAdvice,
} from "../../cli/output/store-in-log.ts";
import { formatRange } from "../../cli/output/retained-log.ts";
import { checkMounted, maybeWarnOfSize, recordMountPoint } from "./destinations.ts";

const NEW_DIRECTORY_ADVICE =
  "Leave the existing directory as it is, and back up to a new, empty directory.";

/** Error codes with which a network share reports that it has lost its server. */
const SHARE_UNAVAILABLE_CODES = new Set([
  ...["ESTALE", "EHOSTDOWN", "EHOSTUNREACH", "ENETUNREACH"],
  ...["ENOTCONN", "ECONNABORTED", "ECONNRESET", "ETIMEDOUT"],
]);

/** The declaration of `raft backup`. */
export const backupCommand = defineRaftCommand({
  name: "backup",
  overview: [
    "The first backup to DIR copies the entire log, including the key-value store. Each later one adds the new entries, also if the cluster has deleted old commands in between. An interrupted backup continues at the next run.",
    "For scheduled backups, see `raft help operations backups`. Give them --cluster if this machine may also have a node of another cluster.",
  ],
  notes: [
    "DIR keeps every user entry, and the complete state of this run and the previous one. Older commands are deleted once they exceed 512 MB, or four times the size of the store if that is more. Copy DIR only while no backup is running.",
    "The command exits with code 7 if the backup lacks a part of the key-value store. It does not read the older files again, and does not load the store. `raft verify DIR` does both.",
    "To drop old user entries, delete the oldest files in DIR. The store and each state machine need the files from their latest snapshots on, so move old files elsewhere and run `raft verify DIR` first.",
    "DIR may be on a network share or an exFAT drive. If that file system does not implement fsync, a power failure can lose or corrupt the files that the last run wrote. If a share or drive that has received one of your backups is not mounted, the command exits with code 4.",
    "DIR belongs to one cluster, so a restored or recovered cluster needs a new directory. Of two simultaneous backups to DIR, one exits with code 4.",
    "After a complete backup, the command appends a small internal entry, from which `raft status` and the metrics show the backup's age. If the cluster cannot store that entry, the command warns, and still exits with 0.",
  ],
  positionals: { usage: "DIR", min: 1, max: 1 },
  args: {
    quiet: {
      ...FLAGS.quiet,
      description: "Print nothing if the backup succeeds, except warnings and the output of --json",
    },
    json: FLAGS.json,
    ...CLIENT_FLAGS,
  },
  json: {
    shape:
      "{cluster, directory, first, last, addedEntries, addedBytes, tookMs, store: {incomplete}}",
    fields: [
      ["first, last", "Indexes of the oldest and newest entry in the backup"],
      [
        "addedEntries, addedBytes",
        "Amount that this run copied, including internal entries such as no-ops; 0 if there was nothing new",
      ],
      ["tookMs", "Duration of this run in milliseconds"],
      ["store", "The key-value store, or null if it has never been used"],
      [
        "incomplete",
        "True if the backup cannot bring back the store. The object then also has the field error",
      ],
    ],
  },
  commonOptions: ["quiet", "json", "cluster"],
  examples: [
    ["backup /mnt/nas/raft", "Create a backup, or add the new entries to it"],
    ["backup -q /mnt/nas/raft", "Back up and print only errors (for cron)"],
  ],
  exitCodes: [3, 4, 7, 8, 130],
  hasSideEffects: true,
  runsBesideDemo: true,
  async run(args, context) {
    const [path = ""] = args.positionals;
    if (path === "-")
      throw new UsageError(
        "cannot back up to standard output, because a backup is a directory\nGive the path of a directory. For one with the name -, write ./-",
        false,
      );
    const directory = absolutePath(context.machine, path);
    checkMounted(context.machine, directory);
    checkDataFormat(directory, `back up to ${directory}`, context.executable);
    return withClient(args, context, async (commandClient) => {
      const result = await backUpTo(directory, commandClient, context);
      const json = resultJson(commandClient.cluster, directory, result);
      const isJson = args.isEnabled("json");
      if (!isJson && !args.isEnabled("quiet"))
        await context.terminal.writeOutput(`${formatResult(result)}\n`);
      if (isIncomplete(result.stored)) {
        const message = lines(
          formatIncompleteSummary(result.stored, "this backup"),
          incompleteBackupAdvice(commandClient.suggestions),
          runningClusterAdvice(commandClient.suggestions),
        );
        throw new CommandError(message, EXIT.corrupt, json);
      }
      maybeWarnOfSize(directory, result.smallestDiskBytes, args.isEnabled("quiet"), context);
      await reportBackup(result, commandClient, context);
      if (isJson) await context.terminal.writeOutput(`${JSON.stringify(json)}\n`);
      return EXIT.success;
    });
  },
});

/** Tells the cluster of a complete backup. A failure is only a warning, as the backup is usable. */
async function reportBackup(
  { last }: BackupResult,
  { client }: CommandClient,
  { terminal }: CommandContext,
): Promise<void> {
  try {
    await client.reportBackup(last);
  } catch (error) {
    if (!(error instanceof RaftError)) throw error;
    const text = `the backup is complete, but the cluster did not confirm that it has recorded this: ${error.summary}\nUntil the next backup, the cluster's status and metrics may show an older one, or none.`;
    terminal.printMessage(labeled("warning", text));
  }
}

function formatResult(result: BackupResult): string {
  return [formatEntries(result), ...formatComplete(result.stored)].join("\n");
}

function formatEntries(result: BackupResult): string {
  const { first, last, firstAdded, addedBytes, source, tookMs } = result;
  const contents = formatRange(first, last);
  if (addedBytes === 0) return `There are no new entries. The backup contains ${contents}.`;
  const from = source === undefined ? "the leader" : `node ${source}`;
  const added = `Backed up ${formatRange(firstAdded, last)} (${formatSize(addedBytes)} from ${from} in ${formatDuration(tookMs, "compact")}).`;
  return firstAdded === first ? added : `${added} The backup now contains ${contents}.`;
}

function resultJson(cluster: string, directory: string, result: BackupResult) {
  const { first, last, addedEntries, addedBytes, tookMs, stored } = result;
  return {
    cluster,
    directory,
    first,
    last,
    addedEntries,
    addedBytes,
    tookMs,
    store: isStoreUsed(stored.store) ? { incomplete: isIncomplete(stored) } : null,
  };
}

/** Starts or extends the backup in `directory`, and shows the progress. */
async function backUpTo(
  directory: string,
  commandClient: CommandClient,
  { clock, terminal, signal, executable, machine }: CommandContext,
): Promise<BackupResult> {
  let wasCreated: boolean | undefined;
  // Report at once, because the process may exit before a pending request ends.
  const reportInterruption = (): void =>
    terminal.printMessage(
      "The backup was interrupted. The next run will continue where it stopped.",
    );
  if (signal.aborted) reportInterruption();
  signal.addEventListener("abort", reportInterruption);
  try {
    const outcome = await backUp(commandClient.client, {
      cluster: commandClient.cluster,
      hasKey: commandClient.keyPath !== null,
      runId: randomId(systemEntropy),
      clock,
      signal,
      openDisk: () => {
        wasCreated = makeDirectory(directory);
        recordMountPoint(machine, directory);
        return openOfflineDisk(directory);
      },
      onProgress: (fraction, bytes) =>
        terminal.showProgress(`Backing up: ${Math.floor(fraction * 100)}% (${formatSize(bytes)})`),
    });
    if (outcome.type === "copied") return outcome;
    const exitCode = outcome.type === "not bootstrapped" || outcome.type === "overtaken" ? 4 : 8;
    throw new CommandError(formatRefusal(outcome, directory, commandClient), exitCode);
  } catch (error) {
    // The advice about an incomplete backup applies only once the directory exists.
    throw wasCreated === undefined ? error : toCommandError(error, directory, executable);
  } finally {
    signal.removeEventListener("abort", reportInterruption);
    terminal.showProgress("");
    if (wasCreated === true) maybeRemoveDirectory(directory);
  }
}

function formatRefusal(
  refusal: BackupRefusal,
  directory: string,
  { cluster, suggestions }: CommandClient,
): string {
  switch (refusal.type) {
    case "not bootstrapped":
      return `cannot back up cluster "${cluster}": it has not been bootstrapped yet, so it has no log`;
    case "other cluster":
      return advice(
        `cannot back up cluster "${cluster}" (ID ${shortId(refusal.clusterId)}) to ${directory}: ${refusal.reason}\n` +
          "Nothing was changed. Keep the existing backup, and back up this cluster to a new directory:",
        suggestions.command("backup NEW-DIR"),
      );
    case "unusable directory":
      return `cannot back up to ${directory}: ${refusal.reason}\n${NEW_DIRECTORY_ADVICE}`;
    case "unsupported record":
      return `cannot copy the cluster's log: ${refusal.reason}\nRun the backup with the same version of raft as the nodes.`;
    case "log diverges":
      return `cannot extend the backup: its entries do not match the cluster's log (${refusal.reason})\nThe backup probably belongs to another cluster that was restored or recovered from the same log. ${NEW_DIRECTORY_ADVICE}`;
    case "overtaken":
      return `the backup is incomplete, because the cluster deleted old entries faster than this command could copy them\nBack up to a faster disk, or at a quieter time. The backup will continue where it stopped.`;
    case "last entry differs":
      return `cannot extend the backup: it belongs to another cluster\n${NEW_DIRECTORY_ADVICE}`;
  }
}

/**
 * Converts a known backup failure to a `CommandError` with advice for the user. Returns any other
 * error unchanged.
 */
function toCommandError(error: unknown, directory: string, executable: string): unknown {
  if (error instanceof UnsupportedFormatError)
    return new CommandError(
      formatUnsupportedData(`back up to ${directory}`, error.message, executable),
      8,
    );
  if (error instanceof CorruptionError) {
    const corruption = formatCorruption(directory, error, error.message);
    return new CommandError(`cannot extend the backup: ${corruption}\n${CORRUPT_BACKUP_ADVICE}`, 7);
  }
  if (error instanceof ConcurrentBackupError)
    return new CommandError(
      `this backup stopped because another one is writing to ${directory}\nThe directory is intact. Run this command again when the other backup has finished.`,
      4,
    );
  if (error instanceof DiskFailure && SHARE_UNAVAILABLE_CODES.has(error.code))
    return new CommandError(
      `the backup is incomplete because the network share is unavailable: ${error.message}\nRun this command again when the share is available. The backup will continue where it stopped.`,
      4,
    );
  if (error instanceof DiskFailure && isDiskFull(error))
    return new CommandError(
      `the backup is incomplete: ${error.message}\nThen run this command again. The backup will continue where it stopped.`,
      4,
    );
  if (isRaftError(error, "TRIMMED"))
    return new CommandError(
      `cannot extend the backup in ${directory}: the cluster has trimmed user entries that were not backed up yet\nThe log now starts at index ${error.details.firstIndex}, so the backup would have a gap. ${NEW_DIRECTORY_ADVICE}`,
      8,
    );
  return error;
}
