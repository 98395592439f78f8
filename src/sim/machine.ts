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
import type { Network } from "./network.ts";
import { entropyOf } from "./random-streams.ts";
import { Life, type Schedule } from "./schedule.ts";

/** How a process ended by itself. */
export type ProcessEnd = NodeEnd | { readonly type: "refused"; readonly text: string };

/** What looks on at a machine. */
export interface MachineWatcher {
  onEvent?(machine: Machine, event: NodeEvent): void;
  /** Its process ended by itself, or did not start. */
  onEnd?(machine: Machine, end: ProcessEnd): void;
  /** After each event of its process: the moment to look at it. */
  onTurn?(machine: Machine): void;
}

export interface MachineOptions {
  readonly schedule: Schedule;
  readonly network: Network;
  /** Latencies of the disk. */
  readonly diskRandom: Random;
  /** The node's own entropy. */
  readonly entropyStream: Random;
  readonly host: string;
  readonly node: Omit<NodeOptions, "onEvent">;
  readonly limits: LogLimits;
  readonly watcher: MachineWatcher;
  /** Something went on that only promises know: they must be let run. */
  readonly onPromise: () => void;
}

const SYNC_MS_MIN = 0.1;
const SYNC_MS_MAX = 0.5;

export class Machine {
  readonly id: NodeId;
  readonly host: string;
  /** The clock of the next process: its rate, and how far the wall clock is ahead. */
  clockRate = 1;
  wallAheadMs = 1_700_000_000_000;
  /** The running process; null: none. */
  life: Life | null = null;
  /** Null while it starts. */
  process: RaftNode | null = null;
  /** Why the last process ended by itself, or did not start. */
  ended: ProcessEnd | null = null;
  protected readonly options: MachineOptions;
  readonly #disk = new SimulatedDisk((run) => {
    const { schedule, diskRandom } = this.options;
    const syncMs = SYNC_MS_MIN + diskRandom() * (SYNC_MS_MAX - SYNC_MS_MIN);
    this.life?.at(schedule.nowMs + syncMs, run);
  });
  /** The process that was asked to stop: what it does now goes on by promises. */
  #stopping: Life | null = null;

  constructor(options: MachineOptions) {
    this.options = options;
    this.id = options.node.id;
    this.host = options.host;
  }

  get running(): boolean {
    return this.life?.alive === true;
  }

  /** Starts a process; whether it stays shows later. */
  start(): void {
    if (this.running) return;
    const { schedule, watcher, onPromise } = this.options;
    this.ended = null;
    this.process = null;
    const life = new Life(schedule, this.clockRate, this.wallAheadMs, () => {
      if (this.#stopping === life) onPromise();
      watcher.onTurn?.(this);
    });
    this.life = life;
    const options: NodeOptions = {
      ...this.options.node,
      onEvent: (event) => {
        if (event.type === "stop requested") this.#stopping = life;
        if (event.type !== "trace") onPromise();
        if (life.alive) watcher.onEvent?.(this, event);
      },
    };
    onPromise();
    const envOf = (enter: CallbackRunner): NodeEnvironment => {
      life.enter = enter;
      return this.#environment(life);
    };
    startNodeIn(envOf, options).then(
      (process) => {
        if (!life.alive) return;
        this.process = process;
        void process.ended.then((end) => this.#over(life, end));
      },
      (error: unknown) => {
        const text = error instanceof Error ? error.message : String(error);
        this.#over(life, { type: "refused", text });
      },
    );
  }

  /** Asks the process to stop, as SIGTERM does. */
  stop(): void {
    this.options.onPromise();
    this.#stopping = this.life;
    void this.process?.stop();
  }

  /** SIGKILL: what was written stays. */
  kill(): void {
    if (this.life === null) return;
    this.life.alive = false;
    this.options.network.forget(this.life);
    this.life = null;
    this.process = null;
  }

  /** As the process that starts now sees it. */
  protected openDisk(_life: Life): Disk {
    return this.#disk;
  }

  /** Null: nobody looks. */
  protected space(): DiskSpace | null {
    return null;
  }

  #over(life: Life, end: ProcessEnd): void {
    if (this.life !== life || !life.alive) return;
    this.ended = end;
    this.kill();
    this.options.watcher.onEnd?.(this, end);
  }

  #environment(life: Life): NodeEnvironment {
    const { network, entropyStream, host, limits } = this.options;
    const disk = this.openDisk(life);
    return {
      ...network.around(life, host, entropyOf(entropyStream)),
      clock: life.clock,
      userHost: `ana@lab-${this.id}`,
      localHosts: () => [host],
      cpuTimeMs: () => 0,
      datagramSizeLimits: (mtuBytes) => () => mtuBytes ?? 1_200,
      storage: {
        lock: () => ({ ok: true, lock: { updateHolder() {}, release() {}, abandon() {} } }),
        openDisk: () => disk,
        isNetworkDisk: () => false,
        queryDiskSpace: (_, done) => done(this.space()),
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
interface Content {
  readonly number: number;
  bytes: Uint8Array;
}

/** Runs it once the disk has done something, if the process still lives. */
type Soon = (run: () => void) => void;
type Done = (error: DiskError | null) => void;

export class SimulatedDisk implements Disk {
  readonly #files = new Map<string, Content>();
  readonly #soon: Soon;
  #made = 0;

  constructor(soon: Soon) {
    this.#soon = soon;
  }

  open(path: string, create: boolean): DiskFile {
    if (create && !this.exists(path))
      this.#files.set(path, { number: ++this.#made, bytes: new Uint8Array(0) });
    return new SimulatedFile(path, this.#find(path), this.#soon);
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
    const content = this.#find(from);
    this.#files.delete(from);
    this.#files.set(to, content);
  }

  syncDirectory(): void {}

  syncDirectoryAsync(done: Done): void {
    this.#soon(() => done(null));
  }

  fileId(path: string, birth: boolean): string | null {
    const content = this.#files.get(path);
    return content === undefined ? null : `${content.number}${birth ? ":1" : ""}`;
  }

  modifiedMs(): null {
    return null;
  }

  #find(path: string): Content {
    const content = this.#files.get(path);
    if (content === undefined) throw new DiskFailure("ENOENT", path, "no such file");
    return content;
  }
}

class SimulatedFile implements DiskFile {
  readonly path: string;
  readonly #content: Content;
  readonly #soon: Soon;
  #isClosed = false;

  constructor(path: string, content: Content, soon: Soon) {
    this.path = path;
    this.#content = content;
    this.#soon = soon;
  }

  size(): number {
    return this.#opened().bytes.length;
  }

  readSync(position: number, length: number, into?: Uint8Array): Uint8Array {
    const found = this.#opened().bytes.subarray(position, position + length);
    if (into === undefined) return found.slice();
    into.set(found);
    return into.subarray(0, found.length);
  }

  writeSync(position: number, bytes: Uint8Array): void {
    put(this.#opened(), position, bytes);
  }

  fsyncAsync(done: Done): void {
    this.#change(() => {}, done);
  }

  writeDurablyAsync(position: number, bytes: Uint8Array, done: Done): void {
    this.#change((content) => put(content, position, bytes), done);
  }

  allocate(size: number): boolean {
    put(this.#opened(), this.size(), new Uint8Array(Math.max(0, size - this.size())));
    return true;
  }

  fsyncSync(): void {
    this.#opened();
  }

  truncateAsync(size: number): void {
    this.#change(
      (content) => (content.bytes = content.bytes.slice(0, size)),
      () => {},
    );
  }

  close(): void {
    this.#isClosed = true;
  }

  /** What is under way when a file is closed still happens, and nobody is told. */
  #change(change: (content: Content) => unknown, done: Done): void {
    const content = this.#opened();
    this.#soon(() => {
      change(content);
      if (!this.#isClosed) done(null);
    });
  }

  #opened(): Content {
    if (this.#isClosed) throw new DiskFailure("EBADF", this.path, "it is closed");
    return this.#content;
  }
}

function put(content: Content, position: number, bytes: Uint8Array): void {
  if (bytes.length === 0) return;
  const end = position + bytes.length;
  if (end > content.bytes.length) {
    const longer = new Uint8Array(end);
    longer.set(content.bytes);
    content.bytes = longer;
  }
  content.bytes.set(bytes, position);
}
