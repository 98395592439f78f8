/** The real disk: the only file that touches one. Also the few things that the commands need of
 *  it. */

import { dlopen } from "bun:ffi";
import * as fs from "node:fs";
import { dirname, join, resolve } from "node:path";
import { shellQuote } from "../base/text.ts";
import type { CallbackRunner } from "../base/types.ts";
import {
  type Disk,
  type DiskError,
  DiskFailure,
  type DiskFile,
  type DiskSpace,
  orNull,
  toDiskError,
} from "./disk.ts";

const F_FULLFSYNC = 51;
const F_GETLK = 5;
/** The size of `struct flock` on 64-bit Linux and the offset of `l_pid`, in 32-bit words. */
const FLOCK_WORDS = 8;
const FLOCK_PID_WORD = 6;
const DIRECTORY_MODE = 0o700;
const FILE_MODE = 0o600;
/** The group or everybody may write there. */
const OTHERS_WRITE_MODE = 0o022;

/** What Windows says of a file that another program holds; after a second it is the disk's
 *  fault. */
const HELD_CODES = new Set(["EPERM", "EACCES", "EBUSY"]);
const HELD_TRIES = 100;
const HELD_RETRY_MS = 10;

/** Opens a data directory, making it (mode 0700) when `create` is set. `enter` runs whatever
 *  follows the end of a write or sync. Throws DiskFailure. */
export function openRealDisk(
  directory: string,
  create: boolean,
  enter: CallbackRunner = (run) => run(),
): Disk {
  if (create) makeDirectory(directory);
  if (!isDirectory(directory)) throw new DiskFailure("ENOENT", directory, "no such directory");
  return new RealDisk(directory, enter, false);
}

/**
 * Opens an existing directory that no node runs on: a backup, or data that is only inspected. It
 * may be on a network share, so this disk differs from `openRealDisk` in two ways:
 *
 * - A sync that the file system does not implement is skipped. A sync that fails is still an error.
 * - Existing files are opened read-only, because a share may protect them from modification.
 *
 * Never use it for a node's data, because a node must not acknowledge what it could not sync.
 *
 * @throws {DiskFailure} If the directory does not exist.
 */
export function openOfflineDisk(directory: string): Disk {
  if (!isDirectory(directory)) throw new DiskFailure("ENOENT", directory, "no such directory");
  return new RealDisk(directory, (run) => run(), true);
}

/** Error codes with which a file system reports that it does not implement a sync. */
const SYNC_UNSUPPORTED = new Set(["EINVAL", "ENOTSUP", "EOPNOTSUPP", "ENOSYS", "ENOTTY"]);
/** The same for directories, which some shares also refuse to open or to sync when read-only. */
const DIRECTORY_SYNC_UNSUPPORTED = new Set([
  ...SYNC_UNSUPPORTED,
  ...["EBADF", "EISDIR", "EACCES", "EPERM"],
]);

/** Runs `sync`. Returns false if it fails with one of the `unsupported` codes. */
function trySync(sync: () => void, unsupported: ReadonlySet<string>): boolean {
  try {
    sync();
    return true;
  } catch (thrown) {
    if (unsupported.has(toDiskError(thrown, "").code)) return false;
    throw thrown;
  }
}

/** False on macOS when F_FULLFSYNC cannot be called: `raft up` then says so. */
export function hasFullSync(): boolean {
  return process.platform !== "darwin" || fullSync !== null;
}

/** macOS: fdatasync stops at the drive's cache there; only fcntl(F_FULLFSYNC) reaches stable
 *  storage. True on success; null when the library cannot be loaded. */
const fullSync = process.platform === "darwin" ? loadFullSync() : null;

function loadFullSync(): ((fd: number) => boolean) | null {
  const fcntl = { args: ["i32", "i32"], returns: "i32" } as const;
  const library = orNull(() => dlopen("libSystem.B.dylib", { fcntl }));
  return library && ((fd) => library.symbols.fcntl(fd, F_FULLFSYNC) !== -1);
}

/** Loaded when it is needed first: few processes write so much. */
let fallocate: ((fd: number, mode: number, from: number, bytes: number) => number) | undefined;

function allocated(fd: number, bytes: number): boolean {
  if (process.platform !== "linux") return false;
  const args = ["i32", "i32", "i64", "i64"] as const;
  try {
    fallocate ??= dlopen("libc.so.6", { fallocate: { args, returns: "i32" } }).symbols.fallocate;
  } catch {
    // Zeros are written then.
    return false;
  }
  return fallocate(fd, 0, 0, bytes) === 0;
}

