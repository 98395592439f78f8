/** Finds the disk that holds a path, and measures its free space. */

import * as fs from "node:fs";
import { dirname } from "node:path";
import { type DiskSpace, orNull } from "./disk.ts";

/** Returns `path` if it exists, and otherwise its nearest ancestor that this user can see. */
export function nearestExistingPath(path: string): string {
  return fs.existsSync(path) || path === dirname(path) ? path : nearestExistingPath(dirname(path));
}

/**
 * Returns the top directory of the file system that contains `path`, without symbolic links.
 * Returns null if the path cannot be examined.
 */
export function mountPointOf(path: string): string | null {
  return orNull(() => {
    let top = fs.realpathSync(path);
    const { dev } = fs.statSync(top);
    while (dirname(top) !== top && fs.statSync(dirname(top)).dev === dev) top = dirname(top);
    return top;
  });
}

/**
 * Returns the number of bytes that this user may still write to the disk that holds `path`, and
 * whether that disk has free inodes. Without inodes, no file can be created even if bytes are free.
 */
export function freeSpaceAt(path: string): ReturnType<typeof freeSpaceOf> {
  return freeSpaceOf(fs.statfsSync(nearestExistingPath(path)));
}

function freeSpaceOf({ bavail, bfree, frsize, files, ffree }: fs.StatsFs): {
  readonly bytes: number;
  readonly hasInodes: boolean;
} {
  const blocks = process.getuid?.() === 0 ? bfree : bavail;
  // The counts are in units of `frsize`. `bsize` is the preferred size of a transfer.
  return { bytes: blocks * frsize, hasInodes: files === 0 || ffree > 0 };
}

/** Measures the disk that holds `path` in the background, and passes null to `done` on failure. */
export function queryDiskSpace(path: string, done: (space: DiskSpace | null) => void): void {
  fs.statfs(path, (error, stats) => {
    if (error !== null) return done(null);
    const { bytes, hasInodes } = freeSpaceOf(stats);
    done({ freeBytes: hasInodes ? bytes : 0, diskBytes: stats.blocks * stats.frsize });
  });
}
