/** Finds the disk that holds a path, and measures its free space. */

import * as fs from "node:fs";
import { dirname, join, relative, resolve, sep } from "node:path";
import { type DiskSpace, orNull } from "./disk.ts";

/**
 * The largest size that raft takes for a disk, which is 1 PiB. Amazon EFS and gVisor report 8 EiB.
 * That is no safe integer, so it could not be sent to another node or to a client.
 */
const MAX_DISK_BYTES = 2 ** 50;

/** The number of dangling symbolic links after which a path counts as a loop. */
const MAX_DANGLING_LINKS = 40;

/**
 * Resolves the symbolic links in an absolute path, even if the path or a link's target is missing.
 */
export function resolveLinks(path: string, linksLeft = MAX_DANGLING_LINKS): string {
  const existing = nearestExistingPath(path);
  const parent = orNull(() => fs.realpathSync(existing)) ?? existing;
  const [name = "", ...rest] = relative(existing, path).split(sep);
  const target = linksLeft === 0 ? null : orNull(() => fs.readlinkSync(join(parent, name)));
  if (target === null) return join(parent, name, ...rest);
  return resolveLinks(resolve(parent, target, ...rest), linksLeft - 1);
}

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
 * The number is Infinity if the file system reports no size.
 */
export function freeSpaceAt(path: string): ReturnType<typeof freeSpaceOf> {
  return freeSpaceOf(fs.statfsSync(nearestExistingPath(path)));
}

function freeSpaceOf({ blocks, bavail, bfree, frsize, files, ffree }: fs.StatsFs): {
  readonly bytes: number;
  readonly hasInodes: boolean;
} {
  const freeBlocks = process.getuid?.() === 0 ? bfree : bavail;
  // The counts are in units of `frsize`. `bsize` is the preferred size of a transfer.
  const bytes = blocks === 0 ? Infinity : toBytes(freeBlocks, frsize);
  return { bytes, hasInodes: files === 0 || ffree !== 0 };
}

/** Converts a number of blocks to bytes. The runtime makes a count from 2^63 on negative. */
function toBytes(blocks: number, blockBytes: number): number {
  return blocks < 0 ? MAX_DISK_BYTES : Math.min(MAX_DISK_BYTES, blocks * blockBytes);
}

/**
 * Measures the disk that holds `path` in the background. Passes null to `done` on failure, and if
 * the file system reports no size.
 */
export function queryDiskSpace(path: string, done: (space: DiskSpace | null) => void): void {
  fs.statfs(path, (error, stats) => {
    if (error !== null || stats.blocks === 0) return done(null);
    const { bytes, hasInodes } = freeSpaceOf(stats);
    done({ freeBytes: hasInodes ? bytes : 0, diskBytes: toBytes(stats.blocks, stats.frsize) });
  });
}
