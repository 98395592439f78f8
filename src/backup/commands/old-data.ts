/** Implements `--save-old`, which copies a node's data before a wipe or restore deletes it. */

import { sep } from "node:path";
import type { NodeDirectory } from "../../client/lookup/node-directories.ts";
import { absolutePath } from "../../client/lookup/paths.ts";
import { type Disk, DiskFailure, orNull } from "../../base/os/disk.ts";
import {
  listNames,
  makeDirectory,
  maybeRemoveDirectory,
  realPath,
} from "../../base/os/file-system.ts";
import { openOfflineDisk } from "../../base/os/real-disk.ts";
import { copyNodeFiles } from "../../storage/directory/copy.ts";
import { CorruptionMarker } from "../../storage/directory/corruption-marker.ts";
import { OfflineLog } from "../../storage/offline/offline-log.ts";
import { ShortLogError } from "../../storage/offline/short-log.ts";
import { formatWipeCommand } from "../../diagnostics/directory-errors.ts";
import { advice } from "../../diagnostics/format.ts";
import type { CommandContext } from "../../cli/command.ts";
import { CommandError, EXIT } from "../../cli/exit-codes.ts";
import { readLocalIdentity } from "../../cli/host/node-data.ts";

/**
 * Copies a data directory, whose lock the caller holds, and syncs the copy.
 *
 * @param node - The directory, and the node to assume if its identity file is unreadable.
 * @param destination - The value of `--save-old`.
 * @returns The absolute path of the copy.
 * @throws {CommandError} With exit code 8 for an unsuitable destination, or 4 if the copy fails.
 */
export function saveOldData(
  node: NodeDirectory,
  destination: string,
  { machine, terminal, executable }: CommandContext,
): string {
  const { directory } = node;
  const path = absolutePath(machine, destination);
  const failure = (reason: string, remedy = "Choose another directory with --save-old."): string =>
    `cannot save the old data to ${path}: ${reason}\nNothing was deleted. ${remedy}`;
  let wasCreated = false;
  let isCopying = false;
  try {
    wasCreated = makeDirectory(path);
    if (`${realPath(path)}${sep}`.startsWith(`${realPath(directory)}${sep}`))
      throw new CommandError(failure("it is inside the node's data directory"), EXIT.rejected);
    if (listNames(path).length > 0)
      throw new CommandError(failure("the directory is not empty"), EXIT.rejected);
    terminal.showProgress(`Saving the old data to ${path}...`);
    isCopying = true;
    const [source, target] = [openOfflineDisk(directory), openOfflineDisk(path)];
    copyNodeFiles(source, target);
    maybeMarkShortLog(source, target);
  } catch (error) {
    if (wasCreated) maybeRemoveDirectory(path);
    if (!(error instanceof DiskFailure)) throw error;
    // If the source has failed, a copy to another directory would fail in the same way.
    const isSource = isCopying && `${error.path}${sep}`.startsWith(`${directory}${sep}`);
    const remedy = isSource ? unreadableSourceAdvice(error, node, executable) : undefined;
    throw new CommandError(failure(error.message, remedy), EXIT.notApplied);
  } finally {
    terminal.showProgress("");
  }
  terminal.printMessage(`Saved the old data to ${path}. Never start a node on this copy.`);
  return path;
}

/**
 * Gives the copy a corruption marker if the log has lost its end. The node may not have started
 * since, and the stored commit index does not count in a copy.
 */
function maybeMarkShortLog(source: Disk, target: Disk): void {
  const log = orNull(() => OfflineLog.open(source));
  log?.close();
  if (log?.corruption instanceof ShortLogError)
    CorruptionMarker.open(target, true, log.corruption.lostUpTo);
}

/** Explains how to go on if the data directory cannot be read. Only an I/O error is incurable. */
function unreadableSourceAdvice(
  { code }: DiskFailure,
  node: NodeDirectory,
  executable: string,
): string {
  if (code !== "EIO") return "Make that file readable, and run the command again.";
  const { cluster, id } = readLocalIdentity(node.directory) ?? node;
  return advice(
    "The node may have the only copy of some entries, so first copy its files with a tool that skips bad sectors, such as ddrescue. Then permanently delete them, without --save-old:",
    formatWipeCommand({ cluster, id, dataDir: node.directory }, executable),
  );
}
