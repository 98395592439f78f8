/**
 * `raft backup` copies the cluster's log to a directory. Each run adds files with the new entries
 * and never changes an existing file.
 */

import type { LogIndex, NodeId } from "../../base/types.ts";
import type { RaftClient } from "../../client/client.ts";
import { RaftError, isRaftError } from "../../client/errors.ts";
import type { RecordsResponse } from "../../client/read-cursor.ts";
import type { ClusterStatus } from "../../client/types.ts";
import { formatCorruption, UNSUPPORTED_FORMAT_ADVICE } from "../../diagnostics/directory-errors.ts";
import { formatDuration } from "../../diagnostics/durations.ts";
import { advice, shellQuote, shortId, formatSize } from "../../diagnostics/format.ts";
import { absolutePath } from "../../lookup/paths.ts";
import { DiskFailure, isDiskFull, CorruptionError, UnsupportedFormatError } from "../../os/disk.ts";
import { randomId, systemEntropy } from "../../os/entropy.ts";
import { makeDirectory, maybeRemoveDirectory } from "../../os/file-system.ts";
import { openOfflineDisk } from "../../os/real-disk.ts";
import { clusterIdOf } from "../../protocol/cluster-id.ts";
import type { StateMachineRow } from "../../protocol/state-machines.ts";
import { countEntriesBetween } from "../../protocol/successor.ts";
import { maybeWriteClusterName } from "../../storage/offline/backup-name.ts";
import {
  BackupWriter,
  ConcurrentBackupError,
  OTHER_CLUSTER_REASON,
  PREDECESSOR_REASON,
} from "../../storage/offline/backup.ts";
import type { StoredStateMachines } from "../../storage/offline/inspect.ts";
import { FLAGS } from "../args/options.ts";
import { CLIENT_FLAGS, type CommandClient, withClient } from "../cluster/with-client.ts";
import type { CommandContext, RaftCommand } from "../command.ts";
import { CommandError } from "../exit-codes.ts";
import { CORRUPT_BACKUP_ADVICE } from "../host/offline-log.ts";
import {
  deleteAdvice,
  formatComplete,
  formatIncomplete,
  INCOMPLETE_BACKUP_ADVICE,
  incompleteRows,
} from "../output/stored-state-machines.ts";
import { formatRange } from "../output/retained-log.ts";

const NEW_DIRECTORY_ADVICE =
  "Leave the existing directory as it is, and back up to a new, empty directory.";

/** Error codes with which a network share reports that it has lost its server. */
const SHARE_UNAVAILABLE_CODES = new Set([
  ...["ESTALE", "EHOSTDOWN", "EHOSTUNREACH", "ENETUNREACH"],
  ...["ENOTCONN", "ECONNABORTED", "ECONNRESET", "ETIMEDOUT"],
]);

