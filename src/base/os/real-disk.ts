/** Implements the `Disk` interface on the file system of the operating system. */

import * as fs from "node:fs";
import { basename, join } from "node:path";
import type { CallbackRunner } from "../types.ts";
import {
  type Disk,
  type DiskError,
  DiskFailure,
  type DiskFile,
  orNull,
  toDiskError,
} from "./disk.ts";
import { withDiskErrors } from "./file-errors.ts";
import { createExclusively, openRegularFile } from "./file-ownership.ts";
import { retryWhileFileBusy, makeDirectory, isDirectory } from "./file-system.ts";
import { preallocationLibc } from "./posix/libc.ts";
import {
  DIRECTORY_SYNC_UNSUPPORTED,
  maybeFullSync,
  SYNC_UNSUPPORTED,
  syncDataFile,
  syncDirectoryAt,
  trySync,
} from "./sync.ts";

/**
 * The size of the largest file that a `Disk` opens, because its callers read whole files into
 * memory. It is eight times the size at which a segment of the log or of a backup is closed.
 */
const MAX_FILE_BYTES = 268_435_456;

/**
 * Opens a node's data directory.
 *
 * @param create - If true, a missing directory is created with mode 0700.
 * @param runCallback - Runs the completion callback of every asynchronous operation.
 * @throws {DiskFailure} If the directory does not exist or cannot be created.
 */
export function openRealDisk(
  directory: string,
  create: boolean,
  runCallback: CallbackRunner = (run) => run(),
): Disk {
  if (create) makeDirectory(directory);
  if (!isDirectory(directory)) throw new DiskFailure("ENOENT", directory, "no such directory");
  return new RealDisk(directory, runCallback, false);
}

/**
 * Opens an existing directory that no node runs on: a backup, or data that is only inspected. It
 * may be on a network share, so this disk differs from `openRealDisk` in two ways:
 *
 * - A sync that the file system does not implement is skipped. A sync that fails is still an error.
 * - Existing files are opened read-only, because a share may protect them from modification, and
 *   because another user of the share may have linked them to files elsewhere.
 *
 * Never use it for a node's data, because a node must not acknowledge what it could not sync.
 *
 * @throws {DiskFailure} If the directory does not exist.
 */
export function openOfflineDisk(directory: string): Disk {
  if (!isDirectory(directory)) throw new DiskFailure("ENOENT", directory, "no such directory");
  return new RealDisk(directory, (run) => run(), true);
}

/**
 * Opens a file of any size that the user has named, for reading. `path` may be a symbolic link.
 *
 * @throws {DiskFailure} If the file is unreadable, or is not a regular file.
 */
export function openInputFile(path: string): DiskFile {
  const fd = withDiskErrors(path, () =>
    openRegularFile(path, fs.constants.O_RDONLY, { followsLink: true }),
  );
  return new RealFile(basename(path), path, fd, (run) => run(), true);
}

function tryFallocate(fd: number, bytes: number): boolean {
  if (process.platform !== "linux") return false;
  // Without the C library, the caller preallocates the file by writing zeros.
  return orNull(preallocationLibc)?.fallocate(fd, 0, 0, bytes) === 0;
}

class RealDisk implements Disk {
  private readonly directory: string;
  private readonly runCallback: CallbackRunner;
  /** True if this disk was opened with `openOfflineDisk`. */
  private readonly isOffline: boolean;

  constructor(directory: string, runCallback: CallbackRunner, isOffline: boolean) {
    this.directory = directory;
    this.isOffline = isOffline;
    this.runCallback = runCallback;
  }

