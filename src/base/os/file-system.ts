/**
 * Blocking operations on files and directories by path, for commands and for the startup of a node.
 * A node's log uses the `Disk` interface instead.
 */

import * as fs from "node:fs";
import { dirname, resolve } from "node:path";
import { freeSpaceAt } from "./disk-space.ts";
import { DiskFailure, orNull, toDiskError } from "./disk.ts";
import { withDiskErrors, explainFailure, isAccessible, userName } from "./file-errors.ts";
import {
  DIRECTORY_MODE,
  FILE_MODE,
  hasUntrustedOwner,
  inheritedOwner,
  maybeSetOwner,
  openOrCreate,
  openRegularFile,
  setDirectoryOwners,
} from "./file-ownership.ts";
import { DIRECTORY_SYNC_UNSUPPORTED, syncDirectoryAt, syncFile, trySync } from "./sync.ts";

/** The error codes with which Windows reports that another program has a file open. */
const FILE_BUSY_CODES = new Set(["EPERM", "EACCES", "EBUSY"]);
const MAX_FILE_BUSY_RETRIES = 100;
const FILE_BUSY_RETRY_DELAY_MS = 10;

/**
 * Runs a rename or deletion, and on Windows retries it for up to a second while the file is busy.
 * Virus scanners and indexers often hold a new file open for a few milliseconds.
 */
export function retryWhileFileBusy(change: () => void, platform: string = process.platform): void {
  for (let triesLeft = platform === "win32" ? MAX_FILE_BUSY_RETRIES : 0; ; triesLeft -= 1) {
    try {
      return change();
    } catch (thrown) {
      if (triesLeft === 0 || !FILE_BUSY_CODES.has(toDiskError(thrown, "").code)) throw thrown;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, FILE_BUSY_RETRY_DELAY_MS);
    }
  }
}

/**
 * Creates a directory and any missing parents, with mode 0700, and makes them durable.
 *
 * @returns False if the directory already existed.
 * @throws {DiskFailure} If the directory cannot be created.
 */
export function makeDirectory(directory: string): boolean {
  try {
    const top = fs.mkdirSync(directory, { recursive: true, mode: DIRECTORY_MODE });
    if (top === undefined) return false;
    setDirectoryOwners(resolve(top), resolve(directory));
    syncParents(resolve(top), resolve(directory));
    return true;
  } catch (thrown) {
    if (orNull(() => fs.readlinkSync(directory)) !== null && realPath(directory) === null)
      throw new DiskFailure("ENOENT", directory, "a symbolic link whose target does not exist");
    const file = findBlockingFile(directory);
    if (file === null)
      throw explainFailure(toDiskError(thrown, directory), directory, { isNew: true });
    const subject = file === directory ? "it" : file;
    throw new DiskFailure("ENOTDIR", directory, `${subject} is a file, not a directory`);
  }
}

/** Syncs the directories that hold the names of `directory` and of its ancestors up to `top`. */
function syncParents(top: string, directory: string): void {
  const parent = dirname(directory);
  trySync(() => syncDirectoryAt(parent), DIRECTORY_SYNC_UNSUPPORTED);
  if (directory !== top && parent !== directory) syncParents(top, parent);
}

/** Removes a directory if it is empty. Ignores all errors. */
export function maybeRemoveDirectory(directory: string): void {
  try {
    fs.rmdirSync(directory);
  } catch {
    // The directory is not empty, or it is the working directory of another process.
  }
}

/** Returns `path` or one of its ancestors if that is a file and not a directory, or else null. */
function findBlockingFile(path: string): string | null {
  for (let current = path; current !== dirname(current); current = dirname(current)) {
    // If this path does not exist, one of its ancestors may be the file that blocks it.
    const stat = orNull(() => fs.statSync(current));
    if (stat !== null) return stat.isDirectory() ? null : current;
  }
  return null;
}

/**
 * Reports whether `path` is an existing directory.
 *
 * @throws {DiskFailure} If the path cannot be examined.
 */
