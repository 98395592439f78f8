/**
 * Sets the owner and permissions of new files, and protects root from malicious links when it works
 * in another user's directory.
 */

import * as fs from "node:fs";
import { dirname } from "node:path";
import { orNull, toDiskError } from "./disk.ts";

/** The permissions of a new directory, which give access only to its owner. */
export const DIRECTORY_MODE = 0o700;
/** The permissions of a new file, which give access only to its owner. */
export const FILE_MODE = 0o600;
/** The permission bits that allow the group or other users to write. */
export const OTHERS_WRITE_MODE = 0o022;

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

/** Opens an existing file. Refuses a symbolic link if root writes in another user's directory. */
export function openExisting(path: string, flags: number): number {
  const { O_RDONLY, O_NOFOLLOW } = fs.constants;
  const mayFollow = flags === O_RDONLY || inheritedOwner(dirname(path)) === null;
  return fs.openSync(path, mayFollow ? flags : flags | O_NOFOLLOW);
}

/** Opens a file, creating it with mode 0600 and the inherited owner if it is missing. */
export function openOrCreate(path: string, flags: number): number {
  const { O_CREAT, O_EXCL, O_NOFOLLOW } = fs.constants;
  const owner = inheritedOwner(dirname(path));
  if (owner === null) return fs.openSync(path, flags | O_CREAT, FILE_MODE);
  // The directory's owner may have planted a link. Root must therefore neither write through a
  // symbolic link nor change the owner of a file that it did not create.
  try {
    const fd = fs.openSync(path, flags | O_CREAT | O_EXCL, FILE_MODE);
    maybeSetOwner(fd, owner);
    return fd;
  } catch (thrown) {
    if (toDiskError(thrown, path).code !== "EEXIST") throw thrown;
    return fs.openSync(path, flags | O_NOFOLLOW);
  }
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
