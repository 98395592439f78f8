/**
 * Checks the destination of a backup against what earlier backups of this user and machine have
 * recorded. A record is a file in the state directory that is named after a path, and contains it.
 */

import { dirname, join } from "node:path";
import { mountPointOf, resolveLinks } from "../../base/os/disk-space.ts";
import { orNull } from "../../base/os/disk.ts";
import { isRegularFile, makeDirectory, writeFileAtomically } from "../../base/os/file-system.ts";
import { CommandError } from "../../cli/exit-codes.ts";
import { recordNameOf } from "../../client/lookup/custom-directories.ts";
import { findStateDirectory, type HostEnvironment } from "../../client/lookup/paths.ts";
import { advice, lines, shellQuote } from "../../diagnostics/format.ts";

/** The records of the mount points that have received a backup. No cluster can have this name. */
const MOUNTS_FOLDER = ".backup-mounts";

/**
 * Refuses a destination below a mount point that has received a backup, and is not mounted now.
 *
 * @throws {CommandError} With exit code 4.
 */
export function checkMounted(machine: HostEnvironment, directory: string): void {
  // Only the directories below the nearest mounted file system can hide a missing one.
  for (let path = resolveLinks(directory); path !== dirname(path); path = dirname(path)) {
    if (mountPointOf(path) === path) return;
    const record = recordPathOf(machine, MOUNTS_FOLDER, path);
    if (record === null || !isRegularFile(record)) continue;
    const message = lines(
      `cannot back up to ${directory}: nothing is mounted at ${path}`,
      "An earlier backup went to a share or disk that was mounted there. Nothing was written. Mount it, and run this command again.",
      advice(
        "If you have retired it, and want the backup on the disk that now holds this path, first make raft forget it:",
        `${machine.platform === "win32" ? "del" : "rm"} ${shellQuote(record)}`,
      ),
    );
    throw new CommandError(message, 4);
  }
}

/** Records the mount point of an existing destination for {@link checkMounted}. */
export function recordMountPoint(machine: HostEnvironment, directory: string): void {
  const mountPoint = mountPointOf(directory);
  if (mountPoint === null || mountPoint === dirname(mountPoint)) return;
  const record = recordPathOf(machine, MOUNTS_FOLDER, mountPoint);
  if (record !== null && !isRegularFile(record)) tryWriteRecord(record, mountPoint);
}

/** Returns the file of the record about `path`, or null if the user has no home directory. */
function recordPathOf(machine: HostEnvironment, folder: string, path: string): string | null {
  const state = findStateDirectory(machine);
  return state === null ? null : join(state, folder, recordNameOf(path));
}

/** Ignores failures, because a backup must also work without a writable home directory. */
function tryWriteRecord(record: string, path: string): void {
  orNull(() => {
    makeDirectory(dirname(record));
    writeFileAtomically(record, Buffer.from(`${path}\n`));
  });
}
