/**
 * Reads the log from the files of a stopped node or a backup, for the option `--offline`,
 * `raft verify` and `raft restore`.
 */

import type { LogIndex } from "../../base/types.ts";
import type { LogOptions } from "../../client/options.ts";
import type { RecordsResponse } from "../../client/read-cursor.ts";
import { readLog } from "../../client/reader.ts";
import type { LogPage } from "../../client/types.ts";
import { formatCorruption } from "../../diagnostics/directory-errors.ts";
import { advice, shellQuote } from "../../diagnostics/format.ts";
import { CorruptionError } from "../../base/os/disk.ts";
import { openOfflineDisk } from "../../base/os/real-disk.ts";
import type { ReadRequest } from "../../formats/requests.ts";
import { OfflineLog } from "../../storage/offline/offline-log.ts";
import { ShortLogError } from "../../storage/offline/short-log.ts";
import type { CommandContext } from "../command.ts";
import { CommandError, EXIT, UsageError } from "../exit-codes.ts";
import { formatMissingCopies } from "../output/store-in-log.ts";
import { findNodesWithData } from "./data-search.ts";
import { nodeRunningError } from "./node-errors.ts";

/** The part of the log that the flags of `raft log` select. */
export type LogSelection = LogOptions & { readonly from?: LogIndex };

/** An open log of a stopped node or a backup, and the directory that contains it. */
export interface OfflineSource {
  readonly log: OfflineLog;
  readonly directory: string;
}

/**
 * The advice for a corrupt file in a backup. It does not suggest backing up the file again, because
 * the cluster may have trimmed those entries.
 */
export const CORRUPT_BACKUP_ADVICE =
  "Replace the corrupt file with an intact copy if you have one. Otherwise, keep this directory and start a new backup in another one.";

const NO_BYTES = new Uint8Array(0);
const SKIP_CORRUPTION_ADVICE =
  "The output stops before the corruption. To read any later entries, add --from with an index after the corrupt entries.";
const SHORT_LOG_ADVICE =
  "Another member or a backup may have these entries. To go on without them, see `raft help operations if-the-surviving-log-is-corrupt`.";

/**
 * Opens the log of the stopped node or backup in `path`, or of the only one below `path`.
 *
 * @param from - The first index that the caller will read.
 * @throws {CommandError} With exit code 2 if there is not exactly one log, 7 if the log is corrupt,
 *   or 8 if the node is running or the log starts after `from`.
 */
export function openOfflineLog(
  path: string,
  context: CommandContext,
  from?: LogIndex,
): OfflineSource {
  const nodes = findNodesWithData(path, null, context);
  const [node] = nodes;
  if (node === undefined || nodes.length > 1) {
    const directories = nodes.map((candidate) => shellQuote(candidate.directory));
    throw new UsageError(
      `${path} contains several data directories or backups\n${advice("Specify one of them:", ...directories)}`,
      false,
    );
  }
  if (node.state !== "stopped")
    throw nodeRunningError(`read the log files in ${node.directory}`, node, context.executable);
  const { directory } = node;
  const log = withCorruptionReport(directory, () =>
    OfflineLog.open(openOfflineDisk(directory), from),
  );
  if (log === null) throw new CommandError(`the log in ${directory} has no entries`, EXIT.usage);
  if (from !== undefined && from < log.firstUntrimmedIndex)
    throw new CommandError(
      `cannot read from index ${from}: the log in ${directory} starts at index ${log.firstUntrimmedIndex}\nTo read from the oldest available entry, omit --from.`,
      EXIT.rejected,
    );
  return { log, directory };
}

/**
 * Runs `read`, and turns corruption into a CommandError (exit code 7) that names the file and the
 * offset. `nextStep` is a sentence to add to that error.
 */
export function withCorruptionReport<T>(directory: string, read: () => T, nextStep?: string): T {
  try {
    return read();
  } catch (error) {
    throw error instanceof CorruptionError ? corruptionError(directory, error, nextStep) : error;
  }
}

/**
 * Runs long work in steps. Between them, it shows the progress and lets Ctrl-C end the command.
 *
 * @param formatProgress - Converts the value that a step has yielded to the progress line.
 */
export async function runWithProgress<Progress, Result>(
  steps: Generator<Progress, Result, void>,
  formatProgress: (progress: Progress) => string,
  { clock, terminal, signal }: CommandContext,
): Promise<Result> {
  try {
    for (;;) {
      const step = steps.next();
      if (step.done === true) return step.value;
      terminal.showProgress(formatProgress(step.value));
      await new Promise<void>((resolve) => clock.defer(resolve));
      signal.throwIfAborted();
    }
  } finally {
    terminal.showProgress("");
  }
}

/**
 * Works like {@link runWithProgress} for steps that yield indexes of the source's log.
 *
 * @param activity - The start of the progress line, such as "Loading the store".
 * @param lastIndex - The index at which the steps end.
 * @throws {CommandError} With exit code 7 if the log is corrupt.
 */
export async function runLogSteps<Result>(
  steps: Generator<LogIndex, Result, void>,
  activity: string,
  { log, directory }: OfflineSource,
  context: CommandContext,
  lastIndex = log.lastIndex,
): Promise<Result> {
  const formatProgress = (index: LogIndex) => `${activity}: index ${index} of ${lastIndex}`;
  try {
    return await runWithProgress(steps, formatProgress, context);
  } catch (error) {
    throw error instanceof CorruptionError ? corruptionError(directory, error) : error;
  }
}

function corruptionError(
  directory: string,
  cause: CorruptionError,
  nextStep = cause instanceof ShortLogError ? SHORT_LOG_ADVICE : undefined,
): CommandError {
  const corruption = formatCorruption(directory, cause, cause.message);
  return new CommandError(
    nextStep === undefined ? corruption : `${corruption}\n${nextStep}`,
    EXIT.corrupt,
  );
}

/**
 * Yields the selected entries of the stopped node or backup in `path`, page by page.
 *
 * @throws {CommandError} As {@link openOfflineLog} does, or with exit code 7 after the intact
 *   entries if the selection extends into a corrupt range. Also with 7 if it needs missing entries.
 */
export async function* readOfflineLog(
  path: string,
  options: LogSelection,
  context: CommandContext,
): AsyncGenerator<LogPage, void> {
  const { log, directory } = openOfflineLog(path, context, options.from);
  const { firstUntrimmedIndex, firstRetainedIndex, lastIndex, corruption: cause } = log;
  // Respond to read requests like a node that has committed every entry in its log.
  const handleRead = async ({
    from,
    maxBytes: bytesMax,
  }: ReadRequest): Promise<RecordsResponse> => {
    if (from < firstRetainedIndex)
      throw new CommandError(
        `cannot read the log in ${directory}: ${formatMissingCopies(firstRetainedIndex)}\nTo read the entries that it has, use --from ${firstRetainedIndex}.`,
        EXIT.corrupt,
      );
    const read =
      from > lastIndex
        ? { bytes: NO_BYTES, firstIndex: from, lastIndex: from - 1, prevChecksum: 0 }
        : withCorruptionReport(directory, () => log.read(from, bytesMax), SKIP_CORRUPTION_ADVICE);
    return { type: "records", ...read, commitIndex: lastIndex, staleMs: null, cleanedBefore: 0 };
  };
  yield* readLog(handleRead, { ...options, from: options.from ?? firstUntrimmedIndex });
  if (cause !== null && (options.to ?? Infinity) > lastIndex)
    throw corruptionError(directory, cause);
}