export function isDirectory(path: string): boolean {
  return withDiskErrors(
    path,
    () => fs.statSync(path, { throwIfNoEntry: false })?.isDirectory() ?? false,
  );
}

/** Reports whether `path` leads to a regular file, and not to a pipe, for example. */
export function isRegularFile(path: string): boolean {
  return orNull(() => fs.statSync(path).isFile()) ?? false;
}

/** Returns the size of `path` in bytes, or null if it is missing, a link or not a regular file. */
export function regularFileSize(path: string): number | null {
  const stat = orNull(() => fs.lstatSync(path));
  return stat?.isFile() ? stat.size : null;
}

/**
 * Checks that this user may read a path and, if `write` is true, also write to it. Ignores other
 * problems, such as a missing file, because they are reported when the path is used.
 *
 * @throws {DiskFailure} If permission is denied or the file system is read-only.
 */
export function checkAccess(path: string, write: boolean): void {
  const { R_OK, W_OK } = fs.constants;
  try {
    fs.accessSync(path, write ? R_OK | W_OK : R_OK);
  } catch (thrown) {
    const failure = explainFailure(toDiskError(thrown, path), path);
    if (failure.code === "EACCES" || failure.code === "EROFS") throw failure;
  }
}

/**
 * Checks that the disk that holds `path` has free space and free inodes.
 *
 * @throws {DiskFailure} If the disk is full.
 */
export function checkFreeSpace(path: string): void {
  // If the free space cannot be measured, assume that the disk is not full.
  const free = orNull(() => freeSpaceAt(path)) ?? { bytes: 1, hasInodes: true };
  if (free.bytes <= 0 || !free.hasInodes)
    throw explainFailure(new DiskFailure("ENOSPC", path, "the disk is full"), path);
}

/**
 * Returns the sorted names of the subdirectories, or an empty list if `directory` is unreadable.
 *
 * @param includesLinks - If true, the result also includes all symbolic links.
 */
export function listDirectories(directory: string, includesLinks = false): readonly string[] {
  const found = orNull(() => fs.readdirSync(directory, { withFileTypes: true })) ?? [];
  return found
    .filter((entry) => entry.isDirectory() || (includesLinks && entry.isSymbolicLink()))
    .map((entry) => entry.name)
    .sort();
}

/** Returns the names in `directory`, or an empty list if it is unreadable. */
export function listNames(directory: string): readonly string[] {
  return orNull(() => fs.readdirSync(directory)) ?? [];
}

/**
 * Reads an entire file and its permission bits. Returns null if the file does not exist.
 *
 * @throws {DiskFailure} If the file is unreadable, not a regular file, or larger than `maxBytes`.
 */
export function readSmallFile(
  path: string,
  maxBytes: number,
): { readonly bytes: Uint8Array; readonly mode: number } | null {
  return withDiskErrors(path, () => {
    if (fs.statSync(path, { throwIfNoEntry: false }) === undefined) return null;
    const fd = openRegularFile(path, fs.constants.O_RDONLY, { followsLink: true, maxBytes });
    try {
      return { bytes: new Uint8Array(fs.readFileSync(fd)), mode: fs.fstatSync(fd).mode & 0o777 };
    } finally {
      fs.closeSync(fd);
    }
  });
}

/** Reads the last `maxBytes` bytes of a file, but nothing before the byte offset `from`. */
export function readTail(path: string, from: number, maxBytes: number): Uint8Array {
  return withDiskErrors(path, () => {
    const fd = fs.openSync(path, "r");
    try {
      const { size } = fs.fstatSync(fd);
      const start = Math.max(from, size - maxBytes);
      const bytes = new Uint8Array(Math.max(0, size - start));
      return bytes.subarray(0, fs.readSync(fd, bytes, 0, bytes.length, start));
    } finally {
      fs.closeSync(fd);
    }
  });
}

/**
 * Returns the size of a file in bytes, or 0 if the file does not exist.
 *
 * @throws {DiskFailure} If the path cannot be examined.
 */
export function fileSize(path: string): number {
  return withDiskErrors(path, () => fs.statSync(path, { throwIfNoEntry: false })?.size ?? 0);
}

