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
const TORN_SECTOR_PROBABILITY = 1 / 16;

/** Bytes written, or, with null, the file cut off at `position`. */
interface FileChange {
  readonly position: number;
  readonly bytes: Uint8Array | null;
}

/** A file apart from its names. `seen` is the page cache; `durable` is the platter. */
interface Inode {
  number: number;
  cached: Uint8Array;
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
interface FakeDiskOptions {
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
export interface DiskObserver {
  /** Asked before each change and each sync; false: the process is over, and nothing happens. */
  readonly before: (path: string, isFileSync: boolean) => boolean;
  /** A file, or the directory ("."), became durable. */
  readonly synced: (path: string) => void;
}

const NO_OBSERVER: DiskObserver = { before: () => true, synced: () => {} };

export class FakeDisk implements Disk {
  /** Counts power cuts; files opened before one are dead. */
  generation = 0;
  capacityBytes: number;
  /** What it says when it is full; "EDQUOT": a user's share of it is used up. */
  diskFullCode = "ENOSPC";
  readonly faults: DiskFault[] = [];
  /** @internal Their bytes take room, also of those without a name. */
  readonly openFiles = new Set<FakeFile>();
  private names = new Map<string, Inode>();
  private durableNames = new Map<string, Inode>();
  private changes: DirectoryChange[] = [];
  private inodeCount = 0;
  private areFaultsSuspended = false;
  /** @internal */
  readonly schedule: (run: () => void) => void;

  constructor(options: FakeDiskOptions = {}) {
    this.schedule = options.schedule ?? queueMicrotask;
    this.capacityBytes = options.capacityBytes ?? Number.MAX_SAFE_INTEGER;
  }

  open(path: string, create: boolean, observer = NO_OBSERVER): DiskFile {
    if (create && !this.names.has(path)) {
      const empty = new Uint8Array(0);
      const inode = { number: ++this.inodeCount, cached: empty, durable: empty, pending: [] };
      this.change({ from: "", to: path, inode });
    }
    const file = new FakeFile(this, this.inodeOf(path), path, observer);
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
    const error = this.takeFault("syncDirectory", ".");
    if (error !== null) throw error;
    this.persistChanges(this.changes);
  }

  syncDirectoryAsync(done: (error: DiskError | null) => void): void {
    const { generation, changes } = this;
    const pendingAtStart = [...changes];
    this.schedule(() => {
      if (generation !== this.generation) return;
      const error = this.takeFault("syncDirectory", ".");
      if (error === null) this.persistChanges(pendingAtStart);
      done(error);
    });
  }

