/** The real disk: the only file that touches one. Also the few things that the commands need of
 *  it. */

import * as fs from "node:fs";
import { dirname, resolve } from "node:path";
import { freeSpaceAt } from "./disk-space.ts";
import { DiskFailure, orNull, toDiskError } from "./disk.ts";
import { withDiskErrors, explainFailure, isAccessible, userName } from "./file-errors.ts";
import {
  DIRECTORY_MODE,
  FILE_MODE,
  OTHERS_WRITE_MODE,
  inheritedOwner,
  maybeSetOwner,
  openOrCreate,
  setDirectoryOwners,
} from "./file-ownership.ts";

/** What Windows says of a file that another program holds; after a second it is the disk's
 *  fault. */
const FILE_BUSY_CODES = new Set(["EPERM", "EACCES", "EBUSY"]);
const MAX_FILE_BUSY_RETRIES = 100;
const FILE_BUSY_RETRY_DELAY_MS = 10;

/** Renames or removes a file. Windows refuses that while a virus scanner or an indexer holds it,
 *  which both do with new files, mostly for some milliseconds. */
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

export function syncDirectoryAt(directory: string): void {
  if (process.platform === "win32") return;
  const fd = fs.openSync(directory, fs.constants.O_RDONLY);
  try {
    fs.fsyncSync(fd);
  } finally {
    fs.closeSync(fd);
  }
}

// ---------------------------------------------------------------------------------------------
// For the commands.

/** Makes a directory and what is above it; the new ones are private (0700). False when it was
 *  there. Throws DiskFailure. */
export function makeDirectory(directory: string): boolean {
  try {
    const top = fs.mkdirSync(directory, { recursive: true, mode: DIRECTORY_MODE });
    if (top !== undefined) setDirectoryOwners(resolve(top), resolve(directory));
    return top !== undefined;
  } catch (thrown) {
    const file = findBlockingFile(directory);
    if (file === null)
      throw explainFailure(toDiskError(thrown, directory), directory, { isNew: true });
    const subject = file === directory ? "it" : file;
    throw new DiskFailure("ENOTDIR", directory, `${subject} is a file, not a directory`);
  }
}

/** Removes a directory if nothing is in it; else, or where the system refuses, it stays. */
export function maybeRemoveDirectory(directory: string): void {
  try {
    fs.rmdirSync(directory);
  } catch {
    // Somebody has put something there, or it is somebody's working directory.
  }
}

/** The file that stands where a directory was to be, or above it; null: none. */
function findBlockingFile(path: string): string | null {
  for (let current = path; current !== dirname(current); current = dirname(current)) {
    // If it is not there, what is above it may be in the way.
    const stat = orNull(() => fs.statSync(current));
    if (stat !== null) return stat.isDirectory() ? null : current;
  }
  return null;
}

/** True when `path` is an existing directory. Throws DiskFailure when nobody can tell. */
export function isDirectory(path: string): boolean {
  return withDiskErrors(
    path,
    () => fs.statSync(path, { throwIfNoEntry: false })?.isDirectory() ?? false,
  );
}

/** Throws DiskFailure when this user may not read what is there, with `write` also when it may not
 *  be written to. What else is in the way, such as that nothing is there, shows when it is used. */
export function checkAccess(path: string, write: boolean): void {
  const { R_OK, W_OK } = fs.constants;
  try {
    fs.accessSync(path, write ? R_OK | W_OK : R_OK);
  } catch (thrown) {
    const failure = explainFailure(toDiskError(thrown, path), path);
    if (failure.code === "EACCES" || failure.code === "EROFS") throw failure;
  }
}

/** Throws DiskFailure when nothing can be added to the disk of that path. */
export function checkFreeSpace(path: string): void {
  // Where nobody can tell there is room.
  const free = orNull(() => freeSpaceAt(path)) ?? { bytes: 1, hasInodes: true };
  if (free.bytes <= 0 || !free.hasInodes)
    throw explainFailure(new DiskFailure("ENOSPC", path, "the disk is full"), path);
}

/** Names of the directories in `directory`, sorted; none when it is missing or may not be read.
 *  `includesLinks` adds all symbolic links. */
export function listDirectories(directory: string, includesLinks = false): readonly string[] {
  const found = orNull(() => fs.readdirSync(directory, { withFileTypes: true })) ?? [];
  return found
    .filter((entry) => entry.isDirectory() || (includesLinks && entry.isSymbolicLink()))
    .map((entry) => entry.name)
    .sort();
}

/** A small file's bytes and permission bits (0 to 0o777); null when it does not exist. Throws
 *  DiskFailure when it is larger than `maxBytes` or may not be read. */
export function readSmallFile(
  path: string,
  maxBytes: number,
): { readonly bytes: Uint8Array; readonly mode: number } | null {
  return withDiskErrors(path, () => {
    const stat = fs.statSync(path, { throwIfNoEntry: false });
    if (stat === undefined) return null;
    if (!stat.isFile()) throw new DiskFailure("EINVAL", path, "not a regular file");
    if (stat.size > maxBytes)
      throw new DiskFailure("EFBIG", path, `the file exceeds the limit of ${maxBytes} bytes`);
    return { bytes: new Uint8Array(fs.readFileSync(path)), mode: stat.mode & 0o777 };
  });
}

