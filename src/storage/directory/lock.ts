/** The lock on a data directory: the kernel's, so it is gone with the process however that ends,
 *  and valid across machines that share the directory where the file system passes locks on.
 *  SQLite's exclusive transaction is the one lock that Bun reaches on every platform. A text beside
 *  it names the holder. */

import { Database } from "bun:sqlite";
import { hostname } from "node:os";
import { join } from "node:path";
import {
  uint,
  finiteNumber,
  fromJson,
  nullable,
  struct,
  text,
  toJsonValue,
  type ValueOf,
} from "../../base/schema.ts";
import { type Disk, DiskFailure, isDiskFull, orNull } from "../../os/disk.ts";
import {
  checkAccess,
  fileIdentity,
  makeDirectory,
  maybeRemoveDirectory,
  readSmallFile,
  removeFile,
  writeFileAtomically,
} from "../../os/file-system.ts";
import { lockOwnerPid, machineBootId } from "../../os/process.ts";
import { openRealDisk } from "../../os/real-disk.ts";

const LOCK_FILE = "lock";
const HOLDER_FILE = "lock.holder";
const MAX_HOLDER_BYTES = 4_096;

/** The locks that this process holds, each with the `fileIdentity` of its file. The reference also
 *  keeps the garbage collector from closing the database, which would release the lock. */
const heldLocks = new Map<Database, string | null>();
/** A command that only looks whether a node runs shares the lock for a moment, on a busy machine
 *  for longer. A start waits so long for it. */
const BUSY_TIMEOUT_MS = 300;
/** It does so this often, for six seconds in all, as long as nobody holds the lock alone. */
const MAX_LOCK_ATTEMPTS = 20;

/** So often the file may be removed while a start waits for it. */
const MAX_LOCK_FILE_REPLACEMENTS = 10;

/** A description of the process that holds a directory. */
const holderFields = struct({
  user: text(MAX_HOLDER_BYTES),
  host: text(MAX_HOLDER_BYTES),
  /** In the file, the holder's PID in its own PID namespace. In values that this module returns,
   *  its PID in the caller's namespace, or null if the caller cannot address the process. */
  pid: nullable(uint),
  /** "10.0.0.7:7401", or "" before it is known. */
  address: text(MAX_HOLDER_BYTES),
  /** The machine's, not the process's; null where the system has none. */
  machineBootId: nullable(text(MAX_HOLDER_BYTES)),
  sinceMs: finiteNumber,
});
export type LockHolder = ValueOf<typeof holderFields>;

/** A directory that this process holds. */
export interface DirectoryLock {
  /** The previous holder, if it ended without releasing the lock. */
  readonly crashedHolder?: CrashedHolder | undefined;
  /** Says more about the holder, such as the address once it is known. */
  updateHolder(changes: Partial<LockHolder>): void;
  /** `removeFiles`: the lock's own files go too, and the directory, if it was made for this lock and
   *  nothing is in it. */
  release(removeFiles?: boolean): void;
  /** Releases the lock as a crash would, so that the next holder finds a `crashedHolder`. */
  abandon(): void;
}

/** A process that left its description behind. */
export interface CrashedHolder {
  /** Whether it was a node, as opposed to a command such as `raft wipe`. */
  readonly wasNode: boolean;
  readonly startedMs: number;
  /** Whether the machine has restarted since. False if that is unknown. */
  readonly rebooted: boolean;
}

/** Takes the lock; the directory is made when missing. `holder` null: held by somebody who left no
 *  text. Throws DiskFailure when the directory cannot be written. */
export function acquireLock(
  directory: string,
  holder: LockHolder,
):
  | { readonly ok: true; readonly lock: DirectoryLock }
  | { readonly ok: false; readonly holder: LockHolder | null } {
  const isNew = makeDirectory(directory);
  // It may be somebody else's: only what was made here goes again.
  const isOwnFile = !openRealDisk(directory, false).exists(LOCK_FILE);
  // SQLite does not say why it cannot open a file.
  for (const path of [directory, join(directory, LOCK_FILE)]) checkAccess(path, true);
  const database = lockDatabase(directory);
  if (database === null) return { ok: false, holder: readHolder(directory) };
  heldLocks.set(database, fileIdentity(join(directory, LOCK_FILE)));
  const crashedHolder = readCrashedHolder(directory, holder);
  // A crash leaves its text: on a full disk that would name a process that is not ours.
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
      // Otherwise a power loss could bring the file back, and it would be taken for a crash.
      orNull(() => openRealDisk(directory, false).syncDirectory());
      if (removeFiles && isOwnFile) removeLock(directory);
      abandon();
      if (removeFiles && isNew) maybeRemoveDirectory(directory);
    },
  };
  return { ok: true, lock };
}

