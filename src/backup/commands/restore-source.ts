/** Checks the backup or data directory that `raft restore` reads, and chooses the last index. */

import { formatList } from "../../base/lists.ts";
import type { LogIndex } from "../../base/types.ts";
import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { advice, asParagraph, labeled } from "../../diagnostics/format.ts";
import { absolutePath } from "../../client/lookup/paths.ts";
import { orNull } from "../../base/os/disk.ts";
import { openOfflineDisk } from "../../base/os/real-disk.ts";
import { startsSuccessorCluster } from "../../formats/record.ts";
import {
  checkCompleteness,
  type Completeness,
  findUnfinishedRun,
} from "../../kv/offline/completeness.ts";
import { readManifest } from "../../storage/recovery/manifest.ts";
import { findMissingCopies, isRestorable } from "../../storage/offline/inspect.ts";
import type { OfflineLog } from "../../storage/offline/offline-log.ts";
import { firstRestorableIndex } from "../../storage/recovery/restore.ts";
import { type CommandContext, formatRetryCommand } from "../../cli/command.ts";
import { CommandError, EXIT } from "../../cli/exit-codes.ts";
import { tryInspect, readLocalIdentity } from "../../cli/host/node-data.ts";
import {
  type OfflineSource,
  openOfflineLog,
  runLogSteps,
  withCorruptionReport,
} from "../../cli/host/offline-log.ts";
import { formatRestoreDefect, formatUnfinishedRun } from "../../kv/commands/log-defects.ts";
import { formatLostCopies } from "../../cli/output/store-in-log.ts";

/** Returns the name of the cluster that a backup or data directory belongs to, if it is known. */
export function readOriginalName(directory: string): string | null {
  const owner =
    readLocalIdentity(directory) ?? orNull(() => readManifest(openOfflineDisk(directory)));
  return owner?.cluster ?? null;
}

/**
 * Checks `--to` against a backup, so that the user does not stop a cluster for a restore that
 * cannot succeed. Does nothing for a node's directory, which is unreadable while the node runs.
 *
 * @throws {CommandError} If the backup is corrupt, or cannot reconstruct the state at `to`.
 */
export function checkBackupReaches(from: string, to: LogIndex, context: CommandContext): void {
  if (tryInspect(absolutePath(context.machine, from))?.isBackup !== true) return;
  const source = openOfflineLog(from, context);
  withCorruptionReport(source.directory, () => chooseLastIndex(source, to));
}

/**
 * Returns the last index to copy, given the value of `--to`.
 *
 * @throws {CommandError} With exit code 8 if the source cannot reconstruct the state at `to`.
 * @throws {CorruptionError} If the source is corrupt.
 */
export function chooseLastIndex(
  { log: whole, directory }: OfflineSource,
  to: LogIndex | null,
): LogIndex {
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
export async function checkSource(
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