  open(path: string, create: boolean): DiskFile {
    const fullPath = this.fullPathOf(path);
    return withDiskErrors(
      fullPath,
      () => {
        const { O_RDWR, O_RDONLY } = fs.constants;
        const { runCallback, isOffline } = this;
        // Fall back to read-only access, so that data on a read-only disk can still be verified.
        const flags = isOffline || (!create && isReadOnly(fullPath)) ? O_RDONLY : O_RDWR;
        const created = create ? createExclusively(fullPath, O_RDWR) : null;
        const fd = created ?? openRegularFile(fullPath, flags, { maxBytes: MAX_FILE_BYTES });
        return new RealFile(path, fullPath, fd, runCallback, isOffline);
      },
      this.directory,
    );
  }

  list(): readonly string[] {
    return withDiskErrors(this.directory, () => fs.readdirSync(this.directory).sort());
  }

  exists(path: string): boolean {
    return orNull(() => fs.lstatSync(this.fullPathOf(path))) !== null;
  }

  remove(path: string): void {
    withDiskErrors(this.fullPathOf(path), () =>
      retryWhileFileBusy(() => fs.unlinkSync(this.fullPathOf(path))),
    );
  }

  rename(from: string, to: string): void {
    withDiskErrors(this.fullPathOf(from), () =>
      retryWhileFileBusy(() => fs.renameSync(this.fullPathOf(from), this.fullPathOf(to))),
    );
  }

  syncDirectory(): void {
    const sync = (): void => syncDirectoryAt(this.directory);
    withDiskErrors(this.directory, () =>
      this.isOffline ? trySync(sync, DIRECTORY_SYNC_UNSUPPORTED) : sync(),
    );
  }

  syncDirectoryAsync(done: (error: DiskError | null) => void): void {
    if (process.platform === "win32") {
      setImmediate(() => this.runCallback(() => done(null)));
      return;
    }
    const fd = withDiskErrors(this.directory, () =>
      fs.openSync(this.directory, fs.constants.O_RDONLY),
    );
    fs.fsync(fd, (error) =>
      this.runCallback(() => {
        const failure = error ?? thrownBy(() => maybeFullSync(fd, this.directory));
        fs.closeSync(fd);
        done(failure === null ? null : toDiskError(failure, this.directory));
      }),
    );
  }

  fileId(path: string, includeBirthTime: boolean): string | null {
    return withDiskErrors(this.fullPathOf(path), () => {
      const stat = fs.statSync(this.fullPathOf(path), { bigint: true, throwIfNoEntry: false });
      if (stat === undefined) return null;
      return includeBirthTime ? `${stat.ino}:${stat.birthtimeNs}` : `${stat.ino}`;
    });
  }

  modifiedMs(path: string): number {
    return withDiskErrors(this.fullPathOf(path), () =>
      Math.floor(fs.statSync(this.fullPathOf(path)).mtimeMs),
    );
  }

  private fullPathOf(path: string): string {
    return join(this.directory, path);
  }
}

/** Implements the `DiskFile` interface on a file descriptor. */
export class RealFile implements DiskFile {
  readonly path: string;
  private readonly fullPath: string;
  private readonly descriptor: number;
  private readonly runCallback: CallbackRunner;
  /** The number of asynchronous writes, syncs and truncations in flight. */
  private pendingOperations = 0;
  private closed = false;
  /** True if this file belongs to a disk that was opened with `openOfflineDisk`. */
  private readonly isOffline: boolean;

  constructor(
    path: string,
    fullPath: string,
    fd: number,
    runCallback: CallbackRunner,
    isOffline: boolean,
  ) {
    this.isOffline = isOffline;
    this.path = path;
    this.fullPath = fullPath;
    this.descriptor = fd;
    this.runCallback = runCallback;
  }

  /** The file descriptor. Throws after `close`, because another file may have reused the number. */
  private get fd(): number {
    if (this.closed) throw new DiskFailure("EBADF", this.fullPath, "the file is closed");
    return this.descriptor;
  }

  size(): number {
    return withDiskErrors(this.fullPath, () => fs.fstatSync(this.fd).size);
  }

