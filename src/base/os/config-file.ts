/**
 * Reads `raft.key` and `raft.env`, and refuses a file that another user may have planted. Unlike
 * key-file.ts, it also runs on Node.js.
 *
 * In a shared directory, which is one that the group or all users can write to, a file must belong
 * to this user, to root or to the directory's owner. It must be neither a symbolic nor a hard link,
 * because another user can link to a file with a trusted owner. A symbolic link in any other
 * directory is followed, and the same rules apply to its target.
 *
 * The directories further up are not checked. A user who can replace the directory itself becomes
 * its owner, and is trusted like the user who has provided the executable. On Windows nothing is
 * checked, because the runtime reports neither owners nor access control lists there.
 */

import * as fs from "node:fs";
import { dirname, isAbsolute } from "node:path";
import { promisify } from "node:util";
import { printable, shellQuote } from "../text.ts";
import { DiskFailure, toDiskError } from "./disk.ts";
import { userName, withDiskErrors } from "./file-errors.ts";
import { checkRegularFile, hasUntrustedOwner, isSameInode, isShared } from "./file-ownership.ts";

/** The number of symbolic links that may lead to a file, as in Linux. */
const MAX_LINKS = 40;
/** The permission bits that let every user of the machine read or write a file. */
const WORLD_ACCESS_MODE = 0o006;
const WORLD_WRITE_MODE = 0o002;
const OWNER_EXECUTE_MODE = 0o100;
/** The `statfs` type numbers of FAT, exFAT and the two drivers for NTFS, which store no mode. */
const TYPES_WITHOUT_MODES = new Set([0x4d44, 0x2011bab0, 0x5346544e, 0x7366746e]);
/** The `statfs` type numbers of FUSE, 9P, SMB, SMB2, CIFS and VirtualBox, which may store none. */
const TYPES_WITH_OPTIONAL_MODES = new Set([
  0x65735546, 0x01021997, 0x517b, 0xfe534d42, 0xff534d42, 0x786f4256,
]);

/** The content of a file, and the facts that decide whether it is private. */
export interface ConfigFile {
  readonly bytes: Uint8Array;
  /** The attributes of the file from which `bytes` were read. */
  readonly stat: fs.Stats;
  /** The type number from `statfs`, or null if it is unknown, as on any system but Linux. */
  readonly fileSystemType: number | null;
}

/** The options for reading a {@link ConfigFile}. */
export interface ConfigFileOptions {
  readonly maxBytes: number;
  /**
   * True if the user has named the file, and so trusts it. Its owner and links are then not
   * checked. A Kubernetes Secret needs this, because it is a link in a directory with mode 1777.
   */
  readonly isSpecified: boolean;
}

/** Reports a file that another user may have planted. The `reason` is a clause about "it". */
export class UntrustedFileError extends DiskFailure {}

/**
 * Reads a file. Returns null if it does not exist. Never waits for a named pipe.
 *
 * @throws {UntrustedFileError} If another user may have planted the file.
 * @throws {DiskFailure} If the file is unreadable, not a regular file, or larger than `maxBytes`.
 */
export function readConfigFile(path: string, options: ConfigFileOptions): ConfigFile | null {
  return withDiskErrors(path, () => {
    const steps = readChecked(path, options);
    for (let step = steps.next(); ;) {
      if (step.done === true) return step.value;
      let result: unknown;
      try {
        result = (fs[`${step.value.name}Sync`] as AnyFunction)(...step.value.args);
      } catch (thrown) {
        step = steps.throw(thrown);
        continue;
      }
      step = steps.next(result);
    }
  });
}

/** Does the same as {@link readConfigFile} without blocking the event loop. */
export async function readConfigFileAsync(
  path: string,
  options: ConfigFileOptions,
): Promise<ConfigFile | null> {
  const steps = readChecked(path, options);
  try {
    for (let step = steps.next(); ;) {
      if (step.done === true) return step.value;
      const { name, args } = step.value;
      const run: (...args: unknown[]) => Promise<unknown> = promisify(fs[name] as AnyFunction);
      step = await run(...args).then(
        (result) => steps.next(result),
        (thrown: unknown) => steps.throw(thrown),
      );
    }
  } catch (thrown) {
    throw toDiskError(thrown, path);
  }
}

type AnyFunction = (...args: unknown[]) => unknown;

/** The results of the functions of `node:fs` that reading needs. */
interface CallResults {
  readonly stat: fs.Stats;
  readonly lstat: fs.Stats;
  readonly fstat: fs.Stats;
  readonly statfs: fs.StatsFs;
  readonly readlink: string;
  readonly open: number;
  readonly readFile: Uint8Array;
  readonly close: undefined;
}

/**
 * A procedure that yields its calls to `node:fs` instead of making them. Commands make each call
 * synchronously and a running node in the background, so both apply the same checks.
 */
type Steps<T> = Generator<{ name: keyof CallResults; args: unknown[] }, T, unknown>;

