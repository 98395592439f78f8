/** Examines the file that holds the cluster key. Unlike key-file.ts, it also runs on Node.js. */

import * as fs from "node:fs";
import { DiskFailure, orNull, toDiskError } from "./disk.ts";

/** The permission bits that let every user of the machine read or write a file. */
const WORLD_ACCESS_MODE = 0o006;
const OWNER_EXECUTE_MODE = 0o100;
/** The `statfs` type numbers of FAT, exFAT and the two drivers for NTFS, which store no mode. */
const TYPES_WITHOUT_MODES = new Set([0x4d44, 0x2011bab0, 0x5346544e, 0x7366746e]);
/** The `statfs` type numbers of FUSE, 9P, SMB, SMB2, CIFS and VirtualBox, which may store none. */
const TYPES_WITH_OPTIONAL_MODES = new Set([
  0x65735546, 0x01021997, 0x517b, 0xfe534d42, 0xff534d42, 0x786f4256,
]);

/** The content of a key file, and the facts that decide whether it is private. */
export interface KeyFileContent {
  readonly bytes: Uint8Array;
  /** The permission bits. */
  readonly mode: number;
  /** The type number from `statfs`, or null if it is unknown, as on any system but Linux. */
  readonly fileSystemType: number | null;
}

/** Returns the {@link KeyFileContent.fileSystemType} of an existing file. */
export function fileSystemTypeOf(path: string): number | null {
  return process.platform === "linux" ? orNull(() => fs.statfsSync(path).type >>> 0) : null;
}

/**
 * Reads a key file without blocking the event loop. Resolves with null if it does not exist. Each
 * call resolves the path again, and so follows a rename or a changed symbolic link.
 *
 * @throws {DiskFailure} If the file is unreadable, not a regular file, or larger than `maxBytes`.
 */
export async function readKeyFileAsync(
  path: string,
  maxBytes: number,
): Promise<KeyFileContent | null> {
  try {
    const stat = await fs.promises.stat(path);
    if (!stat.isFile()) throw new DiskFailure("EINVAL", path, "not a regular file");
    if (stat.size > maxBytes)
      throw new DiskFailure("EFBIG", path, `the file exceeds the limit of ${maxBytes} bytes`);
    const bytes = await fs.promises.readFile(path);
    const fileSystem = process.platform === "linux" ? await fs.promises.statfs(path) : null;
    return { bytes, mode: stat.mode & 0o777, fileSystemType: fileSystem && fileSystem.type >>> 0 };
  } catch (thrown) {
    const failure = toDiskError(thrown, path);
    if (failure.code === "ENOENT" || failure.code === "ENOTDIR") return null;
    throw failure;
  }
}

/**
 * Reports whether the mode of a file gives every user access to it, although its file system could
 * restrict that. It does not matter whether this process could: a service or a container sees its
 * key file on a read-only mount.
 */
export function isExposed({ mode, fileSystemType: type }: Omit<KeyFileContent, "bytes">): boolean {
  if ((mode & WORLD_ACCESS_MODE) === 0) return false;
  if (type !== null && TYPES_WITHOUT_MODES.has(type)) return false;
  // A mount without modes shows every file as executable, which a key file otherwise is not.
  const mayLackModes = type === null || TYPES_WITH_OPTIONAL_MODES.has(type);
  return !mayLackModes || (mode & OWNER_EXECUTE_MODE) === 0;
}

/** Reports whether this process sees `path` on a read-only mount. */
export function isOnReadOnlyMount(path: string): boolean {
  try {
    fs.accessSync(path, fs.constants.W_OK);
    return false;
  } catch (thrown) {
    return toDiskError(thrown, path).code === "EROFS";
  }
}
