/** Purpose. */

import type { Disk } from "../../os/disk.ts";
import { openRealDisk } from "../../os/real-disk.ts";
import { parseHeaderCopyName } from "../log/file-names.ts";
import { isNodeFile } from "./files.ts";
import { removeLock } from "./lock.ts";

/** While this file is there a wipe has begun and not ended. */
const WIPING_FILE = "wiping";

/** Makes a directory fresh: the next start gives it a new incarnation. The caller holds the lock,
 *  whose file goes too, or knows that nobody runs here. A wipe that is cut off is finished by the
 *  next start. Throws DiskError. */
export function wipeDirectory(directory: string): void {
  wipeDisk(openRealDisk(directory, false));
  removeLock(directory);
}

/** True when a directory holds nothing of a node, at most the lock's files. Throws DiskError. */
export function hasNoNodeData(directory: string): boolean {
  const names = openRealDisk(directory, false).list();
  return !names.some((name) => isNodeFile(name) || name === WIPING_FILE);
}

/** The same through an open disk. */
export function wipeDisk(disk: Disk): void {
  beginWipe(disk);
  for (const name of disk.list())
    if (isNodeFile(name) || parseHeaderCopyName(name) !== null) disk.remove(name);
  disk.syncDirectory();
  endWipe(disk);
}

/** From now on whatever is in the directory goes at the next start, until `endWipe`: also what is
 *  being made there and means nothing before it is whole. Durable on return. */
export function beginWipe(disk: Disk): void {
  const marker = disk.open(WIPING_FILE, true);
  marker.fsyncSync();
  marker.close();
  disk.syncDirectory();
}

/** One that was cut off. */
export function finishWipe(disk: Disk): void {
  if (disk.exists(WIPING_FILE)) wipeDisk(disk);
}

export function endWipe(disk: Disk): void {
  disk.remove(WIPING_FILE);
  disk.syncDirectory();
}
