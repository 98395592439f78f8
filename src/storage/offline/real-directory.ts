/**
 * Inspects and wipes a directory of this machine, given its path. The logic takes a `Disk` and is
 * in other files, so that the simulator can load it without the file system.
 */

import { orNull } from "../../base/os/disk.ts";
import { isDirectory } from "../../base/os/file-system.ts";
import { openOfflineDisk, openRealDisk } from "../../base/os/real-disk.ts";
import { IDENTITY_FILE, isNodeFile } from "../directory/files.ts";
import { removeLock } from "../directory/lock.ts";
import { wipeDisk, WIPING_FILE } from "../directory/wipe.ts";
import {
  findUnsupportedReason,
  inspectDisk,
  inspectDiskStore,
  type Inspection,
  type StoreInLog,
} from "./inspect.ts";

/**
 * Summarizes a directory. Returns null if it does not exist or has no raft data. If a node is
 * running in the directory, its most recent entries may not be counted.
 */
export function inspect(directory: string): Inspection | null {
  return isDirectory(directory) ? inspectDisk(openOfflineDisk(directory)) : null;
}

/**
 * Returns the reason why this release cannot read the data of another release in `directory`.
 * Returns null otherwise, also if the directory is missing or unreadable. Changes nothing.
 */
export function unsupportedReasonOf(directory: string): string | null {
  return orNull(() =>
    isDirectory(directory) ? findUnsupportedReason(openOfflineDisk(directory)) : null,
  );
}

/**
 * Returns the key-value store in a data directory or backup. Returns null if the log is empty or
 * its end cannot be read, which `verifyDisk` explains.
 */
export function inspectStore(directory: string): StoreInLog | null {
  return orNull(() => inspectDiskStore(openOfflineDisk(directory)));
}

/**
 * Deletes a node's data and the lock file, but no unrelated files. The caller must hold the
 * directory lock or know that no node is running.
 *
 * @throws {DiskFailure} If a file cannot be deleted.
 */
export function wipeDirectory(directory: string): void {
  wipeDisk(openRealDisk(directory, false));
  removeLock(directory);
}

/** Reports whether a directory is free of node data. The lock files do not count as data. */
export function hasNoNodeData(directory: string): boolean {
  const names = openRealDisk(directory, false).list();
  return !names.some((name) => isNodeFile(name) || name === WIPING_FILE);
}

/**
 * Reports whether a directory has a file of a node besides the identity file. The name of that file
 * alone proves nothing, because other programs use it too, such as ssh(1).
 */
export function hasOtherNodeFile(directory: string): boolean {
  const names = openRealDisk(directory, false).list();
  return names.some((name) => isNodeFile(name) && !name.startsWith(IDENTITY_FILE));
}
