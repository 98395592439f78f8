/** Turns file system errors into messages that state the cause and the command that fixes it. */

import * as fs from "node:fs";
import { dirname } from "node:path";
import { shellQuote } from "../text.ts";
import { freeSpaceAt, mountPointOf, nearestExistingPath } from "./disk-space.ts";
import { DiskFailure, orNull, toDiskError } from "./disk.ts";

/**
 * Runs a file operation and converts its system errors to a `DiskFailure` with advice.
 *
 * @param rootPath - The directory whose owner the advice should change if permission is denied.
 */
export function withDiskErrors<T>(path: string, operation: () => T, rootPath = path): T {
  try {
    return operation();
  } catch (thrown) {
    if (thrown instanceof DiskFailure) throw thrown;
    throw explainFailure(toDiskError(thrown, path), path, { rootPath });
  }
}

/**
 * Adds the cause and a remedy to the error for a full disk, a read-only disk or denied access.
 * Returns other errors unchanged. Set `isNew` if the operation was to create the directory `path`.
 */
export function explainFailure(
  failure: DiskFailure,
  path: string,
  { isNew = false, rootPath = path } = {},
): DiskFailure {
  const { code } = failure;
  const failureWith = (reason: string): DiskFailure => new DiskFailure(code, path, reason);
  switch (code) {
    case "ENOSPC":
      return failureWith(
        freeSpaceAt(path).hasInodes
          ? `the disk is full (${code})\nFree some space on that disk.`
          : `the disk has no free inodes (${code})\nDelete some unrelated files from that disk.`,
      );
    case "EDQUOT":
      return failureWith(
        `disk quota exceeded (${code})\nFree some space on that disk, or raise the quota.`,
      );
    case "EROFS": {
      const mountPoint = mountPointOf(nearestExistingPath(path)) ?? path;
      const remount = `sudo mount -o remount,rw ${shellQuote(mountPoint)}`;
      return failureWith(
        `the file system is mounted read-only (${code})\nTo remount it as writable:\n    ${remount}`,
      );
    }
    case "EACCES":
      return explainPermissionDenied(failure, path, isNew, rootPath);
    default:
      return failure;
  }
}

/** Explains a permission error. The remedy depends on which user owns the inaccessible path. */
function explainPermissionDenied(
  failure: DiskFailure,
  path: string,
  isNew: boolean,
  rootPath: string,
): DiskFailure {
  const ownUid = process.getuid?.();
  if (ownUid === undefined) return failure;
  const existingPath = nearestExistingPath(path);
  if (isAccessible(existingPath)) return failure;
  const { uid } = fs.statSync(existingPath);

  const shown = existingPath === rootPath ? "it" : existingPath;
  const failureWith = (reason: string, owner: string | null = null): DiskFailure =>
    new DiskFailure(failure.code, path, `permission denied ${reason}`, owner);
  if (uid === ownUid)
    return failureWith(
      `although you own ${shown}\nTo give yourself access:\n    chmod u+rwx ${shellQuote(existingPath)}`,
    );
  const owner = userName(uid);
  const ownedBy = `because ${shown} belongs to user ${owner.replace("user ", "")}`;
  const ownName = userName(ownUid).replace("user ", "");
  // A file owned by root in this user's directory was most likely created by a run with sudo.
  if (uid === 0 && fs.statSync(dirname(existingPath)).uid === ownUid)
    return failureWith(
      `${ownedBy}\nTo make yourself its owner:\n    sudo chown -R ${ownName} ${shellQuote(existingPath === path ? rootPath : existingPath)}`,
    );
  if (isNew && ownUid !== 0 && mayEnter(existingPath))
    return failureWith(
      `${ownedBy}\nTo create the directory with yourself as its owner:\n    sudo install -d -o ${ownName} ${shellQuote(path)}`,
    );
  return failureWith(ownedBy, owner);
}

/** Reports whether this user has the access `mode` to a path, and may enter it if a directory. */
export function isAccessible(path: string, mode = fs.constants.R_OK | fs.constants.W_OK): boolean {
  const { X_OK } = fs.constants;
  try {
    fs.accessSync(path, fs.statSync(path).isDirectory() ? mode | X_OK : mode);
    return true;
  } catch {
    return false;
  }
}

/** Reports whether a directory exists, and this user may enter it. */
export function mayEnter(directory: string): boolean {
  return isAccessible(directory, fs.constants.X_OK);
}

/**
 * Returns the name for a user ID, or a text such as "user 1001" if /etc/passwd does not list it.
 */
export function userName(uid: number): string {
  const lines = orNull(() => fs.readFileSync("/etc/passwd", "utf8").split("\n"));
  const line = lines?.find((each) => each.split(":")[2] === String(uid));
  return line?.split(":")[0] ?? `user ${uid}`;
}
