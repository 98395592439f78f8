/**
 * Locks a data directory, so that only one process can use it at a time.
 *
 * The lock is a file lock in the kernel, so it is released however the process exits. It also works
 * between machines if a shared file system supports locks. It is taken through an exclusive SQLite
 * transaction, the only file lock that Bun offers on every platform. A second file describes the
 * process that holds the lock.
 */

import { Database } from "bun:sqlite";
import { join } from "node:path";
import { toJsonValue } from "../../base/schema.ts";
import { type Disk, DiskFailure, isDiskFull, orNull } from "../../base/os/disk.ts";
import {
  checkAccess,
  fileIdentity,
  makeDirectory,
  maybeRemoveDirectory,
  regularFileSize,
  removeFile,
  writeFileAtomically,
} from "../../base/os/file-system.ts";
import { machineBootId } from "../../base/os/host.ts";
import { lockOwnerPid } from "../../base/os/process.ts";
import { openRealDisk } from "../../base/os/real-disk.ts";
import {
  hasLocalPid,
  HOLDER_FILE,
  holderFields,
  type LockHolder,
  readStoredHolder,
  LOCK_FILE,
} from "./lock-holder.ts";

/** The lock file stays empty, except that SQLite writes one byte to it on a FAT disk of macOS. */
const MAX_LOCK_FILE_BYTES = 1;

/**
 * The locks that this process holds, each with the `fileIdentity` of its file. The reference also
 * keeps the garbage collector from closing the database, which would release the lock.
 */
const heldLocks = new Map<Database, string | null>();
/**
 * How long one attempt to lock the directory waits. Commands that check for a running node hold a
 * shared lock briefly, or for longer on a busy machine.
 */
const BUSY_TIMEOUT_MS = 300;
/** The number of attempts to lock a directory while other processes hold only shared locks. */
const MAX_LOCK_ATTEMPTS = 20;

/** How many times the lock file may be replaced during `acquireLock` before it gives up. */
const MAX_LOCK_FILE_REPLACEMENTS = 10;

/** The lock that this process holds on a data directory. */
export interface DirectoryLock {
  /** The previous holder, if it ended without releasing the lock. */
  readonly crashedHolder?: CrashedHolder | undefined;
  /** Updates the description of this process in the holder file, for example to add its address. */
  updateHolder(changes: Partial<LockHolder>): void;
  /**
   * Releases the lock.
   *
   * @param removeFiles - If true, also deletes the lock file and the empty directory, provided that
   *   `acquireLock` created them.
   */
  release(removeFiles?: boolean): void;
  /** Releases the lock as a crash would, so that the next holder finds a `crashedHolder`. */
  abandon(): void;
}

/** A process that held the directory lock and exited without releasing it. */
export interface CrashedHolder {
  /** True if the process was a node, and false if it was a command such as `raft wipe`. */
  readonly wasNode: boolean;
  readonly startedMs: number;
  /** True if the machine is known to have restarted since the process took the lock. */
  readonly rebooted: boolean;
}

/**
 * Locks a data directory, and creates the directory if it is missing.
 *
 * @param holder - The description of this process, for other processes that find the lock taken.
 * @returns The lock, or else the current holder, which is null if its description is missing.
 * @throws {DiskFailure} If the directory is not writable.
 */
export function acquireLock(
  directory: string,
  holder: LockHolder,
):
  | { readonly ok: true; readonly lock: DirectoryLock }
  | { readonly ok: false; readonly holder: LockHolder | null } {
  const isNew = makeDirectory(directory);
  // An existing file named "lock" may belong to another program, so it must not be deleted later.
  const isOwnFile = !openRealDisk(directory, false).exists(LOCK_FILE);
  // Check the permissions first, because SQLite does not report why it cannot open a file.
  for (const path of [directory, join(directory, LOCK_FILE)]) checkAccess(path, true);
  const database = lockDatabase(directory);
  if (database === null) return { ok: false, holder: readHolder(directory) };
  heldLocks.set(database, fileIdentity(join(directory, LOCK_FILE)));
  const crashedHolder = readCrashedHolder(directory, holder);
  // Delete the description of a crashed holder first, because it would otherwise remain and name
  // the wrong process if the disk is too full for the new description.
  removeHolder(directory);
  writeHolder(directory, holder);
  const abandon = (): void => {
    heldLocks.delete(database);
    database.close();
  };
  const lock = {
    crashedHolder,
    abandon,
    updateHolder: (changes: Partial<LockHolder>) =>
      writeHolder(directory, { ...holder, ...changes }),
    release: (removeFiles = false) => {
      removeHolder(directory);
      // Sync the deletion, because a holder file that reappears after a power loss looks like a
      // crash.
      orNull(() => openRealDisk(directory, false).syncDirectory());
      if (removeFiles && isOwnFile) removeLock(directory);
      abandon();
      if (removeFiles && isNew) maybeRemoveDirectory(directory);
    },
  };
  return { ok: true, lock };
}

/**
 * Checks whether a process holds the lock on a data directory, without creating any file. The check
 * takes only a shared lock, so concurrent checks do not mistake each other for a node.
 *
 * @returns Null if the directory is not locked. `holder` is null if its description is missing.
 */
export function lockHolder(directory: string): { readonly holder: LockHolder | null } | null {
  const database = openExistingDatabase(directory);
  if (database === null) return null;
  const isFree = isUnlocked(database);
  database.close();
  return isFree ? null : { holder: readHolder(directory) };
}