class RealDisk implements Disk {
  private readonly directory: string;
  private readonly enter: CallbackRunner;
  /** True for a disk from `openOfflineDisk`. */
  private readonly isOffline: boolean;

  constructor(directory: string, enter: CallbackRunner, isOffline: boolean) {
    this.directory = directory;
    this.isOffline = isOffline;
    this.enter = enter;
  }

  open(path: string, create: boolean): DiskFile {
    const full = this.at(path);
    return guarded(
      full,
      () => {
        const { O_RDWR, O_RDONLY } = fs.constants;
        const { enter, isOffline } = this;
        // What lies on a read-only disk can still be verified.
        const flags = !create && (isOffline || isReadOnly(full)) ? O_RDONLY : O_RDWR;
        const fd = create ? openOrCreate(full, flags) : openExisting(full, flags);
        return new RealFile(path, full, fd, enter, isOffline);
      },
      this.directory,
    );
  }

  list(): readonly string[] {
    return guarded(this.directory, () => fs.readdirSync(this.directory).sort());
  }

  exists(path: string): boolean {
    return fs.existsSync(this.at(path));
  }

  remove(path: string): void {
    guarded(this.at(path), () => retryWhileFileBusy(() => fs.unlinkSync(this.at(path))));
  }

  rename(from: string, to: string): void {
    guarded(this.at(from), () =>
      retryWhileFileBusy(() => fs.renameSync(this.at(from), this.at(to))),
    );
  }

  syncDirectory(): void {
    const sync = (): void => syncDirectoryAt(this.directory);
    guarded(this.directory, () =>
      this.isOffline ? trySync(sync, DIRECTORY_SYNC_UNSUPPORTED) : sync(),
    );
  }

  syncDirectoryAsync(done: (error: DiskError | null) => void): void {
    if (process.platform === "win32") {
      setImmediate(() => this.enter(() => done(null)));
      return;
    }
    const fd = guarded(this.directory, () => fs.openSync(this.directory, fs.constants.O_RDONLY));
    fs.fsync(fd, (error) =>
      this.enter(() => {
        fs.closeSync(fd);
        done(error === null ? null : toDiskError(error, this.directory));
      }),
    );
  }

  fileId(path: string, birth: boolean): string | null {
    return guarded(this.at(path), () => {
      const stat = fs.statSync(this.at(path), { bigint: true, throwIfNoEntry: false });
      if (stat === undefined) return null;
      return birth ? `${stat.ino}:${stat.birthtimeNs}` : `${stat.ino}`;
    });
  }

  modifiedMs(path: string): number {
    return guarded(this.at(path), () => Math.floor(fs.statSync(this.at(path)).mtimeMs));
  }

  private at(path: string): string {
    return join(this.directory, path);
  }
}

class RealFile implements DiskFile {
  readonly path: string;
  private readonly full: string;
  private readonly descriptor: number;
  private readonly enter: CallbackRunner;
  /** Writes, syncs and cuts under way. */
  private syncing = 0;
  private closed = false;
  /** True for a file of a disk from `openOfflineDisk`. */
  private readonly isOffline: boolean;

  constructor(path: string, full: string, fd: number, enter: CallbackRunner, isOffline: boolean) {
    this.isOffline = isOffline;
    this.path = path;
    this.full = full;
    this.descriptor = fd;
    this.enter = enter;
  }

  /** Another file may have the descriptor of a closed one. */
  private get fd(): number {
    if (this.closed) throw new DiskFailure("EBADF", this.full, "the file is closed");
    return this.descriptor;
  }

  size(): number {
    return guarded(this.full, () => fs.fstatSync(this.fd).size);
  }

  readSync(position: number, length: number, into?: Uint8Array): Uint8Array {
    return guarded(this.full, () => {
      // Not zeroed first: what was not read is cut off below.
      const bytes = into ?? new Uint8Array(Buffer.allocUnsafeSlow(length).buffer);
      let got = 0;
      while (got < length) {
        const more = fs.readSync(this.fd, bytes, got, length - got, position + got);
        if (more === 0) break;
        got += more;
      }
      return got === bytes.length ? bytes : bytes.subarray(0, got);
    });
  }

  writeSync(position: number, bytes: Uint8Array): void {
    guarded(this.full, () => {
      let put = 0;
      while (put < bytes.length) {
        put += fs.writeSync(this.fd, bytes, put, bytes.length - put, position + put);
      }
    });
  }