/** The declaration of `raft backup`. */
export const backupCommand: RaftCommand = {
  name: "backup",
  summary: "Back up the log incrementally to a directory",
  notes: [
    "The first backup to DIR copies the entire log from the running cluster. Each later backup copies only the new entries. If a backup is interrupted, the next one continues where it stopped.",
    "Each backup adds files to DIR and never changes existing files, so you can safely copy DIR with tools such as rsync. If you no longer need the oldest entries, you can delete the oldest files in DIR.",
    "A backup includes all state machines. Each needs the files from its latest snapshot on, so move old files elsewhere and run `raft verify DIR` before you delete them. If the backup lacks a part of a state machine, this command prints a warning, even with --quiet.",
    "To check a backup, run `raft verify DIR`. To read it without a cluster, run `raft log --offline DIR`. To create a cluster from it, see `raft restore --help`.",
    "DIR may be on a network share (SMB, NFS, sshfs) or an exFAT drive, because a backup needs no file locks, links or permissions. If the file system does not implement fsync, a power failure on the file server can lose or corrupt the newest backup file. `raft verify DIR` detects corruption.",
    "If two backups write to the same directory at the same time, one of them stops with exit code 4.",
    "A backup directory belongs to one cluster. A restored or recovered cluster is a new cluster, even under the same name, and needs a new directory.",
    "To back up every night at 03:00, add this line to a crontab: `0 3 * * *  cd /mnt/nas/raft && /usr/local/bin/raft backup -q .`",
    "In a scheduled backup, add --cluster NAME if this machine may also run a node of another cluster, for example to test a restore. Without --cluster, the backup fails while nodes of two clusters are running, because raft cannot tell which cluster to back up.",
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
      "{cluster, directory, first, last, addedEntries, addedBytes, tookMs, stateMachines: [{name, incomplete}]}",
    fields: [
      ["first, last", "Indexes of the oldest and newest entry in the backup"],
      [
        "addedEntries, addedBytes",
        "Amount that this run copied, including internal entries such as no-ops; 0 if there was nothing new",
      ],
      ["tookMs", "Duration of this run in milliseconds"],
      [
        "stateMachines",
        "List of {name, incomplete}; incomplete is true if the backup cannot bring back that state machine",
      ],
    ],
  },
  examples: [
    ["backup /mnt/nas/raft", "Create a backup, or add the new entries to it"],
    ["backup -q /mnt/nas/raft", "Back up and print only errors (for cron)"],
  ],
  exitCodes: [3, 4, 7, 8, 130],
  hasSideEffects: true,
  async run(args, context) {
    const directory = absolutePath(context.machine, args.positionals[0] ?? "");
    return withClient(args, context, async (commandClient) => {
      const result = await backUp(directory, commandClient, context);
      if (args.isEnabled("json"))
        await context.terminal.writeOutput(
          `${formatJson(commandClient.cluster, directory, result)}\n`,
        );
      else if (!args.isEnabled("quiet"))
        await context.terminal.writeOutput(`${formatResult(result)}\n`);
      const warnings = formatIncomplete(result.stored, "this backup", (rows) => [
        INCOMPLETE_BACKUP_ADVICE,
        deleteAdvice(
          "If no replica can start in the cluster either, you can give up the state:",
          rows,
          commandClient.suggestions,
        ),
      ]);
      for (const warning of warnings) context.terminal.printMessage(warning);
      return 0;
    });
  },
};

