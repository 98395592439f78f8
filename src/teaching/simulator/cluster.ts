/** Assembles a simulated cluster from machines, clients and a network, and runs its events. */

import { DISCOVERY_PORT } from "../../base/hosts.ts";
import type { Random } from "../../base/random.ts";
import type { MonotonicMs, NodeId } from "../../base/types.ts";
import type { ClientOptions } from "../../client/options.ts";
import { CURRENT_FORMAT, formatToVersion } from "../../formats/format.ts";
import type { RaftTimings } from "../../raft/types.ts";
import type { LogLimits } from "../../storage/types.ts";
import { generateKey, unauthenticatedKey, type ClusterKey } from "../../network/transport/key.ts";
import { SimClient } from "./client.ts";
import { Fingerprint } from "./fingerprint.ts";
import { SimMachine, type MachineOptions, type MachineObserver } from "./machine.ts";
import { type LinkQuality, SimNetwork, type NetworkFault } from "./network.ts";
import { createRandomStream, entropyOf } from "./random-streams.ts";
import { Scheduler } from "./scheduler.ts";

const CLUSTER_NAME = "sim";

/** The settings of a simulated cluster. Two runs with the same plan behave identically. */
export interface ClusterPlan {
  readonly seed: number;
  /** The number of initial members. Their IDs are 1 to `nodes`. */
  readonly nodes: number;
  readonly timings: RaftTimings;
  /** The default delay and fault rates of every network link. */
  readonly linkQuality: LinkQuality;
  readonly limits: LogLimits;
  /** The size of the largest datagram that a node sends, in bytes. */
  readonly maxDatagramBytes: number;
  /**
   * The receive buffer size of every socket, in bytes. Flow control windows depend on this size.
   */
  readonly receiveBufferBytes: number;
  /** Whether the nodes emit trace events that describe their actions and Raft messages. */
  readonly verbose: boolean;
}

/** The part of a `ClusterPlan` that keeps files and buffers small, so that nodes start quickly. */
export const SMALL_CLUSTER_SETTINGS = {
  limits: {
    minSegmentBytes: 65_536,
    maxSegmentBytes: 1_048_576,
    maxCacheBytes: 1_048_576,
    cachePageBytes: 65_536,
    maxSessions: 1_024,
  },
  maxDatagramBytes: 1_200,
  receiveBufferBytes: 1_048_576,
  verbose: false,
} as const;

/** Optional callbacks that report what happens in a simulated cluster. */
export interface ClusterObserver extends MachineObserver {
  /**
   * Receives a readable description of a major fault, such as a crash, or of a recovery from one.
   */
  onLog?(message: string): void;
  /**
   * Receives each fault that affects a single datagram. `link` has the form "FROM_HOST>TO_HOST".
   */
  onDatagramFault?(fault: NetworkFault, link: string, datagram: Uint8Array): void;
}

/** A cluster of real nodes that run on a simulated clock, network and disks. */
export class SimCluster {
  readonly plan: ClusterPlan;
  readonly scheduler = new Scheduler();
  readonly network: SimNetwork;
  readonly key: ClusterKey;
  /**
   * The machines by node ID. The initial members exist from the start, and `addMachine` adds more.
   */
  readonly machines = new Map<NodeId, SimMachine>();
  readonly clients: SimClient[] = [];
  readonly fingerprint = new Fingerprint();
  /** The number of faults that affected a whole machine or link, such as crashes, by kind. */
  readonly majorFaults = new Map<string, number>();
  /** The number of faults that affected a single datagram, sync, call or client, by kind. */
  readonly minorFaults = new Map<string, number>();
  readonly #observer: ClusterObserver;
  #hasPendingMicrotasks = true;

  /** @param hasKey - Whether the cluster has a secret key. By default, it is unauthenticated. */
  constructor(plan: ClusterPlan, observer: ClusterObserver = {}, hasKey = false) {
    this.plan = plan;
    this.key = hasKey
      ? generateKey(CLUSTER_NAME, entropyOf(this.randomStream("cluster key")))
      : unauthenticatedKey(CLUSTER_NAME);
    this.#observer = observer;
    const { scheduler, fingerprint } = this;
    this.network = new SimNetwork(scheduler, this.randomStream("network"), {
      requestMicrotaskFlush: () => this.#requestMicrotaskFlush(),
      onFault: (fault, link, datagram) => {
        this.recordFault(fault);
        observer.onDatagramFault?.(fault, link, datagram);
      },
      onArrival: (_from, _to, datagram) => {
        fingerprint.add(scheduler.nowMs);
        fingerprint.addDatagram(datagram);
      },
    });
    this.network.quality = plan.linkQuality;
    this.network.receiveBufferBytes = plan.receiveBufferBytes;
    for (let id = 1; id <= plan.nodes; id++) this.addMachine(id);
  }

