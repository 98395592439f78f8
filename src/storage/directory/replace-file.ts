/** Replaces small files atomically, by writing a temporary file and renaming it. */

import type { Disk, DiskFile } from "../../base/os/disk.ts";

/**
 * Replaces the file `name` atomically and durably.
 *
 * @param contents - Returns the new content. It is called after the temporary file has been
 *   created, so it can examine that file.
 * @throws {DiskFailure} If the file cannot be written.
 */
export function replaceFile(disk: Disk, name: string, contents: () => Uint8Array): void {
  const file = openReplacement(disk, name);
  try {
    file.writeSync(0, contents());
    file.fsyncSync();
  } finally {
    file.close();
  }
  disk.rename(file.path, name);
  disk.syncDirectory();
}

/** Creates the empty temporary file `<name>.new`, and deletes any earlier file of that name. */
export function openReplacement(disk: Disk, name: string): DiskFile {
  const temporaryName = `${name}.new`;
  if (disk.exists(temporaryName)) disk.remove(temporaryName);
  return disk.open(temporaryName, true);
}
