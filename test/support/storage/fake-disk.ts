/** The disk's in-memory twin. It knows what is synced and what is not, and is stricter than real
 *  file systems: a sync covers what was written when it began, and no more; a power cut keeps any
 *  subset of the 512-byte sectors written since, now and then only the first bytes of one, with or
 *  without the growth of the file; and any subset of the directory's operations since its last
 *  sync. Everything is deterministic under the caller's random numbers. */

import {
  type Disk,
  type DiskError,
  DiskFailure,
  type DiskFile,
  type DiskSpace,
} from "../../../src/os/disk.ts";

const SECTOR_BYTES = 512;
/** How often a sector that a power cut keeps is torn. */
const TORN_SHARE = 1 / 16;

/** Bytes written, or, with null, the file cut off at `position`. */
interface FileChange {
  readonly position: number;
  readonly bytes: Uint8Array | null;
}

/** A file apart from its names. `seen` is the page cache; `durable` is the platter. */
interface Inode {
  number: number;
  seen: Uint8Array;
  durable: Uint8Array;
  /** Oldest first; a power cut may keep any part of it. */
  pending: FileChange[];
}

/** A file is made, removed or renamed; "": it had no name, or has none any more. */
interface DirectoryChange {
  readonly from: string;
  readonly to: string;
  readonly inode: Inode;
}

/** How asynchronous completions are delivered; the default is a microtask, a simulator gives
 *  virtual time. */
interface MemoryDiskOptions {
  readonly schedule?: (run: () => void) => void;
  /** Total bytes of all files; default unlimited. */
  readonly capacityBytes?: number;
}

/** A fault to inject. `path` is a part of the file's name. */
interface DiskFault {
  readonly operation: "read" | "write" | "sync" | "syncDirectory";
  readonly path: string;
  readonly code: string;
  /** How many operations succeed before it strikes. */
  after: number;
}

/** What looks on while one process uses a disk. */
export interface DiskWatcher {
  /** Asked before each change and each sync; false: the process is over, and nothing happens. */
  readonly before: (path: string, isFileSync: boolean) => boolean;
  /** A file, or the directory ("."), became durable. */
  readonly synced: (path: string) => void;
}

const NOBODY: DiskWatcher = { before: () => true, synced: () => {} };

export class MemoryDisk implements Disk {
  /** Counts power cuts; files opened before one are dead. */
  generation = 0;
  capacityBytes: number;
  /** What it says when it is full; "EDQUOT": a user's share of it is used up. */
  fullCode = "ENOSPC";
  readonly faults: DiskFault[] = [];
  /** @internal Their bytes take room, also of those without a name. */
  readonly openFiles = new Set<MemoryFile>();
  private names = new Map<string, Inode>();
  private durableNames = new Map<string, Inode>();
  private changes: DirectoryChange[] = [];
  private inodeCount = 0;
  private spared = false;
  /** @internal */
  readonly schedule: (run: () => void) => void;

  constructor(options: MemoryDiskOptions = {}) {
    this.schedule = options.schedule ?? queueMicrotask;
    this.capacityBytes = options.capacityBytes ?? Number.MAX_SAFE_INTEGER;
  }

  open(path: string, create: boolean, watcher = NOBODY): DiskFile {
    if (create && !this.names.has(path)) {
      const nothing = new Uint8Array(0);
      const inode = { number: ++this.inodeCount, seen: nothing, durable: nothing, pending: [] };
      this.change({ from: "", to: path, inode });
    }
    const file = new MemoryFile(this, this.inodeOf(path), path, watcher);
    this.openFiles.add(file);
    return file;
  }

  list(): readonly string[] {
    return [...this.names.keys()].sort();
  }

  exists(path: string): boolean {
    return this.names.has(path);
  }

  remove(path: string): void {
    this.change({ from: path, to: "", inode: this.inodeOf(path) });
  }

  rename(from: string, to: string): void {
    this.change({ from, to, inode: this.inodeOf(from) });
  }

  private change(change: DirectoryChange): void {
    applyChange(this.names, change);
    this.changes.push(change);
  }

  private inodeOf(path: string): Inode {
    const inode = this.names.get(path);
    if (inode === undefined) throw new DiskFailure("ENOENT", path, "no such file");
    return inode;
  }

  syncDirectory(): void {
    const error = this.fault("syncDirectory", ".");
    if (error !== null) throw error;
    this.keepChanges(this.changes);
  }