/**
 * Opens the lock file read-only, or returns null if it is missing. Only SQLite may open this file,
 * because closing any other descriptor for it would release this process's locks on it.
 */
function openExistingDatabase(directory: string): Database | null {
  // In an untrusted directory, SQLite would wait for a named pipe, and would open further files
  // beside a real database.
  if ((regularFileSize(join(directory, LOCK_FILE)) ?? Infinity) > MAX_LOCK_FILE_BYTES) return null;
  try {
    return new Database(join(directory, LOCK_FILE), { readonly: true });
  } catch (thrown) {
    if (hasCode(thrown, "SQLITE_CANTOPEN")) return null;
    throw thrown;
  }
}

/**
 * Deletes the lock file of an emptied directory, except on Windows if the file is open. The caller
 * must hold the lock. Processes that are waiting for the deleted file notice this and retry.
 */
export function removeLock(directory: string): void {
  removeIfPossible(join(directory, LOCK_FILE));
}

/** Takes the exclusive lock. Returns null if another process holds it or keeps sharing it. */
function lockDatabase(directory: string): Database | null {
  const disk = openRealDisk(directory, false);
  for (let file = 0; file < MAX_LOCK_FILE_REPLACEMENTS; file++) {
    if (!disk.exists(LOCK_FILE)) disk.open(LOCK_FILE, true).close();
    const before = lockFileId(disk);
    const database = tryLockFile(directory);
    // The lock is void if the file was deleted meanwhile, as another process may lock a new one.
    if (database === null || (before !== null && before === lockFileId(disk))) return database;
    database.close();
  }
  return null;
}

/** Returns the inode number of the lock file, or null if the file does not exist. */
function lockFileId(disk: Disk): string | null {
  try {
    return disk.fileId(LOCK_FILE, false);
  } catch (thrown) {
    if (thrown instanceof DiskFailure && thrown.code === "ENOENT") return null;
    throw thrown;
  }
}

function tryLockFile(directory: string): Database | null {
  const database = new Database(join(directory, LOCK_FILE), { create: true, readwrite: true });
  for (let attempt = 0; attempt < MAX_LOCK_ATTEMPTS; attempt++) {
    const isLocked = runUnlessBusy(() => {
      database.run(`PRAGMA busy_timeout = ${BUSY_TIMEOUT_MS}`);
      database.run("PRAGMA journal_mode = MEMORY");
      database.run("BEGIN EXCLUSIVE");
    });
    if (isLocked) return database;
    database.run("PRAGMA busy_timeout = 0");
    if (!isUnlocked(database)) break;
  }
  database.close();
  return null;
}

/** Reports whether no other process holds the exclusive lock. Shared locks do not count. */
function isUnlocked(database: Database): boolean {
  return runUnlessBusy(() => void database.query("SELECT count(*) FROM sqlite_master").get());
}

/** Runs an SQLite operation, and returns false if another process's lock blocks it. */
function runUnlessBusy(work: () => void): boolean {
  try {
    work();
    return true;
  } catch (thrown) {
    if (hasCode(thrown, "SQLITE_BUSY")) return false;
    throw thrown;
  }
}

function hasCode(thrown: unknown, code: string): boolean {
  return thrown instanceof Error && "code" in thrown && String(thrown.code).startsWith(code);
}

/** Writes the holder file. Ignores a full disk, because this process may be about to free space. */
function writeHolder(directory: string, holder: LockHolder): void {
  const text = `${JSON.stringify(toJsonValue(holderFields, { ...holder, node: holder.node }))}\n`;
  try {
    writeFileAtomically(join(directory, HOLDER_FILE), new TextEncoder().encode(text));
  } catch (thrown) {
    if (!(thrown instanceof DiskFailure && isDiskFull(thrown))) throw thrown;
  }
}

/**
 * Deletes the holder file. Ignores disk errors, because the file means nothing without the lock and
 * such an error must not hide the reason why the node is stopping.
 */
function removeHolder(directory: string): void {
  removeIfPossible(join(directory, HOLDER_FILE));
}

function removeIfPossible(path: string): void {
  try {
    removeFile(path);
  } catch (thrown) {
    if (!(thrown instanceof DiskFailure)) throw thrown;
  }
}

function readCrashedHolder(directory: string, newHolder: LockHolder): CrashedHolder | undefined {
  const stored = readStoredHolder(directory);
  if (stored === null) return undefined;
  const isComparable = stored.host === newHolder.host && stored.machineBootId !== null;
  const rebooted = isComparable && stored.machineBootId !== newHolder.machineBootId;
  return { wasNode: stored.address !== "", startedMs: stored.sinceMs, rebooted };
}

function readHolder(directory: string): LockHolder | null {
  const holder = readStoredHolder(directory);
  return holder === null ? null : { ...holder, pid: localPid(directory, holder) };
}

/**
 * Returns the PID by which this process can address the holder, or null if there is none. On Linux
 * the stored PID is never used, because it may name an unrelated process in this PID namespace.
 */
function localPid(directory: string, stored: LockHolder): number | null {
  // Some network file systems report the PID of a process on another machine.
  if (stored.machineBootId !== null && stored.machineBootId !== machineBootId()) return null;
  if (process.platform !== "linux") return hasLocalPid(stored) ? stored.pid : null;
  const path = join(directory, LOCK_FILE);
  const isOwnLock = [...heldLocks.values()].includes(fileIdentity(path));
  return isOwnLock ? process.pid : lockOwnerPid(path);
}
