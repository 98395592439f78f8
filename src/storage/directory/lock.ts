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
const HOLDER_BYTES_MAX = 4_096;

/** The locks that this process holds, each with the `fileIdentity` of its file. The reference also
 *  keeps the garbage collector from closing the database, which would release the lock. */
const held = new Map<Database, string | null>();
/** A command that only looks whether a node runs shares the lock for a moment, on a busy machine
 *  for longer. A start waits so long for it. */
const LOOK_MS = 300;
/** It does so this often, for six seconds in all, as long as nobody holds the lock alone. */
const LOOKS_MAX = 20;

/** So often the file may be removed while a start waits for it. */
const FILES_MAX = 10;

/** A description of the process that holds a directory. */
const holderFields = struct({
  user: text(HOLDER_BYTES_MAX),
  host: text(HOLDER_BYTES_MAX),
  /** In the file, the holder's PID in its own PID namespace. In values that this module returns,
   *  its PID in the caller's namespace, or null if the caller cannot address the process. */
  pid: nullable(uint),
  /** "10.0.0.7:7401", or "" before it is known. */
  address: text(HOLDER_BYTES_MAX),
  /** The machine's, not the process's; null where the system has none. */
  machineBootId: nullable(text(HOLDER_BYTES_MAX)),
  sinceMs: finiteNumber,
});
export type LockHolder = ValueOf<typeof holderFields>;

/** A directory that this process holds. */
export interface DirectoryLock {
  /** The previous holder, if it ended without releasing the lock. */
  readonly crashedHolder?: CrashedHolder | undefined;
  /** Says more about the holder, such as the address once it is known. */
  updateHolder(more: Partial<LockHolder>): void;
  /** `isVoid`: the lock's own files go too, and the directory, if it was made for this lock and
   *  nothing is in it. */
  release(isVoid?: boolean): void;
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
  const database = lockedDatabase(directory);
  if (database === null) return { ok: false, holder: readHolder(directory) };
  held.set(database, fileIdentity(join(directory, LOCK_FILE)));
  const crashedHolder = readCrashedHolder(directory, holder);
  // A crash leaves its text: on a full disk that would name a process that is not ours.
  removeHolder(directory);
  writeHolder(directory, holder);
  const abandon = (): void => {
    held.delete(database);
    database.close();
  };
  const lock = {
    crashedHolder,
    abandon,
    updateHolder: (more: Partial<LockHolder>) => writeHolder(directory, { ...holder, ...more }),
    release: (isVoid = false) => {
      removeHolder(directory);
      // Otherwise a power loss could bring the file back, and it would be taken for a crash.
      orNull(() => openRealDisk(directory, false).syncDirectory());
      if (isVoid && isOwnFile) removeLock(directory);
      abandon();
      if (isVoid && isNew) maybeRemoveDirectory(directory);
    },
  };
  return { ok: true, lock };
}

/** Who runs on this directory now; null when nobody does. Looking shares the lock with everybody
 *  else who looks: nobody takes a look for a running node. Leaves nothing behind. */
export function lockHolder(directory: string): { readonly holder: LockHolder | null } | null {
  const database = existingDatabase(directory);
  if (database === null) return null;
  const isFree = isUnlocked(database);
  database.close();
  return isFree ? null : { holder: readHolder(directory) };
}

/** Null when there is none. It is not looked for by reading: closing any other descriptor of the
 *  file would give up the locks that this process holds on it. */
function existingDatabase(directory: string): Database | null {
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
function lockedDatabase(directory: string): Database | null {
  const disk = openRealDisk(directory, false);
  for (let file = 0; file < FILES_MAX; file++) {
    if (!disk.exists(LOCK_FILE)) disk.open(LOCK_FILE, true).close();
    const before = idOfLock(disk);
    const database = lockedFile(directory);
    // Its holder may have removed it meanwhile, and somebody else have made and locked another.
    if (database === null || (before !== null && before === idOfLock(disk))) return database;
    database.close();
  }
  return null;
}

/** Null when there is none. */
function idOfLock(disk: Disk): string | null {
  try {
    return disk.fileId(LOCK_FILE, false);
  } catch (thrown) {
    if (thrown instanceof DiskFailure && thrown.code === "ENOENT") return null;
    throw thrown;
  }
}

function lockedFile(directory: string): Database | null {
  const database = new Database(join(directory, LOCK_FILE), { create: true, readwrite: true });
  for (let look = 0; look < LOOKS_MAX; look++) {
    const isLocked = orBusy(() => {
      database.run(`PRAGMA busy_timeout = ${LOOK_MS}`);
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
  return orBusy(() => void database.query("SELECT count(*) FROM sqlite_master").get());
}

/** False when another connection has the lock. */
function orBusy(work: () => void): boolean {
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

function readCrashedHolder(directory: string, own: LockHolder): CrashedHolder | undefined {
  const stored = readStoredHolder(directory);
  if (stored === null) return undefined;
  const isComparable = stored.host === own.host && stored.machineBootId !== null;
  const rebooted = isComparable && stored.machineBootId !== own.machineBootId;
  return { wasNode: stored.address !== "", startedMs: stored.sinceMs, rebooted };
}

function readStoredHolder(directory: string): LockHolder | null {
  const file = orNull(() => readSmallFile(join(directory, HOLDER_FILE), HOLDER_BYTES_MAX));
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
  const isOwnLock = [...held.values()].includes(fileIdentity(path));
  return isOwnLock ? process.pid : lockOwnerPid(path);
}
