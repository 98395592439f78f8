/** Copies the files of a stopped node to another directory. */

import { type Disk, orNull } from "../../base/os/disk.ts";
import { parseHeaderCopyName } from "../log/file-names.ts";
import { isNodeFile } from "./files.ts";
import { beginWipe, endWipe, wipeDisk } from "./wipe.ts";

/** The number of bytes that are read and written at a time. */
const COPY_CHUNK_BYTES = 1 << 20;

/**
 * Durably copies a node's identity, vote and log into an empty directory, without interpreting
 * them. An interrupted copy is marked like an interrupted wipe, so it never passes for a whole log.
 *
 * @throws {DiskFailure} If a file cannot be read or written. The partial copy is then deleted.
 */
export function copyNodeFiles(source: Disk, target: Disk): void {
  try {
    beginWipe(target);
    for (const name of source.list())
      if (isNodeFile(name) || parseHeaderCopyName(name) !== null) copyFile(source, target, name);
    target.syncDirectory();
    endWipe(target);
  } catch (error) {
    orNull(() => wipeDisk(target));
    throw error;
  }
}

function copyFile(source: Disk, target: Disk, name: string): void {
  const from = source.open(name, false);
  const to = target.open(name, true);
  try {
    for (let offset = 0; offset < from.size(); offset += COPY_CHUNK_BYTES)
      to.writeSync(offset, from.readSync(offset, COPY_CHUNK_BYTES));
    to.fsyncSync();
  } finally {
    from.close();
    to.close();
  }
}
