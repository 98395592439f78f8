/** A machine that runs one node: its disk outlives its processes. */

import type { Random } from "../base/random.ts";
import type { CallbackRunner, NodeId } from "../base/types.ts";
import type { NodeEnvironment } from "../node/environment.ts";
import type { NodeEnd, NodeEvent } from "../node/events.ts";
import type { RaftNode } from "../node/node.ts";
import { startNodeIn } from "../node/start.ts";
import type { NodeOptions } from "../node/types.ts";
import type { Disk, DiskSpace } from "../os/disk.ts";
import type { LogLimits } from "../storage/types.ts";
import { SimDisk } from "./disk.ts";
import type { SimNetwork } from "./network.ts";
import { SimProcess } from "./process.ts";
import { entropyOf } from "./random-streams.ts";
import type { Scheduler } from "./scheduler.ts";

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
