/** Purpose. */

import * as fs from "node:fs";
import { dirname } from "node:path";
import { shellQuote } from "../base/text.ts";
import { existingPart, freeAt } from "./disk-space.ts";
import { DiskFailure, orNull, toDiskError } from "./disk.ts";

/** `whole`: what one user must own for it, when that is more than the path. */
export function guarded<T>(path: string, operation: () => T, whole = path): T {
  try {
    return operation();
  } catch (thrown) {
    if (thrown instanceof DiskFailure) throw thrown;
    throw explained(toDiskError(thrown, path), path, { whole });
  }
}

/** The refusal in words, with what cures it. `isNew`: a directory was to be made there. */
export function explained(
  failure: DiskFailure,
  path: string,
  { isNew = false, whole = path } = {},
): DiskFailure {
  const { code } = failure;
  const because = (reason: string): DiskFailure => new DiskFailure(code, path, reason);
  switch (code) {
    case "ENOSPC":
      return because(
        freeAt(path).hasInodes
          ? `the disk is full (${code})\nFree some space on that disk.`
          : `the disk has no free inodes (${code})\nDelete some unrelated files from that disk.`,
      );
    case "EDQUOT":
      return because(
        `disk quota exceeded (${code})\nFree some space on that disk, or raise the quota.`,
      );
    case "EROFS": {
      const remount = `sudo mount -o remount,rw ${shellQuote(mountOf(path))}`;
      return because(
        `the file system is mounted read-only (${code})\nTo remount it as writable:\n    ${remount}`,
      );
    }
    case "EACCES":
      return denied(failure, path, isNew, whole);
    default:
      return failure;
  }
}

/** A refusal for want of permission says whose the place is: that tells what to do. */
function denied(failure: DiskFailure, path: string, isNew: boolean, whole: string): DiskFailure {
  const self = process.getuid?.();
  if (self === undefined) return failure;
  const place = existingPart(path);
  if (isOpen(place)) return failure;
  const { uid } = fs.statSync(place);

  const shown = place === whole ? "it" : place;
  const because = (reason: string, owner: string | null = null): DiskFailure =>
    new DiskFailure(failure.code, path, `permission denied ${reason}`, owner);
  if (uid === self)
    return because(
      `although you own ${shown}\nTo give yourself access:\n    chmod u+rwx ${shellQuote(place)}`,
    );
  const owner = userName(uid);
  const ownedBy = `because ${shown} belongs to user ${owner.replace("user ", "")}`;
  const me = userName(self).replace("user ", "");
  // What root has made in a place of this user's was most likely a start with sudo.
  if (uid === 0 && fs.statSync(dirname(place)).uid === self)
    return because(
      `${ownedBy}\nTo make yourself its owner:\n    sudo chown -R ${me} ${shellQuote(place === path ? whole : place)}`,
    );
  if (isNew && self !== 0 && isOpen(place, fs.constants.X_OK))
    return because(
      `${ownedBy}\nTo create the directory with yourself as its owner:\n    sudo install -d -o ${me} ${shellQuote(path)}`,
    );
  return because(ownedBy, owner);
}

export function isOpen(path: string, mode = fs.constants.R_OK | fs.constants.W_OK): boolean {
  const { X_OK } = fs.constants;
  try {
    fs.accessSync(path, fs.statSync(path).isDirectory() ? mode | X_OK : mode);
    return true;
  } catch {
    return false;
  }
}

/** Where the disk of that path is mounted. */
function mountOf(path: string): string {
  const at = existingPart(path);
  const above = dirname(at);
  return at === above || fs.statSync(above).dev !== fs.statSync(at).dev ? at : mountOf(above);
}

/** "ana"; "user 1001" where the machine's own list does not name it. */
export function userName(uid: number): string {
  const lines = orNull(() => fs.readFileSync("/etc/passwd", "utf8").split("\n"));
  const line = lines?.find((each) => each.split(":")[2] === String(uid));
  return line?.split(":")[0] ?? `user ${uid}`;
}
