/** Purpose. */

import type { Disk } from "../../os/disk.ts";
import { parseSegmentName } from "../log/file-names.ts";
import { CORRUPTION_MARKER_FILE } from "./corruption-marker.ts";
import { HARD_STATE_FILE } from "./hard-state.ts";

export const IDENTITY_FILE = "identity";

/** Whoever copied these files may have left them in the page cache. Throws DiskError. */
export function syncFiles(disk: Disk): void {
  for (const name of disk.list().filter(isNodeFile)) {
    const file = disk.open(name, false);
    file.fsyncSync();
    file.close();
  }
  disk.syncDirectory();
}

export function isRaftStateFile(name: string): boolean {
  return parseSegmentName(name) !== null || name === HARD_STATE_FILE;
}

/** The files that this program makes, the lock's apart. Others' files in the directory are never
 *  touched. */
export function isNodeFile(name: string): boolean {
  const fixedNames = [IDENTITY_FILE, HARD_STATE_FILE, CORRUPTION_MARKER_FILE];
  return (
    fixedNames.includes(name.replace(/\.new$/, "")) ||
    /^\d{10}\.(log|preparing|log\.healing)$/.test(name)
  );
}

/** Of the lock, what is in the root of a disk, and this program with its key. */
const IGNORED_NAMES = /^lock|^\.|^lost\+found$|^System Volume Information$|^raft(\.exe|\.key)?$/;

/** A file of somebody else's, where nothing of a node may begin. Throws DiskError. */
export function findUnrelatedFile(disk: Disk): string | undefined {
  return disk.list().find((name) => !isNodeFile(name) && !IGNORED_NAMES.test(name));
}