/**
 * Checks that this user may create or replace a file, without changing anything.
 *
 * @throws {DiskFailure} If the path is a directory, its directory is missing, or access is denied.
 */
export function checkWritableFile(path: string): void {
  const directory = dirname(path);
  if (path.endsWith("/") || isDirectory(path))
    throw new DiskFailure("EISDIR", path, "the path names a directory, and not a file");
  if (!isDirectory(directory))
    throw new DiskFailure("ENOENT", path, `the directory ${directory} does not exist`);
  withDiskErrors(path, () =>
    fs.accessSync(fs.existsSync(path) ? path : directory, fs.constants.W_OK),
  );
}

/**
 * Creates or replaces a file that is not secret, so the user's umask decides its mode.
 *
 * @throws {DiskFailure} If the file cannot be written.
 */
export function writeTextFile(path: string, text: string): void {
  withDiskErrors(path, () => fs.writeFileSync(path, text));
}

/** Replaces a file atomically and durably. The new file has mode 0600. */
export function writeFileAtomically(path: string, bytes: Uint8Array): void {
  const temporaryPath = `${path}.new`;
  removeFile(temporaryPath);
  writeNewFile(temporaryPath, bytes);
  withDiskErrors(path, () => {
    retryWhileFileBusy(() => fs.renameSync(temporaryPath, path));
    syncDirectoryAt(dirname(path));
  });
}

/**
 * Creates a file with mode 0600 and makes it durable.
 *
 * @param model - A file whose owner, group and mode to copy, if the caller may assign that owner.
 * @throws {DiskFailure} With code EEXIST if the path exists. An existing file is never reused,
 *   because its owner could read the new content.
 */
export function writeNewFile(path: string, bytes: Uint8Array, model?: string): void {
  withDiskErrors(path, () => {
    const modelStat = model === undefined ? null : fs.statSync(model);
    const fd = fs.openSync(path, "wx", FILE_MODE);
    try {
      const hasOwner = maybeSetOwner(fd, modelStat ?? inheritedOwner(dirname(path)));
      if (hasOwner && modelStat !== null) orNull(() => fs.fchmodSync(fd, modelStat.mode & 0o660));
      for (let written = 0; written < bytes.length;) written += fs.writeSync(fd, bytes, written);
      syncFile(fd, path);
      syncDirectoryAt(dirname(path));
    } catch (thrown) {
      fs.unlinkSync(path);
      throw thrown;
    } finally {
      fs.closeSync(fd);
    }
  });
}

/** Sets a file's mode to 0640. Fails for a symbolic link, which another user may have planted. */
export function allowGroupToRead(path: string): void {
  withDiskErrors(path, () => {
    const fd = fs.openSync(path, fs.constants.O_RDONLY | fs.constants.O_NOFOLLOW);
    try {
      fs.fchmodSync(fd, 0o640);
    } finally {
      fs.closeSync(fd);
    }
  });
}

/** Deletes a file or a symbolic link. Does nothing if the path does not exist. */
export function removeFile(path: string): void {
  withDiskErrors(path, () => retryWhileFileBusy(() => fs.rmSync(path, { force: true })));
}

/** The `statfs` type numbers of NFS, SMB, SMB2, CIFS, 9P, Coda, AFS, Ceph and Lustre. */
const NETWORK_FILE_SYSTEM_TYPES = new Set([
  0x6969, 0x517b, 0xfe534d42, 0xff534d42, 0x01021997, 0x73757245, 0x5346414f, 0x00c36400,
  0x0bd00bd0,
]);

/** Reports whether a directory is known to be on a network file system. Works only on Linux. */
export function isNetworkDisk(directory: string): boolean {
  if (process.platform !== "linux") return false;
  return orNull(() => NETWORK_FILE_SYSTEM_TYPES.has(fs.statfsSync(directory).type >>> 0)) ?? false;
}

/**
 * Returns a string that is equal for two paths if they lead to the same file or directory, or null
 * if the path cannot be examined. Follows symbolic links.
 */