/** Who runs on this directory now; null when nobody does. Looking shares the lock with everybody
 *  else who looks: nobody takes a look for a running node. Leaves nothing behind. */
export function lockHolder(directory: string): { readonly holder: LockHolder | null } | null {
  const database = openExistingDatabase(directory);
  if (database === null) return null;
  const isFree = isUnlocked(database);
  database.close();
  return isFree ? null : { holder: readHolder(directory) };
}

/** Null when there is none. It is not looked for by reading: closing any other descriptor of the
 *  file would give up the locks that this process holds on it. */
function openExistingDatabase(directory: string): Database | null {
  try {
    return new Database(join(directory, LOCK_FILE), { readonly: true });
  } catch (thrown) {
    if (hasCode(thrown, "SQLITE_CANTOPEN")) return null;
    throw thrown;
  }
}

/** Takes the lock's file away from a directory that holds nothing any more. Only whoever holds the
 *  lock may: what others have open then is no lock, and they notice. Where an open file cannot be
 *  removed (Windows) it stays. */
export function removeLock(directory: string): void {
  removeIfPossible(join(directory, LOCK_FILE));
}

/** Null when somebody else holds it, or others have looked at it all the time. */
function lockDatabase(directory: string): Database | null {
  const disk = openRealDisk(directory, false);
  for (let file = 0; file < MAX_LOCK_FILE_REPLACEMENTS; file++) {
    if (!disk.exists(LOCK_FILE)) disk.open(LOCK_FILE, true).close();
    const before = lockFileId(disk);
    const database = tryLockFile(directory);
    // Its holder may have removed it meanwhile, and somebody else have made and locked another.
    if (database === null || (before !== null && before === lockFileId(disk))) return database;
    database.close();
  }
  return null;
}

/** Null when there is none. */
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

/** False when another connection has the lock for itself; others may share it. */
function isUnlocked(database: Database): boolean {
  return runUnlessBusy(() => void database.query("SELECT count(*) FROM sqlite_master").get());
}

/** False when another connection has the lock. */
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

/** On a full disk the holder has no name: it may have come to make room. */
function writeHolder(directory: string, holder: LockHolder): void {
  const text = `${JSON.stringify(toJsonValue(holderFields, holder))}\n`;
  try {
    writeFileAtomically(join(directory, HOLDER_FILE), new TextEncoder().encode(text));
  } catch (thrown) {
    if (!(thrown instanceof DiskFailure && isDiskFull(thrown))) throw thrown;
  }
}

/** On a disk that has failed the text stays: without the lock it names nobody, and the reason why
 *  the node ends must not be lost over it. */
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

function readStoredHolder(directory: string): LockHolder | null {
  const file = orNull(() => readSmallFile(join(directory, HOLDER_FILE), MAX_HOLDER_BYTES));
  return (file && fromJson(holderFields, file.bytes)) ?? null;
}

function readHolder(directory: string): LockHolder | null {
  const holder = readStoredHolder(directory);
  return holder === null ? null : { ...holder, pid: localPid(directory, holder) };
}

/** Returns the PID by which this process can address the holder, or null if there is none. On Linux
 *  the stored PID is never used, because it may name an unrelated process in this PID namespace. */
function localPid(directory: string, stored: LockHolder): number | null {
  // Some network file systems report the PID of a process on another machine.
  if (stored.machineBootId !== null && stored.machineBootId !== machineBootId()) return null;
  if (process.platform !== "linux") return stored.host === hostname() ? stored.pid : null;
  const path = join(directory, LOCK_FILE);
  const isOwnLock = [...heldLocks.values()].includes(fileIdentity(path));
  return isOwnLock ? process.pid : lockOwnerPid(path);
}