  syncDirectoryAsync(done: (error: DiskError | null) => void): void {
    const { generation, changes } = this;
    const begun = [...changes];
    this.schedule(() => {
      if (generation !== this.generation) return;
      const error = this.fault("syncDirectory", ".");
      if (error === null) this.keepChanges(begun);
      done(error);
    });
  }

  /** Those of them that no other sync has made durable meanwhile. */
  private keepChanges(begun: readonly DirectoryChange[]): void {
    const covered = this.changes.filter((change) => begun.includes(change));
    for (const change of covered) applyChange(this.durableNames, change);
    this.changes = this.changes.filter((change) => !covered.includes(change));
  }

  fileId(path: string, birth: boolean): string | null {
    const inode = this.names.get(path);
    if (inode === undefined) return null;
    return birth ? `${inode.number}:1` : `${inode.number}`;
  }

  modifiedMs(): null {
    return null;
  }

  /** The power goes. `random` gives numbers in [0, 1): each unsynced sector write and each unsynced
   *  directory operation stays with probability `keep`. Files opened before are dead, syncs under
   *  way never complete. */
  powerCut(random: () => number, keep = 0.5): void {
    this.crash();
    const names = new Map(this.durableNames);
    for (const change of this.changes) {
      if (random() < keep) applyChange(names, change);
    }
    for (const inode of new Set(names.values())) cutInode(inode, random, keep);
    this.names = names;
    this.durableNames = new Map(names);
    this.changes = [];
  }

  /** The process dies, the machine lives: the page cache stays as it is, syncs under way never
   *  complete. */
  crash(): void {
    this.generation += 1;
    this.openFiles.clear();
  }

  /** Turns one bit, on the platter and in the page cache. */
  flipBit(path: string, bit: number): void {
    const at = bit >>> 3;
    const { seen } = this.inodeOf(path);
    this.overwrite(path, at, new Uint8Array([(seen[at] ?? 0) ^ (1 << (bit & 7))]));
  }

  /** Writes past the file system, on the platter and in the page cache: a misdirected write. Never
   *  makes the file longer. */
  overwrite(path: string, position: number, bytes: Uint8Array): void {
    const { seen, durable } = this.inodeOf(path);
    for (const held of [seen, durable])
      if (position < held.length) held.set(bytes.subarray(0, held.length - position), position);
  }

  /** Cuts a file from the outside, durably. */
  cutFile(path: string, size: number): void {
    const inode = this.inodeOf(path);
    inode.seen = inode.seen.slice(0, size);
    makeDurable(inode);
  }

  /** A copy of what is seen now, all of it durable, as `cp -r` would make it: same names, other
   *  inodes. `schedule`: that of another machine. */
  copy(schedule = this.schedule): MemoryDisk {
    const copy = this.fork(schedule);
    for (const inode of copy.names.values()) {
      inode.number = ++copy.inodeCount;
      makeDurable(inode);
    }
    copy.syncDirectory();
    return copy;
  }

  /** The same at this moment, with all that is not durable yet: to try what becomes of it more than
   *  once. Syncs under way are none of it. */
  fork(schedule = this.schedule): MemoryDisk {
    const { capacityBytes, inodeCount, names, durableNames, changes } = this;
    const fork = new MemoryDisk({ schedule, capacityBytes });
    return Object.assign(fork, structuredClone({ inodeCount, names, durableNames, changes }));
  }

  /** What a power cut now would leave of a file at least; not to be changed. Null while its name is
   *  not durable. */
  durableBytes(path: string): Uint8Array | null {
    return this.durableNames.get(path)?.durable ?? null;
  }

  /** Names that a power cut now would leave at least; sorted. */
  durableList(): readonly string[] {
    return [...this.durableNames.keys()].sort();
  }

  /** Lets somebody look who is no part of the machine: no planned fault strikes meanwhile. */
  spare<T>(look: () => T): T {
    this.spared = true;
    try {
      return look();
    } finally {
      this.spared = false;
    }
  }

  space(): DiskSpace {
    const freeBytes = Math.max(0, this.capacityBytes - this.usedBytes());
    return { freeBytes, diskBytes: this.capacityBytes };
  }

  /** Bytes of all files, with those that were removed while they are open. */
  usedBytes(): number {
    const inodes = new Set(this.names.values());
    for (const { inode } of this.openFiles) inodes.add(inode);
    let used = 0;
    for (const { seen } of inodes) used += seen.length;
    return used;
  }

