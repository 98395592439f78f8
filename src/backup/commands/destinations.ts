/**
 * Checks the destination of a backup against what earlier backups of this user and machine have
 * recorded. A record is a file in the state directory that is named after a path, and contains it.
 */

import { dirname, join } from "node:path";
import { mountPointOf, resolveLinks } from "../../base/os/disk-space.ts";
import { orNull } from "../../base/os/disk.ts";
import {
  isRegularFile,
  listNames,
  makeDirectory,
  regularFileSize,
  removeFile,
  writeFileAtomically,
} from "../../base/os/file-system.ts";
import type { CommandContext } from "../../cli/command.ts";
import { CommandError } from "../../cli/exit-codes.ts";
import { recordNameOf } from "../../client/lookup/custom-directories.ts";
import { findStateDirectory, type HostEnvironment } from "../../client/lookup/paths.ts";
import { advice, formatSize, labeled, lines, shellQuote } from "../../diagnostics/format.ts";
import { parseSegmentName } from "../../storage/log/file-names.ts";

/** The records of the mount points that have received a backup. No cluster can have this name. */
const MOUNTS_FOLDER = ".backup-mounts";
/** The records of the destinations whose size has caused a warning. */
const LARGE_FOLDER = ".large-backups";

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

/**
 * Warns if a backup exceeds a third of a member's disk, because a restore needs space to spare.
 * To keep a scheduled job quiet, it warns again only after the backup has shrunk to half that
 * limit.
 *
 * @param isQuiet - True to omit a warning that cannot be recorded, and would thus repeat.
 */
export function maybeWarnOfSize(
  directory: string,
  smallestDiskBytes: number,
  isQuiet: boolean,
  { machine, terminal, executable }: CommandContext,
): void {
  if (smallestDiskBytes === Infinity) return;
  const limitBytes = smallestDiskBytes / 3;
  const bytes = listNames(directory)
    .filter((name) => parseSegmentName(name) !== null)
    .reduce((sum, name) => sum + (regularFileSize(join(directory, name)) ?? 0), 0);
  const path = resolveLinks(directory);
  const record = recordPathOf(machine, LARGE_FOLDER, path);
  if (record !== null && isRegularFile(record)) {
    if (bytes <= limitBytes / 2) orNull(() => removeFile(record));
    return;
  }
  if (bytes <= limitBytes) return;
  if (record !== null) tryWriteRecord(record, path);
  if (isQuiet && (record === null || !isRegularFile(record))) return;
  const text = lines(
    `the backup in ${directory} has ${formatSize(bytes)}, which is more than a third of the smallest member's disk (${formatSize(smallestDiskBytes)})`,
    advice(
      "A restore needs space for the whole backup and for snapshots on every node. Later runs do not repeat this warning. Use larger disks, or prune the backup:",
      `${executable} help operations keep-more-or-less-history`,
    ),
  );
  terminal.printMessage(labeled("warning", text));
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