function* call<Name extends keyof CallResults>(
  name: Name,
  ...args: unknown[]
): Steps<CallResults[Name]> {
  return (yield { name, args }) as CallResults[Name];
}

function* readChecked(path: string, options: ConfigFileOptions): Steps<ConfigFile | null> {
  const { O_NOFOLLOW, O_NONBLOCK, O_RDONLY } = fs.constants;
  const isTrusted = options.isSpecified || process.getuid === undefined;
  let fd: number | null = null;
  try {
    const { target, directory, entry } = isTrusted
      ? { target: path, directory: null, entry: yield* call("stat", path) }
      : yield* followPrivateLinks(path);
    const check = (stat: fs.Stats): void => {
      if (directory !== null) checkNotPlanted(path, target, stat, directory);
      checkRegularFile(path, stat, options.maxBytes);
    };
    // This first check only avoids opening a device, and explains a file that cannot be opened.
    check(entry);
    fd = yield* call("open", target, O_RDONLY | O_NONBLOCK | (isTrusted ? 0 : O_NOFOLLOW));
    const stat = yield* call("fstat", fd);
    check(stat);
    if (directory !== null && isShared(directory)) {
      // Another user can hide a hard link from `fstat` by deleting it once the file is open.
      const current = yield* call("lstat", target);
      check(current);
      if (!isSameInode(current, stat))
        throw new DiskFailure("EAGAIN", path, "another process has just replaced the file");
    }
    const bytes = yield* call("readFile", fd);
    return { bytes, stat, fileSystemType: yield* fileSystemTypeOf(fd) };
  } catch (thrown) {
    const { code } = toDiskError(thrown, path);
    if (code === "ENOENT" || code === "ENOTDIR") return null;
    throw thrown;
  } finally {
    if (fd !== null) yield* call("close", fd);
  }
}

/**
 * Follows symbolic links from `path`, but none in a shared directory. Returns the last path, its
 * attributes from `lstat`, and those of its directory.
 */
function* followPrivateLinks(
  path: string,
): Steps<{ target: string; entry: fs.Stats; directory: fs.Stats }> {
  for (let target = path, count = 0; count <= MAX_LINKS; count += 1) {
    const entry = yield* call("lstat", target);
    const directory = yield* call("stat", dirname(target));
    if (!entry.isSymbolicLink() || isShared(directory)) return { target, entry, directory };
    const link = yield* call("readlink", target);
    // `path.join` would remove "..", which gives another path if the directory is a link itself.
    target = isAbsolute(link) ? link : `${dirname(target)}/${link}`;
  }
  throw new DiskFailure("ELOOP", path, "too many levels of symbolic links");
}

/** Throws if another user may have put `file` into `directory` as `target`, where `path` leads. */
function checkNotPlanted(path: string, target: string, file: fs.Stats, directory: fs.Stats): void {
  if (!isShared(directory)) return;
  const subject = target === path ? "it" : `it leads to ${printable(target)}, which`;
  const refusal = (fact: string, advice = ""): UntrustedFileError =>
    new UntrustedFileError(
      "EACCES",
      path,
      `${subject} ${fact} and is in a directory that other users can write to${advice}`,
    );
  if (hasUntrustedOwner(file, directory)) throw refusal(`belongs to ${userName(file.uid)}`);
  if (file.isFile() && file.nlink > 1) throw refusal("has several hard links");
  if (!file.isSymbolicLink()) return;
  // With umask 002, the user's own directories count as shared.
  const isOwnDirectory =
    directory.uid === process.getuid?.() && (directory.mode & WORLD_WRITE_MODE) === 0;
  const advice = `\nIf the directory's group need not write to it:\n    chmod g-w ${shellQuote(dirname(target))}`;
  throw refusal("is a symbolic link", isOwnDirectory ? advice : "");
}

/** Returns the {@link ConfigFile.fileSystemType} of an open file. */
function* fileSystemTypeOf(fd: number): Steps<number | null> {
  if (process.platform !== "linux") return null;
  try {
    return (yield* call("statfs", `/proc/self/fd/${fd}`)).type >>> 0;
  } catch {
    return null;
  }
}

/**
 * Reports whether the mode of a file gives every user access to it, although its file system could
 * restrict that. It does not matter whether this process could: a service or a container sees its
 * key file on a read-only mount.
 */
export function isExposed(mode: number, type: ConfigFile["fileSystemType"]): boolean {
  if ((mode & WORLD_ACCESS_MODE) === 0) return false;
  if (type !== null && TYPES_WITHOUT_MODES.has(type)) return false;
  // A mount without modes shows every file as executable, which a key file otherwise is not.
  const mayLackModes = type === null || TYPES_WITH_OPTIONAL_MODES.has(type);
  return !mayLackModes || (mode & OWNER_EXECUTE_MODE) === 0;
}

/** Reports whether this process sees `path` on a read-only mount. */
export function isOnReadOnlyMount(path: string): boolean {
  try {
    fs.accessSync(path, fs.constants.W_OK);
    return false;
  } catch (thrown) {
    return toDiskError(thrown, path).code === "EROFS";
  }
}
