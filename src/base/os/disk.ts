/**
 * The interface to the files of one directory, and the errors that it reports. real-disk.ts
 * implements the interface for real disks. Simulations and tests have their own implementations.
 */

import type { WallMs } from "../types.ts";

/**
 * An open file. Methods that end in `Sync` block the event loop and throw a `DiskFailure` if they
 * fail. Methods that end in `Async` run in the background.
 */
export interface DiskFile {
  /** The path of the file, relative to the directory of its `Disk`. */
  readonly path: string;
  /** Returns the size of the file in bytes. */
  size(): number;
  /**
   * Reads `length` bytes at `position`, or fewer if the file ends earlier.
   *
   * @param into - A buffer of at least `length` bytes for the result. The default is a new buffer.
   */
  readSync(position: number, length: number, into?: Uint8Array): Uint8Array;
  /** Writes bytes to the operating system's page cache. They are not durable until a sync. */
  writeSync(position: number, bytes: Uint8Array): void;
  /** Makes all earlier writes durable, and then calls `done` with null or with the error. */
  fsyncAsync(done: (error: DiskError | null) => void): void;
  /**
   * Writes bytes and makes them durable, and then calls `done` with null or with the error. The
   * caller must not modify `bytes` until then.
   */
  writeDurablyAsync(
    position: number,
    bytes: Uint8Array,
    done: (error: DiskError | null) => void,
  ): void;
  /**
   * Reserves disk space for the first `size` bytes of the file. New space reads as zeros.
   *
   * @returns False if the system does not support preallocation or the disk is too full.
   */
  allocate(size: number): boolean;
  /** Makes all earlier writes durable. Use it only at startup and for rare events, as it blocks. */
  fsyncSync(): void;
  /** Shortens the file to `size` bytes. This may fail silently or be undone by a power loss. */
  truncateAsync(size: number): void;
  /**
   * Closes the file. Operations in flight still complete, but their callbacks are not called. All
   * later operations throw.
   */
  close(): void;
}

/** One directory of files. Paths are relative to it, and failures throw a `DiskFailure`. */
export interface Disk {
  /**
   * Opens a file for reading and writing. If `create` is true, a missing file is created. Anything
   * but a regular file is refused, including a symbolic link.
   */
  open(path: string, create: boolean): DiskFile;
  /** Returns the names of all entries in the directory. */
  list(): readonly string[];
  /** Reports whether the directory has an entry of this name, which need not be a regular file. */
  exists(path: string): boolean;
  /** Deletes a file. The deletion is durable after the next sync of the directory. */
  remove(path: string): void;
  /** Renames a file atomically. The new name is durable after the next sync of the directory. */
  rename(from: string, to: string): void;
  /**
   * Makes all earlier file creations, renames and deletions durable. Use it only at startup and for
   * rare events, because it blocks the event loop.
   */
  syncDirectory(): void;
  /** Syncs the directory in the background, and then calls `done` with null or with the error. */
  syncDirectoryAsync(done: (error: DiskError | null) => void): void;
  /**
   * Returns a string that distinguishes a file from its copies: the inode number, optionally with
   * the file's creation time. Returns null if the file does not exist.
   */
  fileId(path: string, includeBirthTime: boolean): string | null;
  /** Returns the time of the last write to a file, for display only. Null if it is unknown. */
  modifiedMs(path: string): WallMs | null;
}

/** The capacity of a disk. */
export interface DiskSpace {
  /** The number of bytes that this process may still write to the disk. */
  readonly freeBytes: number;
  readonly diskBytes: number;
}

/** A failed file operation, as reported by the operating system. */
export interface DiskError {
  /** The system's error code, such as "ENOSPC" or "EIO". */
  readonly code: string;
  readonly message: string;
}

/** The exception for a failed file operation. Its message starts with the path of the file. */
export class DiskFailure extends Error implements DiskError {
  override readonly name = "DiskFailure";
  readonly code: string;
  /** The file or directory on which the operation failed. */
  readonly path: string;
  /** The cause of the failure, without the path. */
  readonly reason: string;
  /** The user who owns the file, if the operation failed for that reason. Otherwise null. */
  readonly owner: string | null;

  constructor(code: string, path: string, reason: string, owner: string | null = null) {
    super(`${path}: ${reason}`);
    this.code = code;
    this.path = path;
    this.reason = reason;
    this.owner = owner;
  }
}

/**
 * Converts a system error or a `CorruptionError` to a `DiskFailure`. Rethrows any other exception
 * that has no error code, because it indicates a bug in this program.
 */
export function toDiskError(thrown: unknown, path: string): DiskFailure {
  if (thrown instanceof DiskFailure) return thrown;
  if (thrown instanceof CorruptionError) return new DiskFailure("EIO", thrown.file, thrown.message);
  if (typeof thrown !== "object" || thrown === null || !("code" in thrown)) throw thrown;
  const text = "message" in thrown ? String(thrown.message) : "unknown file system error";
  return new DiskFailure(String(thrown.code), path, stripSyscall(text));
}

/** Reports whether an error means that the disk or quota is full, which a node can wait out. */
export function isDiskFull(error: DiskError): boolean {
  return error.code === "ENOSPC" || error.code === "EDQUOT";
}

/** Returns the result of `operation`, or null if it throws. Use it for optional system queries. */
export function orNull<T>(operation: () => T): T | null {
  try {
    return operation();
  } catch {
    return null;
  }
}

/**
 * Reports stored data that is corrupt and cannot be worked around. A node does not start with such
 * data, and commands exit with code 7.
 */
export class CorruptionError extends Error {
  override readonly name = "CorruptionError";
  /** The name of the corrupt file. */
  readonly file: string;
  /** The byte offset of the corruption in the file. */
  readonly offset: number;

  constructor(reason: string, file: string, offset: number) {
    super(reason);
    this.file = file;
    this.offset = offset;
  }
}

/**
 * Reports intact data that this version of raft cannot read. It extends `CorruptionError` because
 * it ends the same operations, but the data must not be repaired or reported as corrupt.
 */
export class UnsupportedFormatError extends CorruptionError {}

/** Removes the system call and path from a message such as "EACCES: denied, open '/data/lock'". */
function stripSyscall(text: string): string {
  return text.replace(/, [a-z]+ '[^']*'$/, "");
}