  /** Those of them that no other sync has made durable meanwhile. */
  private persistChanges(pendingAtStart: readonly DirectoryChange[]): void {
    const covered = this.changes.filter((change) => pendingAtStart.includes(change));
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
   *  directory operation stays with probability `survivalProbability`. Files opened before are dead, syncs under
   *  way never complete. */
  powerCut(random: () => number, survivalProbability = 0.5): void {
    this.crash();
    const names = new Map(this.durableNames);
    for (const change of this.changes) {
      if (random() < survivalProbability) applyChange(names, change);
    }
    for (const inode of new Set(names.values())) applyPowerCut(inode, random, survivalProbability);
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
    const { cached } = this.inodeOf(path);
    this.overwrite(path, at, new Uint8Array([(cached[at] ?? 0) ^ (1 << (bit & 7))]));
  }

  /** Writes past the file system, on the platter and in the page cache: a misdirected write. Never
   *  makes the file longer. */
  overwrite(path: string, position: number, bytes: Uint8Array): void {
    const { cached, durable } = this.inodeOf(path);
    for (const contents of [cached, durable])
      if (position < contents.length)
        contents.set(bytes.subarray(0, contents.length - position), position);
  }

  /** Cuts a file from the outside, durably. */
  truncateFile(path: string, size: number): void {
    const inode = this.inodeOf(path);
    inode.cached = inode.cached.slice(0, size);
    makeDurable(inode);
  }

  /** A copy of what is seen now, all of it durable, as `cp -r` would make it: same names, other
   *  inodes. `schedule`: that of another machine. */
  copy(schedule = this.schedule): FakeDisk {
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
  fork(schedule = this.schedule): FakeDisk {
    const { capacityBytes, inodeCount, names, durableNames, changes } = this;
    const fork = new FakeDisk({ schedule, capacityBytes });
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
  withoutFaults<T>(action: () => T): T {
    this.areFaultsSuspended = true;
    try {
      return action();
    } finally {
      this.areFaultsSuspended = false;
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
    for (const { cached } of inodes) used += cached.length;
    return used;
  }

  /** @internal Takes the fault that strikes this operation, or null. */
  takeFault(operation: DiskFault["operation"], path: string): DiskFailure | null {
    if (this.areFaultsSuspended) return null;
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
export function observeDisk(disk: FakeDisk, { before, synced }: DiskObserver): Disk {
  const overrides: Partial<Disk> = {
    open: (path, create) => {
      const isAllowed = !create || disk.exists(path) || before(path, false);
      const found = isAllowed ? disk : new FakeDisk({ schedule: () => {} });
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
  return Object.assign(Object.create(disk) as Disk, overrides);
}

/** The same disk; `onCrashPoint` is given it as a crash would leave it to the machine: the page cache is
 *  still there. */
export function withCrashPoints(
  disk: FakeDisk,
  onCrashPoint: (crashedDisk: FakeDisk) => void,
): Disk {
  const before = (path: string, isFileSync: boolean): boolean => {
    onCrashPoint(disk.fork());
    // A file keeps the name under which it was opened.
    const name = disk.exists(path) ? path : path.replace("preparing", "log");
    if (isFileSync) onCrashPoint(withFailedSync(disk.fork(), name));
    return true;
  };
  return observeDisk(disk, { before, synced: () => {} });
}

/** A sync that fails forgets what it should have written; the page cache shows it still. */
function withFailedSync(disk: FakeDisk, path: string): FakeDisk {
  disk.faults.push({ operation: "sync", path: "", code: "EIO", after: 0 });
  try {
    disk.open(path, false).fsyncSync();
  } catch (thrown) {
    if (!(thrown instanceof DiskFailure)) throw thrown;
  }
  return disk;
}

class FakeFile implements DiskFile {
  readonly path: string;
  readonly inode: Inode;
  private readonly disk: FakeDisk;
  private readonly observer: DiskObserver;
  private readonly generation: number;
  private closed = false;

  constructor(disk: FakeDisk, inode: Inode, path: string, observer: DiskObserver) {
    this.disk = disk;
    this.inode = inode;
    this.path = path;
    this.observer = observer;
    this.generation = disk.generation;
  }

  size(): number {
    this.checkOpen();
    return this.inode.cached.length;
  }

  readSync(position: number, length: number, into?: Uint8Array): Uint8Array {
    this.checkOpen();
    const error = this.disk.takeFault("read", this.path);
    if (error !== null) throw error;
    const found = this.inode.cached.subarray(position, position + length);
    if (into === undefined) return found.slice();
    into.set(found);
    return into.subarray(0, found.length);
  }

  writeSync(position: number, bytes: Uint8Array): void {
    if (!this.beginOperation()) return;
    const error = this.put(position, bytes);
    if (error !== null) throw error;
  }

  fsyncAsync(done: (error: DiskError | null) => void): void {
    if (this.beginOperation(true)) this.scheduleSync(done);
  }

  writeDurablyAsync(
    position: number,
    bytes: Uint8Array,
    done: (error: DiskError | null) => void,
  ): void {
    if (!this.beginOperation()) return;
    this.scheduleOperation(
      () => this.put(position, bytes),
      (error) => (error === null ? this.scheduleSync(done) : done(error)),
    );
  }

  allocate(size: number): boolean {
    const oldSize = this.size();
    if (!this.beginOperation()) return false;
    const error = this.put(oldSize, new Uint8Array(Math.max(0, size - oldSize)));
    if (error !== null) throw error;
    return true;
  }

  fsyncSync(): void {
    if (!this.beginOperation(true)) return;
    const error = this.completeSync([...this.inode.pending]);
    if (error !== null) throw error;
    this.observer.synced(this.path);
  }

  truncateAsync(size: number): void {
    if (!this.beginOperation()) return;
    this.scheduleOperation(
      () => this.truncate(size),
      () => {},
    );
  }

  close(): void {
    this.closed = true;
    this.disk.openFiles.delete(this);
  }

  private scheduleSync(done: (error: DiskError | null) => void): void {
    const pendingAtStart = [...this.inode.pending];
    this.scheduleOperation(
      () => this.completeSync(pendingAtStart),
      (error) => {
        if (error === null) this.observer.synced(this.path);
        done(error);
      },
    );
  }

  /** What is under way when a file is closed still happens, and nobody is told. */
  private scheduleOperation(
    run: () => DiskFailure | null,
    done: (error: DiskError | null) => void,
  ): void {
    this.disk.schedule(() => {
      if (this.generation !== this.disk.generation) return;
      const error = run();
      if (!this.closed) done(error);
    });
  }

  /** Where there is no room for all, what fits is written; a write that fails has written half. */
  private put(position: number, bytes: Uint8Array): DiskFailure | null {
    const { disk, inode, path } = this;
    const fault = disk.takeFault("write", path);
    const size = inode.cached.length;
    const grows = position + bytes.length > size;
    const free = grows ? disk.capacityBytes - disk.usedBytes() : 0;
    const isFull = grows && position + bytes.length > size + free;
    const fits = isFull ? Math.max(0, size + free - position) : bytes.length;
    const length = fault === null ? fits : fits >> 1;
    if (length > 0) {
      const written = new Uint8Array(bytes.subarray(0, length));
      inode.cached = put(inode.cached, position, written);
      inode.pending.push({ position, bytes: written });
    }
    if (fault !== null) return fault;
    return isFull
      ? new DiskFailure(disk.diskFullCode, path, `no room (${disk.diskFullCode})`)
      : null;
  }

  private truncate(size: number): null {
    const { inode } = this;
    inode.cached = inode.cached.slice(0, size);
    inode.pending.push({ position: size, bytes: null });
    return null;
  }

  /** Makes durable what was written when the sync began, as far as no other one has. A failed sync
   *  forgets its writes: the page cache still shows them and the next sync "succeeds". */
  private completeSync(pendingAtStart: readonly FileChange[]): DiskFailure | null {
    const { inode } = this;
    const covered = inode.pending.filter((change) => pendingAtStart.includes(change));
    inode.pending = inode.pending.filter((change) => !covered.includes(change));
    const error = this.disk.takeFault("sync", this.path);
    if (error !== null) return error;
    for (const { position, bytes } of covered) {
      const { durable } = inode;
      inode.durable = bytes === null ? durable.slice(0, position) : put(durable, position, bytes);
    }
    return null;
  }

  private beginOperation(isSync = false): boolean {
    if (!this.observer.before(this.path, isSync)) return false;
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
  inode.durable = inode.cached.slice();
  inode.pending = [];
}

function applyPowerCut(inode: Inode, random: () => number, survivalProbability: number): void {
  for (const { position, bytes } of inode.pending) {
    if (bytes === null) {
      if (random() < survivalProbability) inode.durable = inode.durable.slice(0, position);
      continue;
    }
    const end = position + bytes.length;
    for (let from = position; from < end;) {
      const to = Math.min(end, (Math.floor(from / SECTOR_BYTES) + 1) * SECTOR_BYTES);
      if (random() < survivalProbability) {
        const survivingEnd =
          random() < TORN_SECTOR_PROBABILITY ? from + Math.floor(random() * (to - from)) : to;
        const sector = bytes.subarray(from - position, survivingEnd - position);
        inode.durable = put(inode.durable, from, sector);
      }
      from = to;
    }
    // A file may have become longer without its bytes: they are zeros then.
    if (random() < survivalProbability / 8)
      inode.durable = put(inode.durable, end, new Uint8Array(0));
  }
  inode.cached = inode.durable.slice();
  inode.pending = [];
}

/** The same with these bytes in it, and zeros in front of them where it ended before. There is room
 *  behind it for more. */
function put(contents: Uint8Array, position: number, bytes: Uint8Array): Uint8Array {
  const size = Math.max(contents.length, position + bytes.length);
  let buffer = contents;
  if (size > contents.buffer.byteLength) {
    buffer = new Uint8Array(Math.max(size, 2 * contents.length));
    buffer.set(contents);
  }
  const longer = new Uint8Array(buffer.buffer, 0, size);
  longer.set(bytes, position);
  return longer;
}
