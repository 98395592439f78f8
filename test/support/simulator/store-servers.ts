/** Runs a store service beside each simulated node, and pauses, kills and restarts the services. */

import type { Random } from "../../../src/base/random.ts";
import { EtcdError, etcdError, GRPC_STATUS } from "../../../src/formats/kv/errors.ts";
import type { EtcdServer } from "../../../src/kv/etcd/server/server.ts";
import type { SizeLimits } from "../../../src/formats/kv/limits.ts";
import type { SimClient } from "../../../src/teaching/simulator/client.ts";
import { pick } from "../../../src/teaching/simulator/random-streams.ts";
import type { FaultyCluster } from "./faulty-cluster.ts";
import { appendTrim, trimLimitOf } from "./nemesis/admin.ts";
import type { StoreLog } from "./store-log.ts";
import type { SimMachine } from "../../../src/teaching/simulator/machine.ts";
import { SimStoreService } from "../../../src/teaching/test-cluster/store-service.ts";

/** The events that show whether runs have reached the interesting cases. */
export const STORE_EVENTS = [
  "response",
  "failed condition",
  "unknown outcome",
  "refused call",
  "read of a past revision",
  "read of a compacted revision",
  "compaction",
  "renewal",
  "renewal of an expired lease",
  "steadily renewed lease",
  "revocation",
  "orphan revoked",
  "orphan renewed",
  "orphan given a key",
  "watch resumed",
  "watch blocked",
  "watch compacted",
  "watch checked for silence",
  "server started from a snapshot",
  "server overtaken by a trim",
  "native transaction",
  "native unknown outcome",
  "native refused call",
  "native watch event",
] as const;

/** A value of {@link STORE_EVENTS}. */
export type StoreEvent = (typeof STORE_EVENTS)[number];

/** Gives the parts of the store's workload the committed state, and receives their findings. */
export interface StoreObserver {
  readonly log: () => StoreLog;
  readonly nowNs: () => number;
  readonly count: (event: StoreEvent) => void;
  /** Runs `work` in the background, and reports any exception as a violation. */
  readonly spawn: (work: Promise<unknown>) => void;
}

/** A server that has started, and its process. */
export interface RunningServer {
  readonly api: EtcdServer;
  readonly program: SimClient;
  /** Resolves when the process is killed, which closes the connections of its clients. */
  readonly killed: Promise<void>;
}

/** The result of a call that a fault has interrupted. A refused call must have had no effect. */
export type Outage = "unknown outcome" | "refused call";

/** The faults of a service. A trim rarely overtakes one unless its node lags too. */
const FAULTS = ["paused", "restarted", "killed", "cut off", "isolated with its node"] as const;
/** The number of services that can have a fault at the same time. */
const CONCURRENT_FAULTS = 2;
/** The longest time between two faults of one server, in election timeouts. */
const MAX_FAULT_INTERVAL_ELECTIONS = 20;
/** The longest time for which a server is paused or down, in election timeouts. */
const MAX_FAULT_ELECTIONS = 12;

/** The services of one store. Each member that runs gets one, also after the faults have ended. */
export class StoreServers {
  readonly #cluster: FaultyCluster;
  readonly #random: Random;
  readonly #limits: SizeLimits;
  readonly #observer: StoreObserver;
  /** An idle client process that is used only to sleep in simulated time. */
  readonly #timer: SimClient;
  readonly #services = new Map<SimMachine, SimStoreService>();
  readonly #servers = new Map<SimStoreService, RunningServer>();
  /** The machines whose service a fault keeps from starting again. */
  readonly #down = new Set<SimMachine>();

  constructor(cluster: FaultyCluster, limits: SizeLimits, observer: StoreObserver) {
    this.#cluster = cluster;
    this.#random = cluster.randomStream("store servers");
    this.#limits = limits;
    this.#observer = observer;
    this.#timer = cluster.addClient();
  }

