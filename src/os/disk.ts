/** The interface to the files of one directory, and the errors that it reports. file-system.ts
 *  implements it for real disks; simulations and tests have their own implementations. */

import type { WallMs } from "../base/types.ts";

export interface DiskFile {
  readonly path: string;
  size(): number;
  /** May read fewer bytes at the end of the file. `into`: the memory for it, of that length at
   *  least; fresh unless given. Throws DiskError. */
  readSync(position: number, length: number, into?: Uint8Array): Uint8Array;
  /** Writes into the page cache, in the loop. Throws DiskError. */
  writeSync(position: number, bytes: Uint8Array): void;
  /** fdatasync (F_FULLFSYNC on macOS), off the loop. `done(null)` when durable. */
  fsyncAsync(done: (error: DiskError | null) => void): void;
  /** Writes and syncs, both off the loop; the bytes do not change meanwhile. `done(null)` when
   *  durable. */
  writeDurablyAsync(
    position: number,
    bytes: Uint8Array,
    done: (error: DiskError | null) => void,
  ): void;
  /** Takes the room up to `size` from the disk at once; it reads as zeros. False: the system
   *  cannot, or there is not enough. */
  allocate(size: number): boolean;
  /** The same, blocking: start-up and rare turns only. */
  fsyncSync(): void;
  /** Cuts off what is behind the first `size` bytes, off the loop. It need not succeed, and may be
   *  there again after a power cut. */
  truncateAsync(size: number): void;
  /** What is under way still happens, and nobody is told. Everything else throws from now on. */
  close(): void;
}

export interface Disk {
  /** Opens for reading and writing; `create` makes it when missing. Relative to the data
   *  directory. */
  open(path: string, create: boolean): DiskFile;
  list(): readonly string[];
  exists(path: string): boolean;
  remove(path: string): void;
  rename(from: string, to: string): void;
  /** fsync of the directory: new names and removals are durable after it. Blocks: start-up and rare
   *  turns only. */
  syncDirectory(): void;
  /** The same, off the loop. */
  syncDirectoryAsync(done: (error: DiskError | null) => void): void;
  /** What a copy of the file would not have: its inode and, with `includeBirthTime`, its time of birth. Null:
   *  there is none. */
  fileId(path: string, includeBirthTime: boolean): string | null;
  /** When it was last written to, for people only; null where nobody knows. */
  modifiedMs(path: string): WallMs | null;
}

/** What this process may still add to a disk, and the size of all of it, bytes. */
export interface DiskSpace {
  readonly freeBytes: number;
  readonly diskBytes: number;
}

/** A refusal of the operating system. code: "ENOSPC", "EIO", ... */
export interface DiskError {
  readonly code: string;
  readonly message: string;
}

/** What a disk throws: "ENOSPC", "EIO", ... with the file in the message. */
export class DiskFailure extends Error implements DiskError {
  override readonly name = "DiskFailure";
  readonly code: string;
  /** The file or directory on which the operation failed. */
  readonly path: string;
  /** The cause of the failure, without the path. */
  readonly reason: string;
  /** Another user, who may do what was refused to this one; null: that is not the reason. */
  readonly owner: string | null;

  constructor(code: string, path: string, reason: string, owner: string | null = null) {
    super(`${path}: ${reason}`);
    this.code = code;
    this.path = path;
    this.reason = reason;
    this.owner = owner;
  }
}

/** Any refusal of a disk, and damage that a running node meets, as a DiskFailure. What else carries
 *  no code is a bug of ours and is thrown on. */
export function toDiskError(thrown: unknown, path: string): DiskFailure {
  if (thrown instanceof DiskFailure) return thrown;
  if (thrown instanceof CorruptionError) return new DiskFailure("EIO", thrown.file, thrown.message);
  if (typeof thrown !== "object" || thrown === null || !("code" in thrown)) throw thrown;
  const text = "message" in thrown ? String(thrown.message) : "unknown file system error";
  return new DiskFailure(String(thrown.code), path, stripSyscall(text));
}

/** True when the disk is full: the one refusal that is waited out. */
export function isDiskFull(error: DiskError): boolean {
  return error.code === "ENOSPC" || error.code === "EDQUOT";
}

/** What `operation` finds; null if it throws. For looks at the machine that one can do without. */
export function orNull<T>(operation: () => T): T | null {
  try {
    return operation();
  } catch {
    return null;
  }
}

/** What is on the disk cannot be trusted and cannot be worked around: the node does not start. Exit
 *  code 7. */
export class CorruptionError extends Error {
  override readonly name = "CorruptionError";
  readonly file: string;
  readonly offset: number;

  constructor(reason: string, file: string, offset: number) {
    super(reason);
    this.file = file;
    this.offset = offset;
  }
}

/** Reports intact data that this version of raft cannot read. It extends `CorruptionError` because
 *  it ends the same operations, but the data must not be repaired or reported as corrupt. */
export class UnsupportedFormatError extends CorruptionError {}

/** "EACCES: permission denied, open '/data/lock'" without the call, whose path is said already. */
function stripSyscall(text: string): string {
  return text.replace(/, [a-z]+ '[^']*'$/, "");
}
