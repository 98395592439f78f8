/** A simulated cluster: machines, the network between them, and everything that chance decides,
 *  each concern from a stream of its own. */

import { DISCOVERY_PORT } from "../base/hosts.ts";
import type { Random } from "../base/random.ts";
import type { MonotonicMs, NodeId } from "../base/types.ts";
import { RaftClient } from "../client/client.ts";
import { createEnvironment } from "../client/network.ts";
import type { ClientOptions } from "../client/options.ts";
import type { RaftTimings } from "../raft/types.ts";
import type { LogLimits } from "../storage/types.ts";
import { unauthenticatedKey, type ClusterKey } from "../transport/key.ts";
import { Machine, type MachineOptions, type MachineWatcher } from "./machine.ts";
import { type LinkQuality, Network, type NetworkFault } from "./network.ts";
import { entropyOf, Fingerprint, stream } from "./random-streams.ts";
import { Life, Schedule } from "./schedule.ts";

const CLUSTER = "sim";

/** What a cluster is made of: everything that is chosen before it starts. */
export interface Plan {
  readonly seed: number;
  /** Founders: ids 1 to this. */
  readonly nodes: number;
  readonly timings: RaftTimings;
  readonly quality: LinkQuality;
  readonly limits: LogLimits;
  /** The largest datagram of nodes, bytes. */
  readonly datagramBytes: number;
  /** The receive buffer of every socket, bytes: windows follow from it. */
  readonly receiveBufferBytes: number;
  /** Nodes tell what they do, for a transcript. */
  readonly verbose: boolean;
}

/** What looks on while a cluster runs. */
export interface ClusterWatcher extends MachineWatcher {
  /** One fault of the many, as a sentence. Datagrams' faults are only counted. */
  onFault?(sentence: string): void;
  /** A fault of one datagram on a directed link, "from>to" by host. */
  onDatagramFault?(fault: NetworkFault, link: string, datagram: Uint8Array): void;
}

export class Cluster {
  readonly plan: Plan;
  readonly schedule = new Schedule();
  readonly network: Network;
  readonly key: ClusterKey = unauthenticatedKey(CLUSTER);
  /** By id. Founders from the start; others when `addMachine` makes them. */
  readonly machines = new Map<NodeId, Machine>();
  readonly clients: SimClient[] = [];
  readonly fingerprint = new Fingerprint();
  /** How often each kind of trouble befell machines or links on purpose. */
  readonly strikes = new Map<string, number>();
  /** How often each kind of fault befell one datagram, one sync, one call, one program. */
  readonly faults = new Map<string, number>();
  readonly #watcher: ClusterWatcher;
  #promises = true;

  constructor(plan: Plan, watcher: ClusterWatcher = {}) {
    this.plan = plan;
    this.#watcher = watcher;
    const { schedule, fingerprint } = this;
    this.network = new Network(schedule, this.stream("network"), {
      onPromise: () => this.#mustSettle(),
      onFault: (fault, link, datagram) => {
        this.count(fault);
        watcher.onDatagramFault?.(fault, link, datagram);
      },
      onArrival: (_from, _to, datagram) => {
        fingerprint.add(schedule.nowMs);
        fingerprint.addEnd(datagram);
      },
    });
    this.network.quality = plan.quality;
    this.network.receiveBufferBytes = plan.receiveBufferBytes;
    for (let id = 1; id <= plan.nodes; id++) this.addMachine(id);
  }

  get nowMs(): MonotonicMs {
    return this.schedule.nowMs;
  }

  /** Chance for one concern. */
  stream(name: string): Random {
    return stream(this.plan.seed, name);
  }

  addMachine(id: NodeId): Machine {
    const machine = this.makeMachine(this.machineOptions(id, `10.0.0.${id}`, this.key));
    this.machines.set(id, machine);
    return machine;
  }

  protected makeMachine(options: MachineOptions): Machine {
    return new Machine(options);
  }

  protected machineOptions(id: NodeId, host: string, key: ClusterKey): MachineOptions {
    const { plan, schedule, network } = this;
    return {
      schedule,
      network,
      host,
      diskRandom: this.stream(`disk ${host}`),
      entropyStream: this.stream(`dice ${host}`),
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
        mtuBytes: plan.datagramBytes,
        timings: plan.timings,
        multicastPort: DISCOVERY_PORT,
        verbose: plan.verbose,
        executable: "raft",
        version: "simulated",
      },
      limits: plan.limits,
      watcher: this.#watcher,
      onPromise: () => this.#mustSettle(),
    };
  }

  /** A program with a client; `host` gives it a machine of its own, or that of a node. */
  addClient(options: Partial<ClientOptions> = {}, host?: string): SimClient {
    const number = this.clients.length + 1;
    const simClient = new SimClient({
      schedule: this.schedule,
      network: this.network,
      random: this.stream(`customer ${number}`),
      host: host ?? `10.0.1.${number}`,
      client: { key: this.key, ...options },
      onPromise: () => this.#mustSettle(),
    });
    this.clients.push(simClient);
    return simClient;
  }

  /** Notes a fault; with a `sentence`, which says what happened for people, it is a strike. */
  count(fault: string, sentence?: string): void {
    const counts = sentence === undefined ? this.faults : this.strikes;
    counts.set(fault, (counts.get(fault) ?? 0) + 1);
    if (sentence !== undefined) this.tell(sentence);
  }

  /** What happened and is no fault, as a sentence. */
  tell(sentence: string): void {
    this.#watcher.onFault?.(sentence);
  }

  /** Runs until `done`, which is asked after each event, or until the moment `untilMs`. */
  async run(untilMs: MonotonicMs, done: () => boolean = () => false): Promise<void> {
    for (;;) {
      if (this.#promises) await this.#settle();
      if (done()) return;
      if (this.schedule.nextMs() > untilMs) return this.schedule.passTo(untilMs);
      this.schedule.step();
    }
  }

  /** Ends everything: no event has an effect any more. */
  end(): void {
    for (const machine of this.machines.values()) machine.kill();
    for (const simClient of this.clients) simClient.end();
  }

  #mustSettle(): void {
    this.#promises = true;
  }

  /** Lets promises go on that an event has settled. So many turns of the queue suffice for every
   *  chain there is; what would need more goes on after the next event, in every run alike. */
  async #settle(): Promise<void> {
    this.#promises = false;
    for (let turn = 0; turn < 16; turn++) await Promise.resolve();
  }
}

interface SimClientOptions {
  readonly schedule: Schedule;
  readonly network: Network;
  readonly random: Random;
  readonly host: string;
  readonly client: ClientOptions;
  /** After each of its events: promises must be let run. */
  readonly onPromise: () => void;
}

/** A program that uses the cluster: a process with the production client in it, on a simulated
 *  wire. */
export class SimClient {
  readonly life: Life;
  readonly host: string;
  readonly #options: SimClientOptions;

  constructor(options: SimClientOptions) {
    this.#options = options;
    this.host = options.host;
    this.life = new Life(options.schedule, 1, 0, options.onPromise);
  }

  connect(): Promise<RaftClient> {
    const { network, random, host, client, onPromise } = this.#options;
    onPromise();
    return RaftClient.connect(
      client,
      createEnvironment(() => ({
        ...network.around(this.life, host, entropyOf(random)),
        clock: this.life.clock,
        maxDatagramBytes: () => 1_200,
      })),
    );
  }

  /** Waits in the world's time. */
  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.life.clock.after(ms, resolve));
  }

  /** Its process ends, whatever it was about. */
  end(): void {
    this.life.alive = false;
    this.#options.network.forget(this.life);
  }
}