/** The end of a file from byte `from` on, at most `maxBytes` of it; empty when there is nothing. */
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

/** How long a file is, in bytes; 0 when it does not exist. Throws DiskFailure when nobody can
 *  tell. */
export function fileSize(path: string): number {
  return withDiskErrors(path, () => fs.statSync(path, { throwIfNoEntry: false })?.size ?? 0);
}

/** Replaces a file whole or not at all, private (0600), durable on return. */
export function writeFileAtomically(path: string, bytes: Uint8Array): void {
  const temporaryPath = `${path}.new`;
  removeFile(temporaryPath);
  writeNewFile(temporaryPath, bytes);
  withDiskErrors(path, () => {
    retryWhileFileBusy(() => fs.renameSync(temporaryPath, path));
    syncDirectoryAt(dirname(path));
  });
}

/** Makes a private file (0600), durable on return. Throws DiskFailure, EEXIST where anything has
 *  that name, because its owner could read what is written. If `model` names a file, the new
 *  file gets its owner, group and mode, provided that the caller may assign that owner. */
export function writeNewFile(path: string, bytes: Uint8Array, model?: string): void {
  withDiskErrors(path, () => {
    const modelStat = model === undefined ? null : fs.statSync(model);
    const fd = fs.openSync(path, "wx", FILE_MODE);
    try {
      const hasOwner = maybeSetOwner(fd, modelStat ?? inheritedOwner(dirname(path)));
      if (hasOwner && modelStat !== null) orNull(() => fs.fchmodSync(fd, modelStat.mode & 0o660));
      for (let written = 0; written < bytes.length;) written += fs.writeSync(fd, bytes, written);
      fs.fsyncSync(fd);
      syncDirectoryAt(dirname(path));
    } catch (thrown) {
      fs.unlinkSync(path);
      throw thrown;
    } finally {
      fs.closeSync(fd);
    }
  });
}

/** Who laid a file, or a link, into a directory that others may write to, when that is neither this
 *  user, nor root, nor whose the directory is: it may be there to be read or written by mistake.
 *  Null: nobody, or nobody can tell. */
export function untrustedOwnerOf(path: string): string | null {
  return withDiskErrors(path, () => {
    const ownUid = process.getuid?.();
    const owner = fs.lstatSync(path, { throwIfNoEntry: false })?.uid;
    if (ownUid === undefined || owner === undefined) return null;
    const { uid, mode } = fs.statSync(dirname(path));
    const isShared = (mode & OTHERS_WRITE_MODE) !== 0;
    return isShared && ![ownUid, 0, uid].includes(owner) ? userName(owner) : null;
  });
}

/** Removes a file, or a link, if it is there. */
export function removeFile(path: string): void {
  withDiskErrors(path, () => retryWhileFileBusy(() => fs.rmSync(path, { force: true })));
}

/** NFS, SMB (two), CIFS, 9P, Coda, AFS, Ceph, Lustre: what `statfs` calls them. */
const NETWORK_FILE_SYSTEM_TYPES = new Set([
  0x6969, 0x517b, 0xfe534d42, 0xff534d42, 0x01021997, 0x73757245, 0x5346414f, 0x00c36400,
  0x0bd00bd0,
]);

/** False also when nobody can tell. */
export function isNetworkDisk(directory: string): boolean {
  if (process.platform !== "linux") return false;
  return orNull(() => NETWORK_FILE_SYSTEM_TYPES.has(fs.statfsSync(directory).type >>> 0)) ?? false;
}

/** Returns a string that is equal for two paths if they lead to the same file or directory, or null
 *  if the path cannot be examined. Follows symbolic links. */
export function fileIdentity(path: string): string | null {
  const stat = orNull(() => fs.statSync(path, { bigint: true }));
  return stat === null ? null : `${stat.dev}:${stat.ino}`;
}

/** Returns true if two paths are equal or lead to the same file or directory. */
export function isSameFile(a: string, b: string): boolean {
  return a === b || (fileIdentity(a) !== null && fileIdentity(a) === fileIdentity(b));
}

/** Returns `path` with all symbolic links resolved, or null if it does not exist or is hidden. */
export function realPath(path: string): string | null {
  return orNull(() => fs.realpathSync(path));
}

/** Returns the topmost existing parent of `path` that "others" may not enter, or null. */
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

/** Returns true if this user may read what is at `path`. */
export function isReadable(path: string): boolean {
  return isAccessible(path, fs.constants.R_OK);
}

/** A descriptor for a log that is only added to, private (0600); for the output of a process in the
 *  background. Throws DiskFailure, also when a stranger laid it there. */
export function openAppend(path: string): number {
  const untrustedOwner = untrustedOwnerOf(path);
  if (untrustedOwner !== null)
    throw new DiskFailure(
      "EACCES",
      path,
      `the file belongs to ${untrustedOwner}, so it is not safe to write to it`,
    );
  return withDiskErrors(path, () =>
    openOrCreate(path, fs.constants.O_WRONLY | fs.constants.O_APPEND),
  );
}

/** Closes what `openAppend` opened. */
export const closeDescriptor = fs.closeSync;