  /** The current simulated time. */
  get nowMs(): MonotonicMs {
    return this.scheduler.nowMs;
  }

  /** Creates the random number stream that belongs to the seed of this run and to `name`. */
  randomStream(name: string): Random {
    return createRandomStream(this.plan.seed, name);
  }

  /** Adds a machine for node `id` at the address 10.0.0.ID. The machine is not started. */
  addMachine(id: NodeId): SimMachine {
    const machine = this.createMachine(this.machineOptions(id, `10.0.0.${id}`, this.key));
    this.machines.set(id, machine);
    return machine;
  }

  /** Creates a machine. The tests override this method to use machines with faulty disks. */
  protected createMachine(options: MachineOptions): SimMachine {
    return new SimMachine(options);
  }

  /** Returns the settings of a machine that runs node `id` at the address `host`. */
  protected machineOptions(id: NodeId, host: string, key: ClusterKey): MachineOptions {
    const { plan, scheduler, network } = this;
    return {
      scheduler,
      network,
      host,
      diskRandom: this.randomStream(`disk ${host}`),
      entropyStream: this.randomStream(`dice ${host}`),
      node: {
        id,
        initialVoters: Array.from({ length: plan.nodes }, (_, at) => at + 1),
        hasExplicitVoters: false,
        key,
        peers: [],
        dataDir: `/raft/${id}`,
        hasCustomDataDir: false,
        listen: null,
        port: null,
        loopbackOnly: false,
        // The simulated clients have machines of their own.
        isInsecure: true,
        mtuBytes: plan.maxDatagramBytes,
        timings: plan.timings,
        multicastPort: DISCOVERY_PORT,
        verbose: plan.verbose,
        executable: "raft",
        version: formatToVersion(CURRENT_FORMAT),
      },
      limits: plan.limits,
      observer: this.#observer,
      requestMicrotaskFlush: () => this.#requestMicrotaskFlush(),
    };
  }

  /**
   * Adds a client process.
   *
   * @param host - The address of the client. Pass the address of a node to run the client on that
   *   node's machine. By default, the client gets a machine of its own.
   */
  addClient(options: Partial<ClientOptions> = {}, host?: string): SimClient {
    const number = this.clients.length + 1;
    const simClient = new SimClient({
      scheduler: this.scheduler,
      network: this.network,
      random: this.randomStream(`customer ${number}`),
      host: host ?? `10.0.1.${number}`,
      client: { key: this.key, ...options },
      requestMicrotaskFlush: () => this.#requestMicrotaskFlush(),
    });
    this.clients.push(simClient);
    return simClient;
  }

  /**
   * Counts an injected fault. A fault with a `message` counts as major, and the message is logged.
   * A fault without a message counts as minor.
   */
  recordFault(fault: string, message?: string): void {
    const counts = message === undefined ? this.minorFaults : this.majorFaults;
    counts.set(fault, (counts.get(fault) ?? 0) + 1);
    if (message !== undefined) this.log(message);
  }

  /** Passes a readable description of an event to the observer's `onLog` callback. */
  log(message: string): void {
    this.#observer.onLog?.(message);
  }

  /**
   * Runs events until `isDone` returns true or the simulated time reaches `untilMs`. Calls `isDone`
   * after every event.
   */
  async run(untilMs: MonotonicMs, isDone: () => boolean = () => false): Promise<void> {
    for (;;) {
      if (this.#hasPendingMicrotasks) await this.#flushMicrotasks();
      if (isDone()) return;
      if (this.scheduler.nextEventMs() > untilMs) return this.scheduler.advanceTo(untilMs);
      this.scheduler.step();
    }
  }

  /** Kills all nodes and clients, so that their remaining events have no effect. */
  shutDown(): void {
    for (const machine of this.machines.values()) machine.kill();
    for (const simClient of this.clients) simClient.kill();
  }

  #requestMicrotaskFlush(): void {
    this.#hasPendingMicrotasks = true;
  }

  /**
   * Runs the callbacks of the promises that the last simulated event resolved.
   *
   * Sixteen microtask rounds are enough for every promise chain in the code. A longer chain would
   * continue after a later event, and would do so identically in every run.
   */
  async #flushMicrotasks(): Promise<void> {
    this.#hasPendingMicrotasks = false;
    for (let round = 0; round < 16; round++) await Promise.resolve();
  }
}
