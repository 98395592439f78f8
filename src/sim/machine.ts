/** A machine that runs one node: its disk outlives its processes. */

import type { Random } from "../base/random.ts";
import type { CallbackRunner, NodeId } from "../base/types.ts";
import type { NodeEnvironment } from "../node/environment.ts";
import type { NodeEnd, NodeEvent } from "../node/events.ts";
import type { RaftNode } from "../node/node.ts";
import { startNodeIn } from "../node/start.ts";
import type { NodeOptions } from "../node/types.ts";
import {
  type Disk,
  type DiskError,
  DiskFailure,
  type DiskFile,
  type DiskSpace,
} from "../os/disk.ts";
import type { LogLimits } from "../storage/types.ts";
import type { SimNetwork } from "./network.ts";
import { entropyOf } from "./random-streams.ts";
import { SimProcess, type Scheduler } from "./schedule.ts";

/** How a process ended by itself. */
export type ProcessExit = NodeEnd | { readonly type: "refused"; readonly text: string };

/** What looks on at a machine. */
export interface MachineObserver {
  onEvent?(machine: SimMachine, event: NodeEvent): void;
  /** Its process ended by itself, or did not start. */
  onExit?(machine: SimMachine, exit: ProcessExit): void;
  /** After each event of its process: the moment to look at it. */
  onStep?(machine: SimMachine): void;
}

export interface MachineOptions {
  readonly scheduler: Scheduler;
  readonly network: SimNetwork;
  /** Latencies of the disk. */
  readonly diskRandom: Random;
  /** The node's own entropy. */
  readonly entropyStream: Random;
  readonly host: string;
  readonly node: Omit<NodeOptions, "onEvent">;
  readonly limits: LogLimits;
  readonly observer: MachineObserver;
  /** Something went on that only promises know: they must be let run. */
  readonly requestMicrotaskFlush: () => void;
}

const MIN_SYNC_MS = 0.1;
const MAX_SYNC_MS = 0.5;

export class SimMachine {
  readonly id: NodeId;
  readonly host: string;
  /** The clock of the next process: its rate, and how far the wall clock is ahead. */
  clockRate = 1;
  wallClockOffsetMs = 1_700_000_000_000;
  /** The running process; null: none. */
  process: SimProcess | null = null;
  /** Null while it starts. */
  node: RaftNode | null = null;
  /** Why the last process ended by itself, or did not start. */
  lastExit: ProcessExit | null = null;
  protected readonly options: MachineOptions;
  readonly #disk = new SimDisk((run) => {
    const { scheduler, diskRandom } = this.options;
    const syncMs = MIN_SYNC_MS + diskRandom() * (MAX_SYNC_MS - MIN_SYNC_MS);
    this.process?.at(scheduler.nowMs + syncMs, run);
  });
  /** The process that was asked to stop: what it does now goes on by promises. */
  #stopping: SimProcess | null = null;

  constructor(options: MachineOptions) {
    this.options = options;
    this.id = options.node.id;
    this.host = options.host;
  }

  get running(): boolean {
    return this.process?.alive === true;
  }

  /** Starts a process; whether it stays shows later. */
  start(): void {
    if (this.running) return;
    const { scheduler, observer, requestMicrotaskFlush } = this.options;
    this.lastExit = null;
    this.node = null;
    const process = new SimProcess(scheduler, this.clockRate, this.wallClockOffsetMs, () => {
      if (this.#stopping === process) requestMicrotaskFlush();
      observer.onStep?.(this);
    });
    this.process = process;
    const options: NodeOptions = {
      ...this.options.node,
      onEvent: (event) => {
        if (event.type === "stop requested") this.#stopping = process;
        if (event.type !== "trace") requestMicrotaskFlush();
        if (process.alive) observer.onEvent?.(this, event);
      },
    };
    requestMicrotaskFlush();
    const createEnvironment = (enter: CallbackRunner): NodeEnvironment => {
      process.callbackRunner = enter;
      return this.#environment(process);
    };
    startNodeIn(createEnvironment, options).then(
      (node) => {
        if (!process.alive) return;
        this.node = node;
        void node.ended.then((exit) => this.#handleExit(process, exit));
      },
      (error: unknown) => {
        const text = error instanceof Error ? error.message : String(error);
        this.#handleExit(process, { type: "refused", text });
      },
    );
  }

  /** Asks the process to stop, as SIGTERM does. */
  stop(): void {
    this.options.requestMicrotaskFlush();
    this.#stopping = this.process;
    void this.node?.stop();
  }

  /** SIGKILL: what was written stays. */
  kill(): void {
    if (this.process === null) return;
    this.process.alive = false;
    this.options.network.closeSocketsOf(this.process);
    this.process = null;
    this.node = null;
  }

  /** As the process that starts now sees it. */
  protected openDisk(_process: SimProcess): Disk {
    return this.#disk;
  }

  /** Null: nobody looks. */
  protected diskSpace(): DiskSpace | null {
    return null;
  }

  #handleExit(process: SimProcess, exit: ProcessExit): void {
    if (this.process !== process || !process.alive) return;
    this.lastExit = exit;
    this.kill();
    this.options.observer.onExit?.(this, exit);
  }

  #environment(process: SimProcess): NodeEnvironment {
    const { network, entropyStream, host, limits } = this.options;
    const disk = this.openDisk(process);
    return {
      ...network.environmentFor(process, host, entropyOf(entropyStream)),
      clock: process.clock,
      userHost: `ana@lab-${this.id}`,
      localHosts: () => [host],
      cpuTimeMs: () => 0,
      datagramSizeLimits: (mtuBytes) => () => mtuBytes ?? 1_200,
      storage: {
        lock: () => ({ ok: true, lock: { updateHolder() {}, release() {}, abandon() {} } }),
        openDisk: () => disk,
        isNetworkDisk: () => false,
        queryDiskSpace: (_, done) => done(this.diskSpace()),
        limits,
        syncProblem: null,
      },
    };
  }
}