  readSync(position: number, length: number, into?: Uint8Array): Uint8Array {
    return withDiskErrors(this.fullPath, () => {
      // The buffer need not be zeroed, because the part that is not filled is never returned.
      const bytes = into ?? new Uint8Array(Buffer.allocUnsafeSlow(length).buffer);
      let bytesRead = 0;
      while (bytesRead < length) {
        const count = fs.readSync(
          this.fd,
          bytes,
          bytesRead,
          length - bytesRead,
          position + bytesRead,
        );
        if (count === 0) break;
        bytesRead += count;
      }
      return bytesRead === bytes.length ? bytes : bytes.subarray(0, bytesRead);
    });
  }

  writeSync(position: number, bytes: Uint8Array): void {
    withDiskErrors(this.fullPath, () => {
      let bytesWritten = 0;
      while (bytesWritten < bytes.length) {
        bytesWritten += fs.writeSync(
          this.fd,
          bytes,
          bytesWritten,
          bytes.length - bytesWritten,
          position + bytesWritten,
        );
      }
    });
  }

  fsyncAsync(done: (error: DiskError | null) => void): void {
    const { fd } = this;
    this.pendingOperations += 1;
    if (process.platform === "darwin") {
      const error = thrownBy(() => this.fsyncSync());
      setImmediate(() => this.runCallback(() => this.completeOperation(error, done)));
      return;
    }
    fs.fdatasync(fd, (error) => this.runCallback(() => this.completeOperation(error, done)));
  }

  writeDurablyAsync(
    position: number,
    bytes: Uint8Array,
    done: (error: DiskError | null) => void,
  ): void {
    const { fd } = this;
    this.pendingOperations += 1;
    fs.write(fd, bytes, 0, bytes.length, position, (error, bytesWritten) =>
      this.runCallback(() =>
        this.completeOperation(error, (failure) => {
          if (failure !== null) done(failure);
          else if (bytesWritten < bytes.length)
            this.writeDurablyAsync(position + bytesWritten, bytes.subarray(bytesWritten), done);
          else this.fsyncAsync(done);
        }),
      ),
    );
  }

  allocate(size: number): boolean {
    return tryFallocate(this.fd, size);
  }

  private completeOperation(error: unknown, done: (error: DiskError | null) => void): void {
    this.pendingOperations -= 1;
    if (this.closed) this.closeIfIdle();
    else done(error === null ? null : toDiskError(error, this.path));
  }

  fsyncSync(): void {
    withDiskErrors(this.fullPath, () => {
      if (this.isOffline) this.syncIfSupported();
      else syncDataFile(this.fd, this.fullPath);
    });
  }

  /** Uses the strongest sync that the file system implements, if any. */
  private syncIfSupported(): void {
    const { fd } = this;
    if (!trySync(() => fs.fdatasyncSync(fd), SYNC_UNSUPPORTED))
      trySync(() => fs.fsyncSync(fd), SYNC_UNSUPPORTED);
    maybeFullSync(fd, this.fullPath);
  }

  truncateAsync(size: number): void {
    const { fd } = this;
    this.pendingOperations += 1;
    fs.ftruncate(fd, size, () => this.completeOperation(null, () => {}));
  }

  /** Closes the file once no operation is in flight, so that none can hit a reused descriptor. */
  close(): void {
    if (this.closed) return;
    this.closed = true;
    this.closeIfIdle();
  }

  private closeIfIdle(): void {
    // A network file system may report a failed write only when the file is closed.
    if (this.pendingOperations === 0)
      withDiskErrors(this.fullPath, () => fs.closeSync(this.descriptor));
  }
}

/** Runs `operation`, and returns what it throws, or null if it succeeds. */
function thrownBy(operation: () => void): unknown {
  try {
    operation();
    return null;
  } catch (thrown) {
    return thrown;
  }
}

/** Reports whether a file is on a read-only file system. False if the file does not exist. */
function isReadOnly(path: string): boolean {
  try {
    fs.accessSync(path, fs.constants.W_OK);
    return false;
  } catch (thrown) {
    return toDiskError(thrown, path).code === "EROFS";
  }
}
