/** Purpose. */

import * as fs from "node:fs";
import { dirname } from "node:path";
import type { DiskSpace } from "./disk.ts";

/** The path, or what is there, and may be seen, of what is above it. */
export function nearestExistingPath(path: string): string {
  return fs.existsSync(path) || path === dirname(path) ? path : nearestExistingPath(dirname(path));
}

/** What this user may still add to the disk of that path. Some are full though they have room: each
 *  file takes an inode. */
export function freeSpaceAt(path: string): ReturnType<typeof freeSpaceOf> {
  return freeSpaceOf(fs.statfsSync(nearestExistingPath(path)));
}

function freeSpaceOf({ bavail, bfree, bsize, files, ffree }: fs.StatsFs): {
  readonly bytes: number;
  readonly hasInodes: boolean;
} {
  const blocks = process.getuid?.() === 0 ? bfree : bavail;
  return { bytes: blocks * bsize, hasInodes: files === 0 || ffree > 0 };
}

/** Looks off the loop what is left on the disk of that path; null: nobody can tell. */
export function queryDiskSpace(path: string, done: (space: DiskSpace | null) => void): void {
  fs.statfs(path, (error, stats) => {
    if (error !== null) return done(null);
    const { bytes, hasInodes } = freeSpaceOf(stats);
    done({ freeBytes: hasInodes ? bytes : 0, diskBytes: stats.blocks * stats.bsize });
  });
}
