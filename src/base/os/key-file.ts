/** The file operations that are specific to the file that holds the secret cluster key. */

import * as fs from "node:fs";
import { dirname } from "node:path";
import { type ConfigFileOptions, readConfigFile } from "./config-file.ts";
import { DiskFailure, orNull } from "./disk.ts";
import { withDiskErrors } from "./file-errors.ts";
import { inheritedOwner, isSameInode } from "./file-ownership.ts";
import { RealFile } from "./real-disk.ts";
import { syncFile } from "./sync.ts";
import { decodeTextFile } from "./text-file.ts";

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
 * @throws {UntrustedFileError} If another user may have planted the file in order to read the key.
 * @throws {DiskFailure} If the file cannot be written, is not a regular file, or contains something
 *   other than a key.
 */
export function rewriteKeyFile(
  path: string,
  text: string,
  isKey: (old: string) => boolean,
  options: ConfigFileOptions,
): void {
  const file = readConfigFile(path, options);
  if (file === null) throw new DiskFailure("ENOENT", path, "the file does not exist");
  const { stat } = file;
  const old = decodeTextFile(file.bytes);
  withDiskErrors(path, () => {
    // Root must not overwrite an empty file that it reached through another user's link.
    const isForeignLink =
      inheritedOwner(dirname(path)) !== null && !isSameInode(fs.lstatSync(path), stat);
    if (old === "" ? isForeignLink : !isKey(old))
      throw new DiskFailure(
        "EINVAL",
        path,
        "the file does not contain a raft key, so it was not overwritten",
      );
    const checked = reopen(path, fs.constants.O_RDONLY, stat);
    try {
      // The owner may replace a read-only key. If chmod fails, opening the file reports the reason.
      orNull(() => fs.fchmodSync(checked, (stat.mode & 0o770) | 0o200));
      overwrite(path, stat, text);
    } finally {
      orNull(() => fs.fchmodSync(checked, stat.mode & 0o770));
      fs.closeSync(checked);
    }
  });
}

/**
 * Replaces the contents of the file at `path` with `text`, so that a crash cannot leave half a key.
 * It first extends the file with blank lines, and then writes the text, which fits into one disk
 * sector.
 */
function overwrite(path: string, stat: fs.Stats, text: string): void {
  const fd = reopen(path, fs.constants.O_RDWR, stat);
  const file = new RealFile(path, path, fd, (run) => run(), false);
  try {
    file.writeSync(stat.size, Buffer.alloc(Math.max(0, text.length - stat.size), "\n"));
    syncFile(fd, path);
    file.writeSync(0, Buffer.from(text.padEnd(stat.size, "\n")));
    syncFile(fd, path);
    fs.ftruncateSync(fd, text.length);
  } finally {
    file.close();
  }
}

/**
 * Opens the file that the caller has checked, and that `stat` describes. Throws if `path` leads to
 * a different one, because another user may have replaced the file or a link since the check.
 */
function reopen(path: string, flags: number, stat: fs.Stats): number {
  const fd = fs.openSync(path, flags | fs.constants.O_NONBLOCK);
  if (isSameInode(fs.fstatSync(fd), stat)) return fd;
  fs.closeSync(fd);
  throw new DiskFailure(
    "EINVAL",
    path,
    "another process replaced the file while this command was running",
  );
}