  /** @internal Takes the fault that strikes this operation, or null. */
  fault(operation: DiskFault["operation"], path: string): DiskFailure | null {
    if (this.spared) return null;
    for (const [at, fault] of this.faults.entries()) {
      if (fault.operation !== operation || !path.includes(fault.path)) continue;
      if (fault.after > 0) {
        fault.after -= 1;
        continue;
      }
      this.faults.splice(at, 1);
      return new DiskFailure(fault.code, path, `${fault.operation} failed (${fault.code})`);
    }
    return null;
  }
}

/** A disk as one process has it: what that does after its end is nowhere. */
export function processDisk(disk: MemoryDisk, { before, synced }: DiskWatcher): Disk {
  const own: Partial<Disk> = {
    open: (path, create) => {
      const isThere = !create || disk.exists(path) || before(path, false);
      const found = isThere ? disk : new MemoryDisk({ schedule: () => {} });
      return found.open(path, create, { before, synced });
    },
    remove: (path) => {
      if (before(path, false)) disk.remove(path);
    },
    rename: (from, to) => {
      if (before(from, false)) disk.rename(from, to);
    },
    syncDirectory: () => {
      if (!before(".", false)) return;
      disk.syncDirectory();
      synced(".");
    },
    syncDirectoryAsync: (done) => {
      if (!before(".", false)) return;
      disk.syncDirectoryAsync((error) => {
        if (error === null) synced(".");
        done(error);
      });
    },
  };
  return Object.assign(Object.create(disk) as Disk, own);
}

/** The same disk; `onEnd` is given it as a crash would leave it to the machine: the page cache is
 *  still there. */
export function stoppedDisk(disk: MemoryDisk, onEnd: (left: MemoryDisk) => void): Disk {
  const before = (path: string, isFileSync: boolean): boolean => {
    onEnd(disk.fork());
    // A file keeps the name under which it was opened.
    const name = disk.exists(path) ? path : path.replace("preparing", "log");
    if (isFileSync) onEnd(withFailedSync(disk.fork(), name));
    return true;
  };
  return processDisk(disk, { before, synced: () => {} });
}

/** A sync that fails forgets what it should have written; the page cache shows it still. */
function withFailedSync(disk: MemoryDisk, path: string): MemoryDisk {
  disk.faults.push({ operation: "sync", path: "", code: "EIO", after: 0 });
  try {
    disk.open(path, false).fsyncSync();
  } catch (thrown) {
    if (!(thrown instanceof DiskFailure)) throw thrown;
  }
  return disk;
}

class MemoryFile implements DiskFile {
  readonly path: string;
  readonly inode: Inode;
  private readonly disk: MemoryDisk;
  private readonly watcher: DiskWatcher;
  private readonly generation: number;
  private closed = false;

  constructor(disk: MemoryDisk, inode: Inode, path: string, watcher: DiskWatcher) {
    this.disk = disk;
    this.inode = inode;
    this.path = path;
    this.watcher = watcher;
    this.generation = disk.generation;
  }

  size(): number {
    this.checkOpen();
    return this.inode.seen.length;
  }

  readSync(position: number, length: number, into?: Uint8Array): Uint8Array {
    this.checkOpen();
    const error = this.disk.fault("read", this.path);
    if (error !== null) throw error;
    const found = this.inode.seen.subarray(position, position + length);
    if (into === undefined) return found.slice();
    into.set(found);
    return into.subarray(0, found.length);
  }

  writeSync(position: number, bytes: Uint8Array): void {
    if (!this.begins()) return;
    const error = this.put(position, bytes);
    if (error !== null) throw error;
  }

  fsyncAsync(done: (error: DiskError | null) => void): void {
    if (this.begins(true)) this.syncSoon(done);
  }

  writeDurablyAsync(
    position: number,
    bytes: Uint8Array,
    done: (error: DiskError | null) => void,
  ): void {
    if (!this.begins()) return;
    this.soon(
      () => this.put(position, bytes),
      (error) => (error === null ? this.syncSoon(done) : done(error)),
    );
  }

  allocate(size: number): boolean {
    const had = this.size();
    if (!this.begins()) return false;
    const error = this.put(had, new Uint8Array(Math.max(0, size - had)));
    if (error !== null) throw error;
    return true;
  }

  fsyncSync(): void {
    if (!this.begins(true)) return;
    const error = this.complete([...this.inode.pending]);
    if (error !== null) throw error;
    this.watcher.synced(this.path);
  }

  truncateAsync(size: number): void {
    if (!this.begins()) return;
    this.soon(
      () => this.cut(size),
      () => {},
    );
  }

  close(): void {
    this.closed = true;
    this.disk.openFiles.delete(this);
  }