  fsyncAsync(done: (error: DiskError | null) => void): void {
    const { fd } = this;
    this.syncing += 1;
    if (process.platform === "darwin") {
      const error = this.tryNow();
      setImmediate(() => this.enter(() => this.ended(error, done)));
      return;
    }
    fs.fdatasync(fd, (error) => this.enter(() => this.ended(error, done)));
  }

  writeDurablyAsync(
    position: number,
    bytes: Uint8Array,
    done: (error: DiskError | null) => void,
  ): void {
    const { fd } = this;
    this.syncing += 1;
    fs.write(fd, bytes, 0, bytes.length, position, (error, put) =>
      this.enter(() =>
        this.ended(error, (failure) => {
          if (failure !== null) done(failure);
          else if (put < bytes.length)
            this.writeDurablyAsync(position + put, bytes.subarray(put), done);
          else this.fsyncAsync(done);
        }),
      ),
    );
  }

  allocate(size: number): boolean {
    return allocated(this.fd, size);
  }

  private ended(error: unknown, done: (error: DiskError | null) => void): void {
    this.syncing -= 1;
    if (this.closed) this.closeIfIdle();
    else done(error === null ? null : toDiskError(error, this.path));
  }

  fsyncSync(): void {
    guarded(this.full, () => {
      if (this.isOffline) this.syncIfSupported();
      else if (fullSync === null) fs.fdatasyncSync(this.fd);
      else if (!fullSync(this.fd))
        throw new DiskFailure(
          "EIO",
          this.path,
          "cannot sync the file to disk (F_FULLFSYNC failed)",
        );
    });
  }

  /** Uses the strongest sync that the file system implements, if any. */
  private syncIfSupported(): void {
    const { fd } = this;
    if (!trySync(() => fs.fdatasyncSync(fd), SYNC_UNSUPPORTED))
      trySync(() => fs.fsyncSync(fd), SYNC_UNSUPPORTED);
    // On macOS, network shares reject F_FULLFSYNC.
    fullSync?.(fd);
  }

  truncateAsync(size: number): void {
    const { fd } = this;
    this.syncing += 1;
    fs.ftruncate(fd, size, () => this.ended(null, () => {}));
  }

  /** A sync under way ends first, so that its descriptor is not given to another file. */
  close(): void {
    if (this.closed) return;
    this.closed = true;
    this.closeIfIdle();
  }

  private closeIfIdle(): void {
    // A network file system may report a failed write only when the file is closed.
    if (this.syncing === 0) guarded(this.full, () => fs.closeSync(this.descriptor));
  }

  private tryNow(): unknown {
    try {
      this.fsyncSync();
      return null;
    } catch (thrown) {
      return thrown;
    }
  }
}

/** The user and group that own a file. */
interface Owner {
  readonly uid: number;
  readonly gid: number;
}

/** Returns the owner that new files in `directory` must be given, or null if they stay with their
 *  creator. Files that root creates in another user's directory go to that user, whose node could
 *  otherwise no longer open its data or its key. */
function inheritedOwner(directory: string): Owner | null {
  if (process.geteuid?.() !== 0) return null;
  const stat = orNull(() => fs.statSync(directory));
  return stat === null || stat.uid === 0 ? null : stat;
}

/** Changes the owner of an open file. Returns false if the caller may not, or if the file system
 *  has no owners. */
function maybeSetOwner(fd: number, owner: Owner | null): boolean {
  if (owner === null) return false;
  try {
    fs.fchownSync(fd, owner.uid, owner.gid);
    return true;
  } catch {
    return false;
  }
}

/** Opens an existing file. Root does not write through a link in another user's directory. */
function openExisting(path: string, flags: number): number {
  const { O_RDONLY, O_NOFOLLOW } = fs.constants;
  const mayFollow = flags === O_RDONLY || inheritedOwner(dirname(path)) === null;
  return fs.openSync(path, mayFollow ? flags : flags | O_NOFOLLOW);
}

/** Opens a file, creating it with mode 0600 and the inherited owner if it is missing. */
function openOrCreate(path: string, flags: number): number {
  const { O_CREAT, O_EXCL, O_NOFOLLOW } = fs.constants;
  const owner = inheritedOwner(dirname(path));
  if (owner === null) return fs.openSync(path, flags | O_CREAT, FILE_MODE);
  // The directory's owner may have planted a link, so root must neither write through a symbolic
  // link nor give away a file that it did not create.
  try {
    const fd = fs.openSync(path, flags | O_CREAT | O_EXCL, FILE_MODE);
    maybeSetOwner(fd, owner);
    return fd;
  } catch (thrown) {
    if (toDiskError(thrown, path).code !== "EEXIST") throw thrown;
    return fs.openSync(path, flags | O_NOFOLLOW);
  }
}

