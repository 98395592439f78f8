/**
 * Makes files and directories durable. On macOS that takes fcntl(F_FULLFSYNC), because fsync leaves
 * the data in the drive's cache.
 */

import * as fs from "node:fs";
import { constants } from "node:os";
import { DiskFailure, orNull, toDiskError } from "./disk.ts";
import { fullSyncLibc, loadFfi } from "./posix/libc.ts";

const F_FULLFSYNC = 51;

/** Error codes with which a file system reports that it does not implement a sync. */
export const SYNC_UNSUPPORTED = new Set(["EINVAL", "ENOTSUP", "EOPNOTSUPP", "ENOSYS", "ENOTTY"]);
/**
 * Error codes that mean that a directory cannot be synced. Some network shares refuse to open a
 * directory, or to sync one that was opened read-only.
 */
export const DIRECTORY_SYNC_UNSUPPORTED = new Set([
  ...SYNC_UNSUPPORTED,
  ...["EBADF", "EISDIR", "EACCES", "EPERM"],
]);

const FULL_SYNC_REJECTED =
  "the file system does not support F_FULLFSYNC, so a power failure could lose acknowledged entries\nKeep the data on a local APFS or HFS+ volume. To choose the directory, use --data-dir DIR.";

/** Calls fcntl(F_FULLFSYNC), and returns 0 or the error number. Null if it is not available. */
const callFullSync = process.platform === "darwin" ? orNull(loadFullSync) : null;

function loadFullSync(): (fd: number) => number {
  const { read } = loadFfi();
  const { fcntl, __error: locateErrno } = fullSyncLibc();
  // Look up the address in advance, so that no other call can change errno before it is read.
  const errno = locateErrno()!;
  return (fd) => (fcntl(fd, F_FULLFSYNC) === -1 ? read.i32(errno) || constants.errno.EIO : 0);
}

/** Reports whether a sync reaches stable storage. False only on macOS without F_FULLFSYNC. */
export function hasFullSync(): boolean {
  return process.platform !== "darwin" || callFullSync !== null;
}

/**
 * Makes a file of a node's data durable.
 *
 * @throws {DiskFailure} With code ENOTSUP if the file system rejects F_FULLFSYNC, because a node
 *   must not acknowledge what it could not sync.
 */
export function syncDataFile(fd: number, path: string): void {
  if (callFullSync === null) fs.fdatasyncSync(fd);
  else if (!maybeFullSync(fd, path)) throw new DiskFailure("ENOTSUP", path, FULL_SYNC_REJECTED);
}

/** Makes any other file, or a directory, as durable as its file system allows. */
export function syncFile(fd: number, path: string): void {
  fs.fsyncSync(fd);
  maybeFullSync(fd, path);
}

/** Makes file creations, renames and deletions in a directory durable. Does nothing on Windows. */
export function syncDirectoryAt(directory: string): void {
  if (process.platform === "win32") return;
  const fd = fs.openSync(directory, fs.constants.O_RDONLY);
  try {
    syncFile(fd, directory);
  } finally {
    fs.closeSync(fd);
  }
}

/**
 * Syncs a file or directory with F_FULLFSYNC.
 *
 * @returns False if the system or the file system does not have that call, as on network shares.
 * @throws {DiskFailure} If the call fails for another reason.
 */
export function maybeFullSync(fd: number, path: string): boolean {
  if (callFullSync === null) return false;
  let errno = callFullSync(fd);
  while (errno === constants.errno.EINTR) errno = callFullSync(fd);
  if (errno === 0) return true;
  const code = Object.entries(constants.errno).find(([, value]) => value === errno)?.[0] ?? "EIO";
  if (SYNC_UNSUPPORTED.has(code)) return false;
  throw new DiskFailure(code, path, `cannot sync to disk (F_FULLFSYNC failed with ${code})`);
}

/** Runs `sync`. Returns false if it fails with one of the `unsupported` codes. */
export function trySync(sync: () => void, unsupported: ReadonlySet<string>): boolean {
  try {
    sync();
    return true;
  } catch (thrown) {
    if (unsupported.has(toDiskError(thrown, "").code)) return false;
    throw thrown;
  }
}