  private syncSoon(done: (error: DiskError | null) => void): void {
    const begun = [...this.inode.pending];
    this.soon(
      () => this.complete(begun),
      (error) => {
        if (error === null) this.watcher.synced(this.path);
        done(error);
      },
    );
  }

  /** What is under way when a file is closed still happens, and nobody is told. */
  private soon(run: () => DiskFailure | null, done: (error: DiskError | null) => void): void {
    this.disk.schedule(() => {
      if (this.generation !== this.disk.generation) return;
      const error = run();
      if (!this.closed) done(error);
    });
  }

  /** Where there is no room for all, what fits is written; a write that fails has written half. */
  private put(position: number, bytes: Uint8Array): DiskFailure | null {
    const { disk, inode, path } = this;
    const fault = disk.fault("write", path);
    const size = inode.seen.length;
    const grows = position + bytes.length > size;
    const free = grows ? disk.capacityBytes - disk.usedBytes() : 0;
    const isFull = grows && position + bytes.length > size + free;
    const fits = isFull ? Math.max(0, size + free - position) : bytes.length;
    const length = fault === null ? fits : fits >> 1;
    if (length > 0) {
      const written = new Uint8Array(bytes.subarray(0, length));
      inode.seen = put(inode.seen, position, written);
      inode.pending.push({ position, bytes: written });
    }
    if (fault !== null) return fault;
    return isFull ? new DiskFailure(disk.fullCode, path, `no room (${disk.fullCode})`) : null;
  }

  private cut(size: number): null {
    const { inode } = this;
    inode.seen = inode.seen.slice(0, size);
    inode.pending.push({ position: size, bytes: null });
    return null;
  }

  /** Makes durable what was written when the sync began, as far as no other one has. A failed sync
   *  forgets its writes: the page cache still shows them and the next sync "succeeds". */
  private complete(begun: readonly FileChange[]): DiskFailure | null {
    const { inode } = this;
    const covered = inode.pending.filter((change) => begun.includes(change));
    inode.pending = inode.pending.filter((change) => !covered.includes(change));
    const error = this.disk.fault("sync", this.path);
    if (error !== null) return error;
    for (const { position, bytes } of covered) {
      const { durable } = inode;
      inode.durable = bytes === null ? durable.slice(0, position) : put(durable, position, bytes);
    }
    return null;
  }

  private begins(isSync = false): boolean {
    if (!this.watcher.before(this.path, isSync)) return false;
    if (this.generation !== this.disk.generation)
      throw new DiskFailure("EIO", this.path, "dead since the crash");
    this.checkOpen();
    return true;
  }

  private checkOpen(): void {
    if (this.closed) throw new DiskFailure("EBADF", this.path, "it is closed");
  }
}

/** Without the change that gave a file its first name a rename has nothing to move. */
function applyChange(names: Map<string, Inode>, { from, to, inode }: DirectoryChange): void {
  if (to !== "" && from !== "" && names.get(from) !== inode) return;
  names.delete(from);
  if (to !== "") names.set(to, inode);
}

function makeDurable(inode: Inode): void {
  inode.durable = inode.seen.slice();
  inode.pending = [];
}

function cutInode(inode: Inode, random: () => number, keep: number): void {
  for (const { position, bytes } of inode.pending) {
    if (bytes === null) {
      if (random() < keep) inode.durable = inode.durable.slice(0, position);
      continue;
    }
    const end = position + bytes.length;
    for (let from = position; from < end;) {
      const to = Math.min(end, (Math.floor(from / SECTOR_BYTES) + 1) * SECTOR_BYTES);
      if (random() < keep) {
        const kept = random() < TORN_SHARE ? from + Math.floor(random() * (to - from)) : to;
        const sector = bytes.subarray(from - position, kept - position);
        inode.durable = put(inode.durable, from, sector);
      }
      from = to;
    }
    // A file may have become longer without its bytes: they are zeros then.
    if (random() < keep / 8) inode.durable = put(inode.durable, end, new Uint8Array(0));
  }
  inode.seen = inode.durable.slice();
  inode.pending = [];
}

/** The same with these bytes in it, and zeros in front of them where it ended before. There is room
 *  behind it for more. */
function put(held: Uint8Array, position: number, bytes: Uint8Array): Uint8Array {
  const size = Math.max(held.length, position + bytes.length);
  let room = held;
  if (size > held.buffer.byteLength) {
    room = new Uint8Array(Math.max(size, 2 * held.length));
    room.set(held);
  }
  const longer = new Uint8Array(room.buffer, 0, size);
  longer.set(bytes, position);
  return longer;
}
