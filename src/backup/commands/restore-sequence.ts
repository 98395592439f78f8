/** Locks the target directory of `raft restore`, wipes its old data, and copies the log into it. */

import type { LogIndex, NodeId } from "../../base/types.ts";
import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import type { NodeData } from "../../diagnostics/directory-errors.ts";
import { absolutePath } from "../../client/lookup/paths.ts";
import { type Disk, DiskFailure, isDiskFull } from "../../base/os/disk.ts";
import { randomId, systemEntropy } from "../../base/os/entropy.ts";
import { isSameFile } from "../../base/os/file-system.ts";
import { openOfflineDisk, openRealDisk } from "../../base/os/real-disk.ts";
import type { Completeness } from "../../kv/offline/completeness.ts";
import { findUnrelatedFile } from "../../storage/directory/files.ts";
import type { Identity } from "../../storage/directory/identity-file.ts";
import { finishWipe, wipeDisk } from "../../storage/directory/wipe.ts";
import { readIndexGaps, requiresKey } from "../../storage/recovery/manifest.ts";
import { hasNoNodeData } from "../../storage/offline/real-directory.ts";
import { restore } from "../../storage/recovery/restore.ts";
import type { CommandContext } from "../../cli/command.ts";
import { tryInspect } from "../../cli/host/node-data.ts";
import { checkDataFormat } from "../../cli/host/node-errors.ts";
import { checkNoRemoteHolder, lockDataDirectory } from "../../cli/host/node-locks.ts";
import {
  type OfflineSource,
  openOfflineLog,
  runLogSteps,
  withCorruptionReport,
} from "../../cli/host/offline-log.ts";
import { saveOldData } from "./old-data.ts";
import { checkSuccessorClock } from "./successor-clock.ts";
import {
  notEmptyError,
  backupTooLargeError,
  explainFailure,
  formatOldDataMoved,
} from "./restore-errors.ts";
import { chooseLastIndex, checkSource } from "./restore-source.ts";

/** What the user has asked `raft restore` to do. */
interface RestoreRequest {
  /** The node to create. */
  readonly node: NodeData;
  /** The path of the backup or data directory, as the user has given it. */
  readonly from: string;
  /** The last index to restore, or null for all entries. */
  readonly to: LogIndex | null;
  /** The directory that receives a copy of the old data, or null to refuse to replace any. */
  readonly saveOld: string | null;
  readonly ignoresClock: boolean;
  readonly ignoresIncomplete: boolean;
}

/** The result of a restore. */
interface Restored {
  readonly identity: Identity;
  /** The result of the check of the source. */
  readonly contents: Completeness;
  readonly sourceLastIndex: LogIndex;
}

/**
 * Creates the node in `directory`. Deletes old data only after the source has passed all checks and
 * the old data has been saved.
 *
 * @throws {CommandError} With exit code 8 if the directory or the source is unsuitable, or 7 if the
 *   source is corrupt.
 */
export async function restoreInto(
  directory: string,
  request: RestoreRequest,
  suggestions: CommandSuggestions,
  context: CommandContext,
): Promise<Restored> {
  const { node, from, to } = request;
  const { cluster, id } = node;
  const { machine, clock } = context;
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
    const saveOld = hasNoNodeData(directory) ? null : request.saveOld;
    const isReplaceable = holdsOnlyOldNode(directory, disk, absolutePath(machine, from));
    const isEmpty = hasNoNodeData(directory) && findUnrelatedFile(disk) === undefined;
    if (saveOld === null ? !isEmpty : !isReplaceable)
      throw notEmptyError(directory, isReplaceable, node, context);
    const source = openOfflineLog(from, context);
    if (!request.ignoresClock) checkSuccessorClock("restore", source.directory, cluster, context);
    const end = withCorruptionReport(source.directory, () => chooseLastIndex(source, to));
    sourceLastIndex = source.log.lastIndex;
    contents = await checkSource(
      source,
      to === null ? null : end,
      request.ignoresIncomplete,
      suggestions,
      context,
    );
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
  return { identity, contents, sourceLastIndex };
}

/** Reports whether `--save-old` may replace the files in `directory` with the log in `source`. */
function holdsOnlyOldNode(directory: string, disk: Disk, source: string): boolean {
  const isNode = tryInspect(directory)?.isBackup === false;
  return isNode && findUnrelatedFile(disk) === undefined && !isSameFile(directory, source);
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
