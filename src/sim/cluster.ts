/** A simulated cluster: machines, the network between them, and everything that chance decides,
 *  each concern from a stream of its own. */

import { DISCOVERY_PORT } from "../base/hosts.ts";
import type { Random } from "../base/random.ts";
import type { MonotonicMs, NodeId } from "../base/types.ts";
import type { ClientOptions } from "../client/options.ts";
import type { RaftTimings } from "../raft/types.ts";
import type { LogLimits } from "../storage/types.ts";
import { unauthenticatedKey, type ClusterKey } from "../transport/key.ts";
import { SimClient } from "./client.ts";
import { Fingerprint } from "./fingerprint.ts";
import { SimMachine, type MachineOptions, type MachineObserver } from "./machine.ts";
import { type LinkQuality, SimNetwork, type NetworkFault } from "./network.ts";
import { createRandomStream } from "./random-streams.ts";
import { Scheduler } from "./scheduler.ts";

const CLUSTER_NAME = "sim";

/** What a cluster is made of: everything that is chosen before it starts. */
export interface ClusterPlan {
  readonly seed: number;
  /** Founders: ids 1 to this. */
  readonly nodes: number;
  readonly timings: RaftTimings;
  readonly linkQuality: LinkQuality;
  readonly limits: LogLimits;
  /** The largest datagram of nodes, bytes. */
  readonly maxDatagramBytes: number;
  /** The receive buffer of every socket, bytes: windows follow from it. */
  readonly receiveBufferBytes: number;
  /** Nodes tell what they do, for a transcript. */
  readonly verbose: boolean;
}

/** What looks on while a cluster runs. */
export interface ClusterObserver extends MachineObserver {
  /** One fault of the many, as a sentence. Datagrams' faults are only counted. */
  onLog?(message: string): void;
  /** A fault of one datagram on a directed link, "from>to" by host. */
  onDatagramFault?(fault: NetworkFault, link: string, datagram: Uint8Array): void;
}

export class SimCluster {
  readonly plan: ClusterPlan;
  readonly scheduler = new Scheduler();
  readonly network: SimNetwork;
  readonly key: ClusterKey = unauthenticatedKey(CLUSTER_NAME);
  /** By id. Founders from the start; others when `addMachine` makes them. */
  readonly machines = new Map<NodeId, SimMachine>();
  readonly clients: SimClient[] = [];
  readonly fingerprint = new Fingerprint();
  /** How often each kind of trouble befell machines or links on purpose. */
  readonly majorFaults = new Map<string, number>();
  /** How often each kind of fault befell one datagram, one sync, one call, one program. */
  readonly minorFaults = new Map<string, number>();
  readonly #observer: ClusterObserver;
  #hasPendingMicrotasks = true;

  constructor(plan: ClusterPlan, observer: ClusterObserver = {}) {
    this.plan = plan;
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

  get nowMs(): MonotonicMs {
    return this.scheduler.nowMs;
  }

  /** Chance for one concern. */
  randomStream(name: string): Random {
    return createRandomStream(this.plan.seed, name);
  }

  addMachine(id: NodeId): SimMachine {
    const machine = this.createMachine(this.machineOptions(id, `10.0.0.${id}`, this.key));
    this.machines.set(id, machine);
    return machine;
  }

  protected createMachine(options: MachineOptions): SimMachine {
    return new SimMachine(options);
  }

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
        dataDirArgument: null,
        listen: null,
        port: null,
        loopbackOnly: false,
        mtuBytes: plan.maxDatagramBytes,
        timings: plan.timings,
        multicastPort: DISCOVERY_PORT,
        verbose: plan.verbose,
        executable: "raft",
        version: "simulated",
      },
      limits: plan.limits,
      observer: this.#observer,
      requestMicrotaskFlush: () => this.#requestMicrotaskFlush(),
    };
  }

  /** A program with a client; `host` gives it a machine of its own, or that of a node. */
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

  /** Notes a fault; with a `message`, which says what happened for people, it is a strike. */
  recordFault(fault: string, message?: string): void {
    const counts = message === undefined ? this.minorFaults : this.majorFaults;
    counts.set(fault, (counts.get(fault) ?? 0) + 1);
    if (message !== undefined) this.log(message);
  }

  /** What happened and is no fault, as a sentence. */
  log(message: string): void {
    this.#observer.onLog?.(message);
  }

  /** Runs until `isDone`, which is asked after each event, or until the moment `untilMs`. */
  async run(untilMs: MonotonicMs, isDone: () => boolean = () => false): Promise<void> {
    for (;;) {
      if (this.#hasPendingMicrotasks) await this.#flushMicrotasks();
      if (isDone()) return;
      if (this.scheduler.nextEventMs() > untilMs) return this.scheduler.advanceTo(untilMs);
      this.scheduler.step();
    }
  }

  /** Ends everything: no event has an effect any more. */
  shutDown(): void {
    for (const machine of this.machines.values()) machine.kill();
    for (const simClient of this.clients) simClient.kill();
  }

  #requestMicrotaskFlush(): void {
    this.#hasPendingMicrotasks = true;
  }

  /** Lets promises go on that an event has settled. So many turns of the queue suffice for every
   *  chain there is; what would need more goes on after the next event, in every run alike. */
  async #flushMicrotasks(): Promise<void> {
    this.#hasPendingMicrotasks = false;
    for (let round = 0; round < 16; round++) await Promise.resolve();
  }
}
