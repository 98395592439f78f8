/** Implements `--save-old`, which copies a node's data before a wipe or restore deletes it. */

import { sep } from "node:path";
import { absolutePath } from "../../client/lookup/paths.ts";
import { DiskFailure } from "../../base/os/disk.ts";
import {
  listNames,
  makeDirectory,
  maybeRemoveDirectory,
  realPath,
} from "../../base/os/file-system.ts";
import { openOfflineDisk } from "../../base/os/real-disk.ts";
import { copyNodeFiles } from "../../storage/directory/copy.ts";
import type { CommandContext } from "../command.ts";
import { CommandError, EXIT } from "../exit-codes.ts";

/**
 * Copies the node in `directory`, whose lock the caller holds, and syncs the copy.
 *
 * @param destination - The value of `--save-old`.
 * @returns The absolute path of the copy.
 * @throws {CommandError} With exit code 8 for an unsuitable destination, or 4 if the copy fails.
 */
export function saveOldData(
  directory: string,
  destination: string,
  { machine, terminal }: CommandContext,
): string {
  const path = absolutePath(machine, destination);
  const failure = (reason: string): string =>
    `cannot save the old data to ${path}: ${reason}\nNothing was deleted. Choose another directory with --save-old.`;
  let wasCreated = false;
  try {
    wasCreated = makeDirectory(path);
    if (`${realPath(path)}${sep}`.startsWith(`${realPath(directory)}${sep}`))
      throw new CommandError(failure("it is inside the node's data directory"), EXIT.rejected);
    if (listNames(path).length > 0)
      throw new CommandError(failure("the directory is not empty"), EXIT.rejected);
    terminal.showProgress(`Saving the old data to ${path}...`);
    copyNodeFiles(openOfflineDisk(directory), openOfflineDisk(path));
  } catch (error) {
    if (wasCreated) maybeRemoveDirectory(path);
    if (!(error instanceof DiskFailure)) throw error;
    throw new CommandError(failure(error.message), EXIT.notApplied);
  } finally {
    terminal.showProgress("");
  }
  terminal.printMessage(`Saved the old data to ${path}. Never start a node on this copy.`);
  return path;
}
