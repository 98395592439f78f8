/**
 * Records the name of the cluster that a backup was made from, as a default for `raft restore`. A
 * backup is complete without this file.
 */

import { type Disk, orNull } from "../../os/disk.ts";

/** The file in a backup that holds the cluster name, followed by a newline. */
export const CLUSTER_NAME_FILE = "cluster-name";
const FILE_BYTES_MAX = 256;

/** Returns the recorded name, which the caller must validate, or null if the file is missing,
 *  incomplete or unreadable. */
export function readClusterName(disk: Disk): string | null {
  return orNull(() => {
    if (!disk.exists(CLUSTER_NAME_FILE)) return null;
    const file = disk.open(CLUSTER_NAME_FILE, false);
    try {
      const text = new TextDecoder().decode(file.readSync(0, FILE_BYTES_MAX));
      return /^(.+)\n/.exec(text)?.[1] ?? null;
    } finally {
      file.close();
    }
  });
}

/** Records the name unless it is already there. Ignores disk errors, because the backup is complete
 *  without the file and the next run tries again. */
export function maybeWriteClusterName(disk: Disk, cluster: string): void {
  if (readClusterName(disk) === cluster) return;
  orNull(() => {
    const file = disk.open(CLUSTER_NAME_FILE, true);
    try {
      file.writeSync(0, new TextEncoder().encode(`${cluster}\n`));
      file.fsyncSync();
    } finally {
      file.close();
    }
  });
}
