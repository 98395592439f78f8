/** The file operations that are specific to the file that holds the secret cluster key. */

import * as fs from "node:fs";
import { dirname } from "node:path";
import { DiskFailure, orNull } from "./disk.ts";
import { withDiskErrors } from "./file-errors.ts";
import { inheritedOwner } from "./file-ownership.ts";
import { RealFile } from "./real-disk.ts";

/**
 * Overwrites an existing key file, such as raft.key, with `text`, and syncs it to disk.
 *
 * It writes into the same file instead of renaming a new file over it, so that the owner,
 * permissions, links and bind mounts that the operator has set up stay in effect. The one exception
 * is that the permissions for other users are removed, as by `chmod o=`.
 *
 * A crash leaves either the old or the new key, possibly followed by blank lines.
 *
 * @param isKey - Reports whether the file's current text is a key. This check keeps a wrong path
 *   from destroying an unrelated file. It is skipped for an empty file.
 * @throws {DiskFailure} If the file cannot be written, is not a regular file, or contains something
 *   other than a key.
 */
export function rewriteKeyFile(path: string, text: string, isKey: (old: string) => boolean): void {
  withDiskErrors(path, () => {
    const checked = fs.openSync(path, fs.constants.O_RDONLY | fs.constants.O_NONBLOCK);
    try {
      const stat = fs.fstatSync(checked);
      const old = stat.isFile() ? fs.readFileSync(checked, "utf8") : null;
      // Root must not overwrite an empty file that it reached through another user's link.
      const isForeignLink =
        inheritedOwner(dirname(path)) !== null && !isSameInode(fs.lstatSync(path), stat);
      if (old === null || (old === "" ? isForeignLink : !isKey(old)))
        throw new DiskFailure(
          "EINVAL",
          path,
          "the file does not contain a raft key, so it was not overwritten",
        );
      // The owner may replace a read-only key. If chmod fails, opening the file reports the reason.
      orNull(() => fs.fchmodSync(checked, (stat.mode & 0o770) | 0o200));
      try {
        overwrite(path, stat, text);
      } finally {
        orNull(() => fs.fchmodSync(checked, stat.mode & 0o770));
      }
    } finally {
      fs.closeSync(checked);
    }
  });
}

/**
 * Replaces the contents of the file at `path` with `text`, so that a crash cannot leave half a key.
 * It first extends the file with blank lines, and then writes the text, which fits into one disk
 * sector.
 *
 * @param stat - The file that the caller has checked. The function throws if it opens a different
 *   one, because `path` may be a link that another user has redirected since the check.
 */
function overwrite(path: string, stat: fs.Stats, text: string): void {
  const fd = fs.openSync(path, "r+");
  const file = new RealFile(path, path, fd, (run) => run(), false);
  try {
    if (!isSameInode(fs.fstatSync(fd), stat))
      throw new DiskFailure(
        "EINVAL",
        path,
        "another process replaced the file while this command was running",
      );
    file.writeSync(stat.size, Buffer.alloc(Math.max(0, text.length - stat.size), "\n"));
    file.fsyncSync();
    file.writeSync(0, Buffer.from(text.padEnd(stat.size, "\n")));
    file.fsyncSync();
    fs.ftruncateSync(fd, text.length);
  } finally {
    file.close();
  }
}

function isSameInode(a: fs.Stats, b: fs.Stats): boolean {
  return a.dev === b.dev && a.ino === b.ino;
}