/** Gives the new directories from `top` down to `directory` the owner inherited by `top`. */
function setDirectoryOwners(top: string, directory: string): void {
  const owner = inheritedOwner(dirname(top));
  if (owner === null) return;
  const { O_DIRECTORY, O_NOFOLLOW } = fs.constants;
  for (let path = directory; path.length >= top.length; path = dirname(path)) {
    const fd = fs.openSync(path, O_DIRECTORY | O_NOFOLLOW);
    maybeSetOwner(fd, owner);
    fs.closeSync(fd);
  }
}

/** Renames or removes a file. Windows refuses that while a virus scanner or an indexer holds it,
 *  which both do with new files, mostly for some milliseconds. */
export function retryWhileFileBusy(change: () => void, platform: string = process.platform): void {
  for (let triesLeft = platform === "win32" ? HELD_TRIES : 0; ; triesLeft -= 1) {
    try {
      return change();
    } catch (thrown) {
      if (triesLeft === 0 || !HELD_CODES.has(toDiskError(thrown, "").code)) throw thrown;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, HELD_RETRY_MS);
    }
  }
}

/** `whole`: what one user must own for it, when that is more than the path. */
function guarded<T>(path: string, operation: () => T, whole = path): T {
  try {
    return operation();
  } catch (thrown) {
    if (thrown instanceof DiskFailure) throw thrown;
    throw explained(toDiskError(thrown, path), path, { whole });
  }
}