  /** The servers that have started and not stopped. Their nodes may have left the cluster. */
  get running(): RunningServer[] {
    return [...this.#servers.values()];
  }

  /** The server of each member, or undefined for a member whose service does not serve. */
  get ofMembers(): (RunningServer | undefined)[] {
    const cluster = this.#cluster;
    const members = cluster.leaders()[0]?.node?.replica?.core.configuration.members;
    const serverOf = (id: number) => {
      const service = this.#services.get(cluster.machines.get(id)!);
      return service && this.#servers.get(service);
    };
    return members?.map(({ id }) => serverOf(id)) ?? [undefined];
  }

  /** Starts the services, and injects faults until the end of the fault phase. */
  start(): void {
    this.#observer.spawn(this.#supervise());
    for (let at = 0; at < CONCURRENT_FAULTS; at++) this.#observer.spawn(this.#injectFaults());
  }

  /** Kills all services, and starts no new ones. */
  stop(): void {
    this.#timer.kill();
    for (const service of this.#services.values()) service.kill();
  }

  /**
   * Runs `action` in the process of a server, by default a random one, once that is not paused.
   *
   * @throws The error of `action`, unless a fault explains it.
   */
  async call<T>(
    action: (server: RunningServer) => Promise<T>,
    server = this.#servers.size === 0 ? null : pick(this.#random, this.running),
  ): Promise<T | Outage> {
    if (server === null) return "refused call";
    try {
      return await Promise.race([
        server.program.sleep(0).then(() => action(server)),
        server.killed.then(() => "unknown outcome" as const),
      ]);
    } catch (error) {
      const outage = outageOf(error);
      this.#observer.count(outage);
      return outage;
    }
  }

  /** Starts a service beside each running node that has none, as `ServiceHost` does. */
  async #supervise(): Promise<void> {
    for (;;) {
      for (const machine of this.#cluster.machines.values()) {
        const isRunning = this.#services.get(machine)?.program.process.alive === true;
        if (!isRunning && machine.node !== null && !this.#down.has(machine))
          this.#services.set(machine, this.#startService(machine));
      }
      await this.#timer.sleep(this.#cluster.plan.timings.heartbeatMs);
    }
  }

  async #injectFaults(): Promise<void> {
    const cluster = this.#cluster;
    const sleepUpTo = (elections: number) =>
      this.#timer.sleep(this.#random() * elections * cluster.electionTimeoutMs);
    for (;;) {
      await sleepUpTo(MAX_FAULT_INTERVAL_ELECTIONS);
      if (cluster.nowMs >= cluster.plan.faultPhaseMs) return;
      // The leader's service matters most, so it gets more than its share of the faults.
      const machine = pick(this.#random, [...cluster.machines.values(), ...cluster.leaders()]);
      const service = this.#services.get(machine);
      if (service?.program.process.alive !== true || this.#down.has(machine)) continue;
      const fault = pick(this.#random, FAULTS);
      cluster.recordFault(`store service ${fault}`);
      cluster.log(`the store service of node ${machine.id} is ${fault}`);
      const { process } = service.program;
      const others = fault === "isolated with its node" ? cluster.others(machine) : [];
      if (fault === "paused") process.pause();
      else if (fault === "isolated with its node") cluster.partition([machine], others);
      // If only the pipe is lost, the node keeps sending into it.
      else if (fault === "cut off") service.program.kill();
      else service.kill();
      if (fault === "restarted") continue;
      this.#down.add(machine);
      await sleepUpTo(MAX_FAULT_ELECTIONS - 1);
      this.#trimLog();
      await sleepUpTo(1);
      this.#down.delete(machine);
      // After the fault phase, the liveness check decides which links are cut.
      if (cluster.nowMs < cluster.plan.faultPhaseMs) cluster.partition([machine], others, "heal");
      process.resume();
    }
  }

  /** Trims as much as possible, because random trims rarely overtake a server that lags. */
  #trimLog(): void {
    const cluster = this.#cluster;
    const replica = cluster.leaders().find(({ process }) => process?.paused === false)
      ?.node?.replica;
    if (!replica || cluster.nowMs >= cluster.plan.faultPhaseMs) return;
    const limit = trimLimitOf(replica);
    // This trim would ignore the snapshots of state machines, whose workload has its own operator.
    if (cluster.plan.stateMachines) return;
    if (limit > replica.log.firstReadableIndex) appendTrim(replica, limit);
  }

  #startService(machine: SimMachine): SimStoreService {
    const { electionTimeoutMs } = this.#cluster;
    const { log, count, spawn } = this.#observer;
    const { hasSnapshot } = log();
    const service: SimStoreService = new SimStoreService(this.#cluster, machine, {
      limits: this.#limits,
      snapshotLimits: {
        minLogBytes: pick(this.#random, [2_000, 16_000]),
        growthFactor: 1,
        quietMs: electionTimeoutMs * 2,
        chunkBytes: 1_000,
      },
      onEvent: (event) => {
        if (event.type === "serving") {
          if (hasSnapshot) count("server started from a snapshot");
          this.#servers.set(service, { api: event.etcd, program: service.program, killed });
        } else if (event.type === "stopped") this.#servers.delete(service);
        else if (event.type === "reloading") count("server overtaken by a trim");
        else if (event.type === "internal error") spawn(Promise.reject(event.error));
        else if ("problem" in event) spawn(Promise.reject(new Error(event.problem)));
      },
    });
    const { process } = service.program;
    const killed = new Promise<void>((resolve) => process.onExit(resolve));
    process.onExit(() => this.#servers.delete(service));
    return service;
  }
}

/** Returns what a client may conclude from an error, or throws it if no fault explains it. */
function outageOf(error: unknown): Outage {
  if (!(error instanceof EtcdError)) throw error;
  const { deadlineExceeded, unavailable, resourceExhausted } = GRPC_STATUS;
  if (error.status === deadlineExceeded || error.message === etcdError("timeout").message)
    return "unknown outcome";
  if (error.status === unavailable || error.status === resourceExhausted) return "refused call";
  throw error;
}