// ---------------------------------------------------------------------------------------------
// Its disk: what one process writes is there for the next one, and a sync takes its time. It never
// fails and forgets nothing, for `raft simulate` kills processes and cuts no power; the disk of the
// tests does both (test/support/storage/fake-disk.ts).

/** A file apart from its name. */
interface Inode {
  readonly number: number;
  bytes: Uint8Array;
}

/** Runs it once the disk has done something, if the process still lives. */
type ScheduleCompletion = (run: () => void) => void;
type CompletionCallback = (error: DiskError | null) => void;

export class SimDisk implements Disk {
  readonly #files = new Map<string, Inode>();
  readonly #scheduleCompletion: ScheduleCompletion;
  #inodeCount = 0;

  constructor(scheduleCompletion: ScheduleCompletion) {
    this.#scheduleCompletion = scheduleCompletion;
  }

  open(path: string, create: boolean): DiskFile {
    if (create && !this.exists(path))
      this.#files.set(path, { number: ++this.#inodeCount, bytes: new Uint8Array(0) });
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

  #find(path: string): Inode {
    const inode = this.#files.get(path);
    if (inode === undefined) throw new DiskFailure("ENOENT", path, "no such file");
    return inode;
  }
}

class SimFile implements DiskFile {
  readonly path: string;
  readonly #inode: Inode;
  readonly #soon: ScheduleCompletion;
  #isClosed = false;

  constructor(path: string, inode: Inode, scheduleCompletion: ScheduleCompletion) {
    this.path = path;
    this.#inode = inode;
    this.#soon = scheduleCompletion;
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
    writeAt(this.#requireOpen(), position, bytes);
  }

  fsyncAsync(done: CompletionCallback): void {
    this.#applyAsync(() => {}, done);
  }

  writeDurablyAsync(position: number, bytes: Uint8Array, done: CompletionCallback): void {
    this.#applyAsync((inode) => writeAt(inode, position, bytes), done);
  }

  allocate(size: number): boolean {
    writeAt(this.#requireOpen(), this.size(), new Uint8Array(Math.max(0, size - this.size())));
    return true;
  }

  fsyncSync(): void {
    this.#requireOpen();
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

  /** What is under way when a file is closed still happens, and nobody is told. */
  #applyAsync(change: (inode: Inode) => unknown, done: CompletionCallback): void {
    const content = this.#requireOpen();
    this.#soon(() => {
      change(content);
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
  const exit = position + bytes.length;
  if (exit > inode.bytes.length) {
    const grown = new Uint8Array(exit);
    grown.set(inode.bytes);
    inode.bytes = grown;
  }
  inode.bytes.set(bytes, position);
}
