/**
 * Opens files safely in directories that other users can change, and sets the owner and permissions
 * of new files.
 */

import * as fs from "node:fs";
import { dirname } from "node:path";
import { DiskFailure, orNull, toDiskError } from "./disk.ts";

/** The permissions of a new directory, which give access only to its owner. */
export const DIRECTORY_MODE = 0o700;
/** The permissions of a new file, which give access only to its owner. */
export const FILE_MODE = 0o600;
/** The permission bits that allow the group or other users to write. */
const OTHERS_WRITE_MODE = 0o022;

/** The user and group that own a file. */
interface Owner {
  readonly uid: number;
  readonly gid: number;
}

/**
 * Returns the owner that new files in `directory` must be given, or null if they need no change. If
 * root creates a file in another user's directory, that user must own the file, or else the user's
 * node could no longer open its data or its key.
 */
export function inheritedOwner(directory: string): Owner | null {
  if (process.geteuid?.() !== 0) return null;
  const stat = orNull(() => fs.statSync(directory));
  return stat === null || stat.uid === 0 ? null : stat;
}

/**
 * Changes the owner of an open file, and reports whether that succeeded. It fails if the caller
 * lacks permission or the file system has no owners.
 */
export function maybeSetOwner(fd: number, owner: Owner | null): boolean {
  if (owner === null) return false;
  try {
    fs.fchownSync(fd, owner.uid, owner.gid);
    return true;
  } catch {
    return false;
  }
}

/**
 * Opens an existing regular file. Another user may have put something else in its place: a link
 * could lead anywhere, and a named pipe would block this process.
 *
 * @param options - `followsLink` allows `path` to be a symbolic link to a regular file.
 * @throws {DiskFailure} With code EINVAL if `path` is not a regular file, or with EFBIG if the file
 *   is larger than `maxBytes`.
 */
export function openRegularFile(
  path: string,
  flags: number,
  { followsLink = false, maxBytes = Infinity },
): number {
  const { O_NOFOLLOW, O_NONBLOCK } = fs.constants;
  const check = (stat: fs.Stats): void => checkRegularFile(path, stat, maxBytes);
  check(followsLink ? fs.statSync(path) : fs.lstatSync(path));
  // The file may be replaced after that check, so open it without risk, and check it again.
  const fd = fs.openSync(path, flags | O_NONBLOCK | (followsLink ? 0 : O_NOFOLLOW));
  try {
    check(fs.fstatSync(fd));
    return fd;
  } catch (thrown) {
    fs.closeSync(fd);
    throw thrown;
  }
}

/** Throws the errors of {@link openRegularFile} for the file at `path` that `stat` describes. */
export function checkRegularFile(path: string, stat: fs.Stats, maxBytes: number): void {
  if (stat.isSymbolicLink())
    throw new DiskFailure(
      "EINVAL",
      path,
      "a symbolic link, which could lead anywhere\nReplace the link with a copy of the file, or delete it.",
    );
  if (!stat.isFile()) throw new DiskFailure("EINVAL", path, "not a regular file");
  if (stat.size > maxBytes)
    throw new DiskFailure("EFBIG", path, `the file exceeds the limit of ${maxBytes} bytes`);
}

/** Reports whether the group or all users can write to a directory. */
export function isShared(directory: fs.Stats): boolean {
  return (directory.mode & OTHERS_WRITE_MODE) !== 0;
}

/**
 * Reports whether a file or link is in a shared directory, and its owner is not this user, root or
 * the directory's owner. Always false on Windows.
 */
export function hasUntrustedOwner(file: fs.Stats, directory: fs.Stats): boolean {
  const ownUid = process.getuid?.();
  if (ownUid === undefined) return false;
  return isShared(directory) && ![ownUid, 0, directory.uid].includes(file.uid);
}

/**
 * Reports whether two results of `stat` describe the same file. The owners must be equal too,
 * because another user's new file can get the inode number of a deleted one.
 */
export function isSameInode(a: fs.Stats, b: fs.Stats): boolean {
  return a.dev === b.dev && a.ino === b.ino && a.uid === b.uid;
}

/**
 * Creates a file with mode 0600 and the inherited owner. Returns null if the name exists, even as a
 * link that leads nowhere.
 */
export function createExclusively(path: string, flags: number): number | null {
  const { O_CREAT, O_EXCL } = fs.constants;
  try {
    const fd = fs.openSync(path, flags | O_CREAT | O_EXCL, FILE_MODE);
    maybeSetOwner(fd, inheritedOwner(dirname(path)));
    return fd;
  } catch (thrown) {
    if (toDiskError(thrown, path).code === "EEXIST") return null;
    throw thrown;
  }
}

/**
 * Opens a path that the user has chosen, which may be a pipe or a device, or creates a file there
 * as `createExclusively` does.
 */
export function openOrCreate(path: string, flags: number): number {
  const { O_CREAT, O_NOFOLLOW } = fs.constants;
  if (inheritedOwner(dirname(path)) === null) return fs.openSync(path, flags | O_CREAT, FILE_MODE);
  // The directory's owner may have planted a link. Root must therefore neither write through a
  // symbolic link nor change the owner of a file that it did not create.
  return createExclusively(path, flags) ?? fs.openSync(path, flags | O_NOFOLLOW);
}

/** Sets the owner of the new directories from `top` down to `directory` (see `inheritedOwner`). */
export function setDirectoryOwners(top: string, directory: string): void {
  const owner = inheritedOwner(dirname(top));
  if (owner === null) return;
  const { O_DIRECTORY, O_NOFOLLOW } = fs.constants;
  for (let path = directory; path.length >= top.length; path = dirname(path)) {
    const fd = fs.openSync(path, O_DIRECTORY | O_NOFOLLOW);
    maybeSetOwner(fd, owner);
    fs.closeSync(fd);
  }
}
