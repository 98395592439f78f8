/** Simulates a machine that runs one node. The disk of the machine survives process restarts. */

import type { Random } from "../../base/random.ts";
import { messageOf } from "../../base/text.ts";
import type { CallbackRunner, NodeId } from "../../base/types.ts";
import type { NodeEnvironment } from "../../node/environment.ts";
import type { NodeEnd, NodeEvent } from "../../node/events.ts";
import type { RaftNode } from "../../node/node.ts";
import type { TraceListener } from "../../node/recorder/recorder.ts";
import { startNodeIn } from "../../node/start.ts";
import type { NodeOptions } from "../../node/types.ts";
import type { Disk, DiskSpace } from "../../base/os/disk.ts";
import type { LogLimits } from "../../storage/types.ts";
import { SimDisk } from "./disk.ts";
import type { SimNetwork } from "./network.ts";
import { SimProcess, START_WALL_MS } from "./process.ts";
import { entropyOf } from "./random-streams.ts";
import type { Scheduler } from "./scheduler.ts";

/**
 * The reason why a node's process exited by itself. The type "refused" means that it did not start.
 */
export type ProcessExit = NodeEnd | { readonly type: "refused"; readonly text: string };

/** Optional callbacks that report what happens on a simulated machine. */
export interface MachineObserver {
  /** Receives each event that the node on `machine` reports. */
  onEvent?(machine: SimMachine, event: NodeEvent): void;
  /** Receives each event of the node's recorder, without sampling. */
  readonly onTraceEvent?: TraceListener;
  /**
   * Called when the process on `machine` exits by itself or fails to start, but not when it is
   * killed.
   */
  onExit?(machine: SimMachine, exit: ProcessExit): void;
  /**
   * Called after every simulated event of the process on `machine`, so that its state can be
   * checked.
   */
  onStep?(machine: SimMachine): void;
}

/** The settings and dependencies of a `SimMachine`. */
export interface MachineOptions {
  readonly scheduler: Scheduler;
  readonly network: SimNetwork;
  /** The random stream for disk latencies. */
  readonly diskRandom: Random;
  /** The random stream that replaces the operating system's entropy for the node. */
  readonly entropyStream: Random;
  readonly host: string;
  readonly node: Omit<NodeOptions, "onEvent">;
  readonly limits: LogLimits;
  readonly observer: MachineObserver;
  /** Asks the cluster to run pending promise callbacks before the next simulated event. */
  readonly requestMicrotaskFlush: () => void;
}

const MIN_SYNC_MS = 0.1;
const MAX_SYNC_MS = 0.5;

/** A simulated machine with a disk, a clock and at most one running node process. */
export class SimMachine {
  readonly id: NodeId;
  readonly host: string;
  /**
   * The clock rate of the next process that starts. A rate of 2 runs twice as fast as simulated
   * time.
   */
  clockRate = 1;
  /** The wall-clock time at simulated time 0, for the next process that starts. */
  wallClockOffsetMs = START_WALL_MS;
  /** The source of the election timeouts of the next process, or undefined for random timeouts. */
  electionRandom: Random | undefined;
  /** The time that each sync takes in addition to the usual fraction of a millisecond. */
  syncDelayMs = 0;
  /** The options in which the next process differs from the cluster's other nodes. */
  readonly overrides: {
    -readonly [K in "services" | "version" | "peers" | "key"]?: NodeOptions[K];
  } = {};
  /** The running process, or null if the machine has none. */
  process: SimProcess | null = null;
  /** The node inside the running process. Null if no process runs or the node is still starting. */
  node: RaftNode | null = null;
  /**
   * The reason why the last process exited by itself or failed to start. `start` resets it to null.
   */
  lastExit: ProcessExit | null = null;
  protected readonly options: MachineOptions;
  readonly #disk = new SimDisk((run) => {
    const { scheduler, diskRandom } = this.options;
    const syncMs = MIN_SYNC_MS + diskRandom() * (MAX_SYNC_MS - MIN_SYNC_MS);
    this.process?.at(scheduler.nowMs + syncMs + this.syncDelayMs, run);
  });
  /**
   * The process that was asked to shut down. A shutdown advances through promises, so pending
   * promise callbacks must run after each event of this process.
   */
  #stopping: SimProcess | null = null;

  constructor(options: MachineOptions) {
    this.options = options;
    this.id = options.node.id;
    this.host = options.host;
  }

  /** Whether the machine has a live process, even if that process is paused. */
  get running(): boolean {
    return this.process?.alive === true;
  }

  /**
   * Starts a node process unless one is running. A failed start is reported later through `onExit`.
   */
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
      ...this.overrides,
      ...(observer.onTraceEvent && { onTraceEvent: observer.onTraceEvent }),
      onEvent: (event) => {
        if (event.type === "stop requested") this.#stopping = process;
        if (event.type !== "trace") requestMicrotaskFlush();
        if (process.alive) observer.onEvent?.(this, event);
      },
    };
    requestMicrotaskFlush();
    const createEnvironment = (callbackRunner: CallbackRunner): NodeEnvironment => {
      process.callbackRunner = callbackRunner;
      return this.#environment(process);
    };
    startNodeIn(createEnvironment, options).then(
      (node) => {
        if (!process.alive) return;
        this.node = node;
        void node.ended.then((exit) => this.#handleExit(process, exit));
      },
      (error: unknown) => {
        const text = messageOf(error);
        this.#handleExit(process, { type: "refused", text });
      },
    );
  }

  /** Asks the node to shut down gracefully, as SIGTERM does. */
  stop(): void {
    this.options.requestMicrotaskFlush();
    this.#stopping = this.process;
    void this.node?.stop();
  }

  /** Kills the process immediately, as SIGKILL does. Data that it has written stays on the disk. */
  kill(): void {
    if (this.process === null) return;
    this.process.exit();
    this.options.network.closeSocketsOf(this.process);
    this.process = null;
    this.node = null;
  }

  /** Kills the process as a power cut does, which also loses the writes that are not synced. */
  powerOff(): void {
    this.kill();
    this.#disk.discardUnsyncedWrites();
  }

  /**
   * Returns the disk for a process that is starting. The tests override this to inject disk faults.
   */
  protected openDisk(_process: SimProcess): Disk {
    return this.#disk;
  }

  /** Returns the size and free space of the disk, or null if disk space is not simulated. */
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
      electionRandom: this.electionRandom,
      userHost: `ana@lab-${this.id}`,
      localHosts: () => [host],
      cpuTimeMs: () => 0,
      datagramSizeLimits: (mtuBytes) => () => mtuBytes ?? 1_200,
      storage: {
        unsupportedReasonOf: () => null,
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