/** The refusal in words, with what cures it. `isNew`: a directory was to be made there. */
function explained(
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

/** The path, or what is there, and may be seen, of what is above it. */
function existingPart(path: string): string {
  return fs.existsSync(path) || path === dirname(path) ? path : existingPart(dirname(path));
}

function isOpen(path: string, mode = fs.constants.R_OK | fs.constants.W_OK): boolean {
  const { X_OK } = fs.constants;
  try {
    fs.accessSync(path, fs.statSync(path).isDirectory() ? mode | X_OK : mode);
    return true;
  } catch {
    return false;
  }
}

/** What this user may still add to the disk of that path. Some are full though they have room: each
 *  file takes an inode. */
function freeAt(path: string): ReturnType<typeof freeIn> {
  return freeIn(fs.statfsSync(existingPart(path)));
}

function freeIn({ bavail, bfree, bsize, files, ffree }: fs.StatsFs): {
  readonly bytes: number;
  readonly hasInodes: boolean;
} {
  const blocks = process.getuid?.() === 0 ? bfree : bavail;
  return { bytes: blocks * bsize, hasInodes: files === 0 || ffree > 0 };
}

/** Looks off the loop what is left on the disk of that path; null: nobody can tell. */
export function queryDiskSpace(path: string, done: (space: DiskSpace | null) => void): void {
  fs.statfs(path, (error, stats) => {
    if (error !== null) return done(null);
    const { bytes, hasInodes } = freeIn(stats);
    done({ freeBytes: hasInodes ? bytes : 0, diskBytes: stats.blocks * stats.bsize });
  });
}

/** Where the disk of that path is mounted. */
function mountOf(path: string): string {
  const at = existingPart(path);
  const above = dirname(at);
  return at === above || fs.statSync(above).dev !== fs.statSync(at).dev ? at : mountOf(above);
}

/** False when it is not there. */
function isReadOnly(path: string): boolean {
  try {
    fs.accessSync(path, fs.constants.W_OK);
    return false;
  } catch (thrown) {
    return toDiskError(thrown, path).code === "EROFS";
  }
}

/** "ana"; "user 1001" where the machine's own list does not name it. */
function userName(uid: number): string {
  const lines = orNull(() => fs.readFileSync("/etc/passwd", "utf8").split("\n"));
  const line = lines?.find((each) => each.split(":")[2] === String(uid));
  return line?.split(":")[0] ?? `user ${uid}`;
}

function syncDirectoryAt(directory: string): void {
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
    const file = fileOnTheWay(directory);
    if (file === null) throw explained(toDiskError(thrown, directory), directory, { isNew: true });
    const what = file === directory ? "it" : file;
    throw new DiskFailure("ENOTDIR", directory, `${what} is a file, not a directory`);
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
function fileOnTheWay(path: string): string | null {
  for (let at = path; at !== dirname(at); at = dirname(at)) {
    // If it is not there, what is above it may be in the way.
    const stat = orNull(() => fs.statSync(at));
    if (stat !== null) return stat.isDirectory() ? null : at;
  }
  return null;
}

/** True when `path` is an existing directory. Throws DiskFailure when nobody can tell. */
export function isDirectory(path: string): boolean {
  return guarded(path, () => fs.statSync(path, { throwIfNoEntry: false })?.isDirectory() ?? false);
}

/** Throws DiskFailure when this user may not read what is there, with `write` also when it may not
 *  be written to. What else is in the way, such as that nothing is there, shows when it is used. */
export function checkAccess(path: string, write: boolean): void {
  const { R_OK, W_OK } = fs.constants;
  try {
    fs.accessSync(path, write ? R_OK | W_OK : R_OK);
  } catch (thrown) {
    const failure = explained(toDiskError(thrown, path), path);
    if (failure.code === "EACCES" || failure.code === "EROFS") throw failure;
  }
}

/** Throws DiskFailure when nothing can be added to the disk of that path. */
export function checkFreeSpace(path: string): void {
  // Where nobody can tell there is room.
  const free = orNull(() => freeAt(path)) ?? { bytes: 1, hasInodes: true };
  if (free.bytes <= 0 || !free.hasInodes)
    throw explained(new DiskFailure("ENOSPC", path, "the disk is full"), path);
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
 *  DiskFailure when it is larger than `bytesMax` or may not be read. */
export function readSmallFile(
  path: string,
  bytesMax: number,
): { readonly bytes: Uint8Array; readonly mode: number } | null {
  return guarded(path, () => {
    const stat = fs.statSync(path, { throwIfNoEntry: false });
    if (stat === undefined) return null;
    if (!stat.isFile()) throw new DiskFailure("EINVAL", path, "not a regular file");
    if (stat.size > bytesMax)
      throw new DiskFailure("EFBIG", path, `the file exceeds the limit of ${bytesMax} bytes`);
    return { bytes: new Uint8Array(fs.readFileSync(path)), mode: stat.mode & 0o777 };
  });
}

/** False where `chmod` changes nothing: FAT and many network shares keep no permissions, and those
 *  of another user's file are not ours to set. They are tried, and are afterwards what they
 *  were. */
export function canChangeMode(path: string): boolean {
  const { mode } = fs.statSync(path);
  try {
    fs.chmodSync(path, FILE_MODE);
    if (fs.statSync(path).mode === mode) return false;
    fs.chmodSync(path, mode);
    return true;
  } catch {
    return false;
  }
}

/** The end of a file from byte `from` on, at most `bytesMax` of it; empty when there is nothing. */
export function readTail(path: string, from: number, bytesMax: number): Uint8Array {
  return guarded(path, () => {
    const fd = fs.openSync(path, "r");
    try {
      const { size } = fs.fstatSync(fd);
      const start = Math.max(from, size - bytesMax);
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
  return guarded(path, () => fs.statSync(path, { throwIfNoEntry: false })?.size ?? 0);
}

/** Replaces a file whole or not at all, private (0600), durable on return. */
export function writeFileAtomically(path: string, bytes: Uint8Array): void {
  const beside = `${path}.new`;
  removeFile(beside);
  writeNewFile(beside, bytes);
  guarded(path, () => {
    retryWhileFileBusy(() => fs.renameSync(beside, path));
    syncDirectoryAt(dirname(path));
  });
}

/** Makes a private file (0600), durable on return. Throws DiskFailure, EEXIST where anything has
 *  that name, because its owner could read what is written. If `model` names a file, the new
 *  file gets its owner, group and mode, provided that the caller may assign that owner. */
export function writeNewFile(path: string, bytes: Uint8Array, model?: string): void {
  guarded(path, () => {
    const modelStat = model === undefined ? null : fs.statSync(model);
    const fd = fs.openSync(path, "wx", FILE_MODE);
    try {
      const hasOwner = maybeSetOwner(fd, modelStat ?? inheritedOwner(dirname(path)));
      if (hasOwner && modelStat !== null) orNull(() => fs.fchmodSync(fd, modelStat.mode & 0o660));
      for (let put = 0; put < bytes.length;) put += fs.writeSync(fd, bytes, put);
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
  guarded(path, () => {
    const checked = fs.openSync(path, fs.constants.O_RDONLY | fs.constants.O_NONBLOCK);
    try {
      const stat = fs.fstatSync(checked);
      const old = stat.isFile() ? fs.readFileSync(checked, "utf8") : null;
      // Root must not follow another user's link to a file that shows no sign of being a key.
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

/** Writes `text` over the file that `stat` describes, provided that `path` still leads to it. */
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

/** Who laid a file, or a link, into a directory that others may write to, when that is neither this
 *  user, nor root, nor whose the directory is: it may be there to be read or written by mistake.
 *  Null: nobody, or nobody can tell. */
export function untrustedOwnerOf(path: string): string | null {
  return guarded(path, () => {
    const self = process.getuid?.();
    const owner = fs.lstatSync(path, { throwIfNoEntry: false })?.uid;
    if (self === undefined || owner === undefined) return null;
    const { uid, mode } = fs.statSync(dirname(path));
    const isShared = (mode & OTHERS_WRITE_MODE) !== 0;
    return isShared && ![self, 0, uid].includes(owner) ? userName(owner) : null;
  });
}

/** Removes a file, or a link, if it is there. */
export function removeFile(path: string): void {
  guarded(path, () => retryWhileFileBusy(() => fs.rmSync(path, { force: true })));
}

/** NFS, SMB (two), CIFS, 9P, Coda, AFS, Ceph, Lustre: what `statfs` calls them. */
const NETWORK_DISKS = new Set([
  0x6969, 0x517b, 0xfe534d42, 0xff534d42, 0x01021997, 0x73757245, 0x5346414f, 0x00c36400,
  0x0bd00bd0,
]);

/** False also when nobody can tell. */
export function isNetworkDisk(directory: string): boolean {
  if (process.platform !== "linux") return false;
  return orNull(() => NETWORK_DISKS.has(fs.statfsSync(directory).type >>> 0)) ?? false;
}

/** The machine's boot id where the system has one: tells machines apart where host names are
 *  cloned. */
export function machineBootId(): string | null {
  return orNull(() => fs.readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim());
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
  return isOpen(path, fs.constants.R_OK);
}

/**
 * Asks the Linux kernel which process holds a write lock (fcntl(2)) on a file.
 *
 * Do not call this function for a file that this process has locked, because closing any descriptor
 * of a file releases all of the process's locks on it.
 *
 * @returns The PID in the caller's PID namespace. Null if the file is not locked, or if the holder
 *   runs on another machine or in a PID namespace that the caller cannot see.
 */
export function lockOwnerPid(path: string): number | null {
  const fcntl = { args: ["i32", "i32", "ptr"], returns: "i32" } as const;
  const libc = orNull(() => dlopen("libc.so.6", { fcntl }));
  if (libc === null) return null;
  // A link could lead to a file that an unrelated process has locked.
  const fd = orNull(() => fs.openSync(path, fs.constants.O_RDONLY | fs.constants.O_NOFOLLOW));
  // A zeroed `struct flock` asks for a lock that conflicts with reading the entire file.
  const flock = new Int32Array(FLOCK_WORDS);
  const isAnswered = fd !== null && libc.symbols.fcntl(fd, F_GETLK, flock) === 0;
  if (fd !== null) fs.closeSync(fd);
  libc.close();
  const pid = flock[FLOCK_PID_WORD] ?? 0;
  return isAnswered && pid > 0 ? pid : null;
}

/** True when the process is suspended (Ctrl-Z); false when it is not, or nobody can tell. */
export function isSuspended(pid: number): boolean {
  return processStat(pid)?.[0] === "T";
}

/** What Linux says of a process behind its name: its state, its parent's pid, and more. Null if it
 *  is gone, and on other systems. */
export function processStat(pid: number): readonly string[] | null {
  const stat = orNull(() => fs.readFileSync(`/proc/${pid}/stat`, "latin1"));
  // "4711 (its name) S 4700 ..."
  return stat?.replace(/^.*\) /s, "").split(" ") ?? null;
}

/** A descriptor for a log that is only added to, private (0600); for the output of a process in the
 *  background. Throws DiskFailure, also when a stranger laid it there. */
export function openAppend(path: string): number {
  const stranger = untrustedOwnerOf(path);
  if (stranger !== null)
    throw new DiskFailure(
      "EACCES",
      path,
      `the file belongs to ${stranger}, so it is not safe to write to it`,
    );
  return guarded(path, () => openOrCreate(path, fs.constants.O_WRONLY | fs.constants.O_APPEND));
}

/** Closes what `openAppend` opened. */
export const closeDescriptor = fs.closeSync;
