/** Purpose. */

import * as fs from "node:fs";
import { dlopen } from "bun:ffi";
import { join } from "node:path";
import type { CallbackRunner } from "../base/types.ts";
import {
  type Disk,
  type DiskError,
  DiskFailure,
  type DiskFile,
  orNull,
  toDiskError,
} from "./disk.ts";
import { guarded } from "./file-errors.ts";
import { openExisting, openOrCreate } from "./file-ownership.ts";
import { retryWhileFileBusy, syncDirectoryAt, makeDirectory, isDirectory } from "./file-system.ts";

const F_FULLFSYNC = 51;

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

export class RealFile implements DiskFile {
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

/** False when it is not there. */
function isReadOnly(path: string): boolean {
  try {
    fs.accessSync(path, fs.constants.W_OK);
    return false;
  } catch (thrown) {
    return toDiskError(thrown, path).code === "EROFS";
  }
}