/** The outcome of one run of `raft backup`. */
interface BackupResult {
  /** The indexes of the oldest and the newest entry in the backup after this run. */
  readonly first: LogIndex;
  readonly last: LogIndex;
  /** The first index that this run copied, or would have copied if there had been new entries. */
  readonly firstAdded: LogIndex;
  readonly addedEntries: number;
  readonly addedBytes: number;
  readonly source: BackupSource;
  readonly tookMs: number;
  readonly stored: StoredStateMachines;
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

function formatJson(cluster: string, directory: string, result: BackupResult): string {
  const { first, last, addedEntries, addedBytes, tookMs, stored } = result;
  const incomplete = incompleteRows(stored);
  const stateMachines = stored.stateMachines.map((row) => ({
    name: row.name,
    incomplete: incomplete.includes(row),
  }));
  return JSON.stringify({
    cluster,
    directory,
    first,
    last,
    addedEntries,
    addedBytes,
    tookMs,
    stateMachines,
  });
}

/** Starts or extends the backup in `directory`. */
async function backUp(
  directory: string,
  { client, cluster, suggestions }: CommandClient,
  context: CommandContext,
): Promise<BackupResult> {
  // Wait for a leader first. If none is elected, the error from this call explains the cause.
  await client.leader({ wait: true });
  const sources = chooseSources(await client.status());
  const { bootstrapRecord } = client;
  if (bootstrapRecord === null)
    throw new CommandError(
      `cannot back up cluster "${cluster}": it has not been bootstrapped yet, so it has no log`,
      4,
    );
  const wasCreated = makeDirectory(directory);
  try {
    const disk = openOfflineDisk(directory);
    const writer = BackupWriter.open(disk, bootstrapRecord, randomId(systemEntropy));
    if (writer === OTHER_CLUSTER_REASON || writer === PREDECESSOR_REASON) {
      const id = shortId(clusterIdOf(bootstrapRecord));
      const lines = [
        `cannot back up cluster "${cluster}" (ID ${id}) to ${directory}: ${writer}`,
        advice(
          "Nothing was changed. Keep the existing backup, and back up this cluster to a new directory:",
          suggestions.command("backup NEW-DIR"),
        ),
        advice(
          "If you meant to extend the existing backup, specify the name of the cluster that it was taken from:",
          `${suggestions.executable} backup ${shellQuote(directory)} --cluster NAME`,
        ),
      ];
      throw new CommandError(lines.join("\n"), 8);
    }
    if (typeof writer === "string")
      throw new CommandError(
        `cannot back up to ${directory}: ${writer}\n${NEW_DIRECTORY_ADVICE}`,
        8,
      );
    const result = await copyLog(writer, client, sources, context);
    maybeWriteClusterName(disk, cluster);
    return result;
  } catch (error) {
    throw toCommandError(error, directory);
  } finally {
    if (wasCreated) maybeRemoveDirectory(directory);
  }
}

/**
 * Copies the entries that the backup does not have yet, and shows the progress.
 *
 * @throws {CommandError} If the cluster's log does not continue the backup's log (exit code 8).
 */
async function copyLog(
  writer: BackupWriter,
  client: RaftClient,
  sources: BackupSource[],
  { clock, terminal, signal }: CommandContext,
): Promise<BackupResult> {
  const startedMs = clock.monotonicMs();
  const { lastIndex } = writer;
  const isNew = lastIndex < writer.firstIndex;
  const countAddedEntries = (index: LogIndex): number =>
    countEntriesBetween(
      client.bootstrapRecord?.predecessor ?? null,
      Math.max(lastIndex, writer.firstIndex - 1),
      index,
    );
  let bytes = 0;
  try {
    for await (const page of readMissingPages(writer, client, sources, signal)) {
      const isFirstPage = isNew && bytes === 0;
      if (bytes === 0 && page.firstIndex > 1)
        writer.seedStateMachines(await listStateMachines(client), page.firstIndex);
      // A new backup also stores the cluster's leases (locks, jobs and consumers). Fetch the leases
      // after the first page, so that they are not older than the backup's first entry.
      const leases = isFirstPage ? await client.leases() : [];
      if (isFirstPage && page.firstIndex > 1)
        writer.setTrimmedSessions(await client.sessionTable(), page.firstIndex);
      // The first record may begin with entries that have been trimmed.
      const trimmedTo = isFirstPage ? firstRetainedIndex(await client.status()) : 0;
      const firstEntry = Math.max(page.firstIndex, Math.min(trimmedTo, page.lastIndex));
      const problem = writer.add(page, leases, firstEntry);
      if (problem instanceof UnsupportedFormatError)
        throw new CommandError(
          `cannot copy the cluster's log: ${problem.message}\nRun the backup with the same version of raft as the nodes.`,
          8,
        );
      if (problem !== null)
        throw new CommandError(
          `cannot extend the backup: its entries do not match the cluster's log (${problem})\nThe backup probably belongs to another cluster that was restored or recovered from the same log. ${NEW_DIRECTORY_ADVICE}`,
          8,
        );
      bytes += page.bytes.length;
      const fraction =
        countAddedEntries(page.lastIndex) / Math.max(1, countAddedEntries(page.commitIndex));
      terminal.showProgress(`Backing up: ${Math.floor(fraction * 100)}% (${formatSize(bytes)})`);
    }
    writer.close();
  } catch (error) {
    // Unless the disk failed, save the records received so far. They have already been verified,
    // and the next backup continues after them.
    if (error instanceof DiskFailure) writer.discard();
    else writer.close();
    throw error;
  } finally {
    terminal.showProgress("");
  }
  if (bytes === 0)
    await checkLastEntry(writer, readRecordPages(client, sources, lastIndex, signal));
  return {
    first: writer.firstIndex,
    last: writer.lastIndex,
    firstAdded: isNew ? writer.firstIndex : lastIndex + 1,
    addedEntries: countAddedEntries(writer.lastIndex),
    addedBytes: bytes,
    source: sources[0],
    tookMs: Math.round(clock.monotonicMs() - startedMs),
    stored: { stateMachines: writer.stateMachines, firstIndex: writer.firstIndex },
  };
}

/**
 * Yields the pages that the backup lacks. The caller adds each page before it requests the next.
 *
 * A read ends at the index that was committed when it began. If the cluster has trimmed its log
 * since then, the backup may begin too late for every snapshot up to that index. A second read
 * includes the snapshot that allowed the trim.
 */
export async function* readMissingPages(
  writer: BackupWriter,
  client: RaftClient,
  sources: BackupSource[],
  signal: AbortSignal,
): AsyncGenerator<RecordsResponse, void> {
  const isNew = writer.lastIndex < writer.firstIndex;
  yield* readRecordPages(client, sources, isNew ? undefined : writer.lastIndex + 1, signal);
  if (isNew && incompleteRows(writer).length > 0)
    yield* readRecordPages(client, sources, writer.lastIndex + 1, signal);
}

/** Returns the cluster's state machines. A cluster that runs release 1.0.0 has none. */
async function listStateMachines(client: RaftClient): Promise<readonly StateMachineRow[]> {
  try {
    return await client.stateMachines();
  } catch (error) {
    if (isRaftError(error, "UPGRADE_REQUIRED")) return [];
    throw error;
  }
}

/**
 * Returns the leader's first retained index, or 0 if it is unknown. The index comes from the
 * cluster status because `client.retention` fails if this machine reaches only a follower.
 */
function firstRetainedIndex({ nodes, leader }: ClusterStatus): LogIndex {
  return nodes.find(({ id }) => id === leader)?.firstIndex ?? 0;
}

/** Compares the backup's last entry with the cluster's, because two clusters that were restored
 *  from the same backup have different entries at the same indexes. */
async function checkLastEntry(
  writer: BackupWriter,
  pages: AsyncIterable<RecordsResponse>,
): Promise<void> {
  for await (const page of pages) {
    if (writer.matches(page)) return;
    throw new CommandError(
      `cannot extend the backup: it belongs to another cluster\n${NEW_DIRECTORY_ADVICE}`,
      8,
    );
  }
}

/** The node from which the log is copied. Undefined means the current leader. */
type BackupSource = NodeId | undefined;

/**
 * Returns the nodes to copy the log from, in order of preference. Followers come first, so that the
 * backup does not slow down the leader.
 */
function chooseSources({ nodes }: ClusterStatus): BackupSource[] {
  const followers = nodes.filter(
    ({ role, member, votingDisabledReason }) =>
      role === "follower" && member !== "none" && votingDisabledReason === null,
  );
  return [...followers.map(({ id }) => id), undefined];
}

/**
 * Reads the log page by page, starting at index `from`, or at the oldest entry if `from` is
 * undefined. If a read fails, the next node in `sources` continues it.
 *
 * The function gives up when all sources have failed in a row, and one of them twice. The extra
 * attempt is needed because this process handles no responses while it syncs a slow backup disk, so
 * a request to a healthy node can time out.
 *
 * @param sources - The nodes to read from. The array is rotated in place, so that its first element
 *   is always the node in use.
 */
export async function* readRecordPages(
  client: RaftClient,
  sources: BackupSource[],
  from: LogIndex | undefined,
  signal: AbortSignal,
): AsyncGenerator<RecordsResponse, void> {
  let next = from;
  for (let failures = 0; ;) {
    try {
      for await (const page of client.records({
        from: next ?? "oldest",
        node: sources[0],
        signal,
      })) {
        yield page;
        next = page.lastIndex + 1;
        failures = 0;
      }
      return;
    } catch (error) {
      failures += 1;
      if (!(error instanceof RaftError) || failures > sources.length) throw error;
      sources.push(...sources.splice(0, 1));
    }
  }
}

/**
 * Converts a known backup failure to a `CommandError` with advice for the user. Returns any other
 * error unchanged.
 */
function toCommandError(error: unknown, directory: string): unknown {
  if (error instanceof UnsupportedFormatError)
    return new CommandError(
      `cannot back up to ${directory}: ${error.message}\n${UNSUPPORTED_FORMAT_ADVICE}`,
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
      `cannot extend the backup in ${directory}: the cluster has trimmed entries that were not backed up yet\nThe log now starts at index ${error.details.firstIndex}, so the backup would have a gap. ${NEW_DIRECTORY_ADVICE}`,
      8,
    );
  return error;
}
