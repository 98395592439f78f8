/** Distinguishes the files of a node from other files in its data directory. */

import type { Disk } from "../../base/os/disk.ts";
import { parseSegmentName } from "../log/file-names.ts";
import { CORRUPTION_MARKER_FILE } from "./corruption-marker.ts";
import { HARD_STATE_FILE } from "./hard-state.ts";

/** The name of the file that records the node and cluster that a data directory belongs to. */
export const IDENTITY_FILE = "identity";

/**
 * The name of the file of `StoredCommit`. It is hidden, so that a directory in which it was left
 * behind, as by `rm DIR/*`, still counts as empty.
 */
export const STORED_COMMIT_FILE = ".commit";

/**
 * Makes all files of a node durable. This is needed after a directory has been copied, because the
 * copying program may have left the data in the page cache.
 *
 * @throws {DiskFailure} If a file cannot be synced.
 */
export function syncFiles(disk: Disk): void {
  for (const name of disk.list().filter(isNodeFile)) {
    const file = disk.open(name, false);
    file.fsyncSync();
    file.close();
  }
  disk.syncDirectory();
}

/** Reports whether a file name belongs to a log segment or to the stored term and vote. */
export function isRaftStateFile(name: string): boolean {
  return parseSegmentName(name) !== null || name === HARD_STATE_FILE;
}

/** Reports whether a file name is one of those that a node uses for its identity, vote and log. */
export function isNodeFile(name: string): boolean {
  const fixedNames = [IDENTITY_FILE, HARD_STATE_FILE, CORRUPTION_MARKER_FILE];
  return (
    fixedNames.includes(name.replace(/\.new$/, "")) ||
    /^\d{10}\.(log|preparing|log\.repairing)$/.test(name)
  );
}

/**
 * Matches other names that may exist in a new data directory: the lock files, hidden files, the
 * system folders in the root of a disk, and the raft executable with its key and its `raft.env`.
 */
const IGNORED_NAMES =
  /^lock|^\.|^lost\+found$|^System Volume Information$|^raft(\.exe|\.key|\.env)?$/;

/**
 * Returns the name of a file that is unrelated to raft, if there is any. A node refuses to
 * initialize a directory that contains such a file.
 */
export function findUnrelatedFile(disk: Disk): string | undefined {
  return disk.list().find((name) => !isNodeFile(name) && !IGNORED_NAMES.test(name));
}
