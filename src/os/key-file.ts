/** The file operations that are specific to the file that holds the secret cluster key. */

import * as fs from "node:fs";
import { dirname } from "node:path";
import { DiskFailure, orNull } from "./disk.ts";
import { withDiskErrors } from "./file-errors.ts";
import { inheritedOwner } from "./file-ownership.ts";
import { RealFile } from "./real-disk.ts";

/**
 * Replaces the text of an existing key file in place, and syncs it. Unlike a rename, this preserves
 * the owner, group, mode, access control list, symbolic and hard links, and bind mounts. Only the
 * permissions of "others" are removed.
 *
 * After a crash the file holds the old or the new text, possibly followed by blank lines, because
 * the text fits into one sector and is written only after the file has been extended.
 *
 * The file is checked and changed through descriptors, because `path` may be a link that another
 * user controls.
 *
 * @param isKey - Reports whether the current text is a key. An empty file is accepted too.
 * @throws {DiskFailure} If the file cannot be written, or is anything else.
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

/** Writes `text` over the file that `stat` describes. Throws if `path` now names another file. */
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
