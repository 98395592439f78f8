/**
 * Provides the in-memory disk of `raft simulate`. This disk never fails, but a power cut undoes the
 * writes that are not synced yet. The tests use a disk that also fails and tears writes
 * (test/support/storage/fake-disk.ts).
 */

import { type Disk, type DiskError, DiskFailure, type DiskFile } from "../../base/os/disk.ts";

/** The contents and the inode number of a file. Both stay the same if the file is renamed. */
interface Inode {
  readonly number: number;
  bytes: Uint8Array;
  /** The bytes that each unsynced write has replaced, oldest write first. */
  readonly unsynced: Set<{ readonly position: number; readonly replaced: Uint8Array }>;
}

/** Runs a callback after the simulated disk latency, unless the process has died by then. */
type ScheduleCompletion = (run: () => void) => void;

type CompletionCallback = (error: DiskError | null) => void;

/** An in-memory directory whose files survive process restarts and whose syncs take time. */
export class SimDisk implements Disk {
  readonly #files = new Map<string, Inode>();
  readonly #scheduleCompletion: ScheduleCompletion;
  #inodeCount = 0;

  constructor(scheduleCompletion: ScheduleCompletion) {
    this.#scheduleCompletion = scheduleCompletion;
  }

  open(path: string, create: boolean): DiskFile {
    if (create && !this.exists(path))
      this.#files.set(path, {
        number: ++this.#inodeCount,
        bytes: new Uint8Array(0),
        unsynced: new Set(),
      });
    return new SimFile(path, this.#find(path), this.#scheduleCompletion);
  }

  list(): readonly string[] {
    return [...this.#files.keys()].sort();
  }

  exists(path: string): boolean {
    return this.#files.has(path);
  }

  remove(path: string): void {
    this.#find(path);
    this.#files.delete(path);
  }

  rename(from: string, to: string): void {
    const inode = this.#find(from);
    this.#files.delete(from);
    this.#files.set(to, inode);
  }

  syncDirectory(): void {}

  syncDirectoryAsync(done: CompletionCallback): void {
    this.#scheduleCompletion(() => done(null));
  }

  fileId(path: string, birth: boolean): string | null {
    const inode = this.#files.get(path);
    return inode === undefined ? null : `${inode.number}${birth ? ":1" : ""}`;
  }

  modifiedMs(): null {
    return null;
  }

  /** Undoes every write that is not synced. Bytes that such a write has added become zeros. */
  discardUnsyncedWrites(): void {
    for (const { bytes, unsynced } of this.#files.values()) {
      for (const { position, replaced } of [...unsynced].reverse())
        if (position < bytes.length)
          bytes.set(replaced.subarray(0, bytes.length - position), position);
      unsynced.clear();
    }
  }

  #find(path: string): Inode {
    const inode = this.#files.get(path);
    if (inode === undefined) throw new DiskFailure("ENOENT", path, "no such file");
    return inode;
  }
}

class SimFile implements DiskFile {
  readonly path: string;
  readonly #inode: Inode;
  readonly #scheduleCompletion: ScheduleCompletion;
  #isClosed = false;

  constructor(path: string, inode: Inode, scheduleCompletion: ScheduleCompletion) {
    this.path = path;
    this.#inode = inode;
    this.#scheduleCompletion = scheduleCompletion;
  }

  size(): number {
    return this.#requireOpen().bytes.length;
  }

  readSync(position: number, length: number, into?: Uint8Array): Uint8Array {
    const found = this.#requireOpen().bytes.subarray(position, position + length);
    if (into === undefined) return found.slice();
    into.set(found);
    return into.subarray(0, found.length);
  }

  writeSync(position: number, bytes: Uint8Array): void {
    const inode = this.#requireOpen();
    const replaced = new Uint8Array(bytes.length);
    replaced.set(inode.bytes.subarray(position, position + bytes.length));
    inode.unsynced.add({ position, replaced });
    writeAt(inode, position, bytes);
  }

  fsyncAsync(done: CompletionCallback): void {
    const covered = [...this.#requireOpen().unsynced];
    this.#applyAsync(({ unsynced }) => covered.forEach((write) => unsynced.delete(write)), done);
  }

  writeDurablyAsync(position: number, bytes: Uint8Array, done: CompletionCallback): void {
    this.#applyAsync((inode) => writeAt(inode, position, bytes), done);
  }

  allocate(size: number): boolean {
    writeAt(this.#requireOpen(), this.size(), new Uint8Array(Math.max(0, size - this.size())));
    return true;
  }

  fsyncSync(): void {
    this.#requireOpen().unsynced.clear();
  }

  truncateAsync(size: number): void {
    this.#applyAsync(
      (inode) => (inode.bytes = inode.bytes.slice(0, size)),
      () => {},
    );
  }

  close(): void {
    this.#isClosed = true;
  }

  /**
   * Applies `change` to the file after the simulated disk latency. If the file is closed in the
   * meantime, the change still happens, but `done` is not called.
   */
  #applyAsync(change: (inode: Inode) => unknown, done: CompletionCallback): void {
    const inode = this.#requireOpen();
    this.#scheduleCompletion(() => {
      change(inode);
      if (!this.#isClosed) done(null);
    });
  }

  #requireOpen(): Inode {
    if (this.#isClosed) throw new DiskFailure("EBADF", this.path, "it is closed");
    return this.#inode;
  }
}

function writeAt(inode: Inode, position: number, bytes: Uint8Array): void {
  if (bytes.length === 0) return;
  const end = position + bytes.length;
  if (end > inode.bytes.length) {
    const grown = new Uint8Array(end);
    grown.set(inode.bytes);
    inode.bytes = grown;
  }
  inode.bytes.set(bytes, position);
}
