/** Purpose. */

import type { Disk, DiskFile } from "../../os/disk.ts";

// ---------------------------------------------------------------------------------------------
// Small files are replaced whole or not at all.

/** Durable on return. `contents` may ask about the file that they are for. Throws DiskError. */
export function replaceFile(disk: Disk, name: string, contents: () => Uint8Array): void {
  const file = openReplacement(disk, name);
  file.writeSync(0, contents());
  file.fsyncSync();
  file.close();
  disk.rename(file.path, name);
  disk.syncDirectory();
}

/** An empty file that is to take that name. */
export function openReplacement(disk: Disk, name: string): DiskFile {
  const temporaryName = `${name}.new`;
  if (disk.exists(temporaryName)) disk.remove(temporaryName);
  return disk.open(temporaryName, true);
}