export function fileIdentity(path: string): string | null {
  const stat = orNull(() => fs.statSync(path, { bigint: true }));
  return stat === null ? null : `${stat.dev}:${stat.ino}`;
}

/** Returns true if two paths are equal or lead to the same file or directory. */
export function isSameFile(a: string, b: string): boolean {
  return a === b || (fileIdentity(a) !== null && fileIdentity(a) === fileIdentity(b));
}

/** Returns `path` with all symbolic links resolved, or null if it is missing or inaccessible. */
export function realPath(path: string): string | null {
  return orNull(() => fs.realpathSync(path));
}

/**
 * Returns the topmost ancestor of `path` that other users may not enter, or null if none exists.
 */
export function inaccessibleParentOf(path: string): string | null {
  const parent = dirname(path);
  if (parent === path) return null;
  const isClosed = orNull(() => (fs.statSync(parent).mode & 0o001) === 0) === true;
  return inaccessibleParentOf(parent) ?? (isClosed ? parent : null);
}

/** Returns true if every user can read and execute the file at `path`. */
export function isPublicExecutable(path: string): boolean {
  const mode = orNull(() => fs.statSync(path).mode) ?? 0;
  return (mode & 0o005) === 0o005 && inaccessibleParentOf(path) === null;
}

/** Reports whether this user may read the file or directory at `path`. */
export function isReadable(path: string): boolean {
  return isAccessible(path, fs.constants.R_OK);
}

/**
 * Opens a file for appending, to receive the output of a background process. A new file has mode
 * 0600.
 *
 * @returns The file descriptor.
 * @throws {DiskFailure} If the file cannot be opened, or another user may have planted it.
 */
export function openAppend(path: string): number {
  return withDiskErrors(path, () => {
    const file = fs.lstatSync(path, { throwIfNoEntry: false });
    if (file !== undefined && hasUntrustedOwner(file, fs.statSync(dirname(path))))
      throw new DiskFailure(
        "EACCES",
        path,
        `the file belongs to ${userName(file.uid)}, so it is not safe to write to it`,
      );
    return openOrCreate(path, fs.constants.O_WRONLY | fs.constants.O_APPEND);
  });
}

/** Closes a file descriptor that `openAppend` returned. */
export const closeDescriptor = fs.closeSync;

/**
 * Makes the regular file behind a descriptor readable only by its owner.
 *
 * @returns "unchanged" if the file is already private, or is a terminal, a pipe or on Windows.
 *   "failed" if the mode cannot be changed, or if another user owns the file and so can read it.
 */
export function makeFilePrivate(descriptor: number): "unchanged" | "changed" | "failed" {
  const stats = process.platform === "win32" ? null : orNull(() => fs.fstatSync(descriptor));
  if (stats === null || !stats.isFile()) return "unchanged";
  const isOwnerTrusted = stats.uid === process.geteuid?.() || stats.uid === 0;
  if (!isOwnerTrusted) return "failed";
  if ((stats.mode & 0o044) === 0) return "unchanged";
  return orNull(() => fs.fchmodSync(descriptor, stats.mode & 0o733)) === null
    ? "failed"
    : "changed";
}

/**
 * Writes a file into a new directory below `parent`. Only the current user can read either.
 *
 * @param prefix - The beginning of the directory's name. The rest is random.
 * @returns The path of the file, and a function that deletes the directory.
 * @throws {DiskFailure} If the directory or the file cannot be created.
 */
export function writeTemporaryFile(
  parent: string,
  prefix: string,
  name: string,
  text: string,
): { readonly path: string; readonly remove: () => void } {
  const directory = withDiskErrors(parent, () => fs.mkdtempSync(resolve(parent, prefix)));
  const remove = (): void => void orNull(() => fs.rmSync(directory, { recursive: true }));
  const path = resolve(directory, name);
  try {
    withDiskErrors(path, () => fs.writeFileSync(path, text, { mode: FILE_MODE }));
  } catch (error) {
    remove();
    throw error;
  }
  return { path, remove };
}
