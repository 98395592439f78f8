/** Runs etcd servers in simulated processes, which are paused, cut off, killed and restarted. */

import type { Random } from "../../../src/base/random.ts";
import { isRaftError } from "../../../src/client/errors.ts";
import { EtcdError, etcdError, GRPC_STATUS } from "../../../src/protocol/kv/errors.ts";
import { EtcdServer } from "../../../src/kv/etcd/server/server.ts";
import type { SizeLimits } from "../../../src/protocol/kv/limits.ts";
import type { SimClient } from "../../../src/sim/client.ts";
import { pick } from "../../../src/sim/random-streams.ts";
import type { FaultyCluster } from "./faulty-cluster.ts";
import { appendTrim, trimLimitOf } from "./nemesis/admin.ts";
import type { StoreLog } from "./store-log.ts";
import { attachStoreService } from "../../../src/testing/store-pipe.ts";
import { identityOn } from "../etcd/server-identity.ts";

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
  "revocation",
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

const SERVER_COUNT = 3;
/** The longest time between two faults of one server, in election timeouts. */
const MAX_FAULT_INTERVAL_ELECTIONS = 20;
/** The longest time for which a server is paused or cut off, in election timeouts. */
const MAX_FAULT_ELECTIONS = 12;

/** The servers of one store. They are also the store services of the initial nodes. */
export class StoreServers {
  readonly running = new Set<RunningServer>();
  readonly #cluster: FaultyCluster;
  readonly #random: Random;
  readonly #limits: SizeLimits;
  readonly #observer: StoreObserver;
  /** An idle client process that is used only to sleep in simulated time. */
  readonly #timer: SimClient;
  readonly #programs: SimClient[] = [];

  constructor(cluster: FaultyCluster, limits: SizeLimits, observer: StoreObserver) {
    this.#cluster = cluster;
    this.#random = cluster.randomStream("store servers");
    this.#limits = limits;
    this.#observer = observer;
    this.#timer = cluster.addClient();
    for (const machine of cluster.machines.values())
      attachStoreService(machine, () => {
        const server = [...this.running][machine.id % SERVER_COUNT];
        return server && { api: server.api, process: server.program.process };
      });
  }

  /** Whether every process has a server that has started. */
  get areAllRunning(): boolean {
    return this.running.size === SERVER_COUNT;
  }

  /** Starts the servers, and injects faults until the end of the fault phase. */
  start(): void {
    for (let at = 0; at < SERVER_COUNT; at++) this.#observer.spawn(this.#supervise());
  }

  /** Kills all servers, and starts no new ones. */
  stop(): void {
    for (const program of [this.#timer, ...this.#programs]) program.kill();
  }

  /**
   * Runs `action` in the process of a server, by default a random one, once that is not paused.
   *
   * @throws The error of `action`, unless a fault explains it.
   */
  async call<T>(
    action: (server: RunningServer) => Promise<T>,
    server = this.running.size === 0 ? null : pick(this.#random, [...this.running]),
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

  async #supervise(): Promise<void> {
    const cluster = this.#cluster;
    const sleepUpTo = (elections: number) =>
      this.#timer.sleep(this.#random() * elections * cluster.electionTimeoutMs);
    const outlastTrim = async (): Promise<void> => {
      await sleepUpTo(MAX_FAULT_ELECTIONS - 1);
      this.#trimLog();
      await sleepUpTo(1);
    };
    for (let { program, kill } = this.#startProcess(); ;) {
      await sleepUpTo(MAX_FAULT_INTERVAL_ELECTIONS);
      if (cluster.nowMs >= cluster.plan.faultPhaseMs) return;
      const fault = pick(this.#random, ["paused", "cut off", "killed"] as const);
      cluster.recordFault(`etcd server ${fault}`);
      cluster.log(`the etcd server on ${program.host} is ${fault}`);
      if (fault === "killed") {
        kill();
        ({ program, kill } = this.#startProcess());
      } else if (fault === "paused") {
        program.process.pause();
        await outlastTrim();
        program.process.resume(pick(this.#random, ["arrival order", "sockets first"] as const));
      } else {
        const machines = [...cluster.machines.values()];
        cluster.partition([program], machines);
        await outlastTrim();
        cluster.partition([program], machines, "heal");
      }
    }
  }

  /** Trims as much as possible, because random trims rarely overtake a server that lags. */
  #trimLog(): void {
    const cluster = this.#cluster;
    const replica = cluster.leaders().find(({ process }) => process?.paused === false)
      ?.node?.replica;
    if (!replica || cluster.nowMs >= cluster.plan.faultPhaseMs) return;
    const limit = trimLimitOf(replica);
    if (limit > replica.log.firstReadableIndex) appendTrim(replica, limit);
  }

  #startProcess(): { readonly program: SimClient; readonly kill: () => void } {
    const { electionTimeoutMs } = this.#cluster;
    const program = this.#cluster.addClient({
      timeoutMs: electionTimeoutMs * 8,
      snapshotLimits: {
        minLogBytes: pick(this.#random, [2_000, 16_000]),
        growthFactor: 1,
        quietMs: electionTimeoutMs * 2,
        maxJitterMs: electionTimeoutMs,
        chunkBytes: 1_000,
      },
    });
    this.#programs.push(program);
    let onKilled: () => void;
    this.#observer.spawn(this.#serve(program, new Promise((resolve) => (onKilled = resolve))));
    const kill = (): void => {
      program.kill();
      for (const server of this.running)
        if (server.program === program) this.running.delete(server);
      onKilled();
    };
    return { program, kill };
  }

  /** Starts a new server whenever the previous one has stopped, as `StoreService` does. */
  async #serve(program: SimClient, killed: Promise<void>): Promise<void> {
    const client = await program.connect();
    const identity = identityOn(program.host);
    const options = { client, clock: program.process.clock, limits: this.#limits, identity };
    for (;;) {
      const { hasSnapshot } = this.#observer.log();
      const api = await EtcdServer.start(options).catch(ignoreFailedStart);
      if (api !== null && program.process.alive) {
        if (hasSnapshot) this.#observer.count("server started from a snapshot");
        const server = { api, program, killed };
        this.running.add(server);
        await api.stopped.catch((error: unknown) => {
          if (!isRaftError(error, "TRIMMED")) throw error;
          this.#observer.count("server overtaken by a trim");
        });
        this.running.delete(server);
      }
      await program.sleep(this.#cluster.plan.timings.heartbeatMs);
    }
  }
}

/** Returns null if a fault explains why a server did not start, and throws the error otherwise. */
function ignoreFailedStart(error: unknown): null {
  const codes = ["OUTCOME_UNKNOWN", "TRIMMED", "CORRUPT_LOG", "AMBIGUOUS_CLUSTER"];
  if (isRaftError(error) && (error.isRetryable || codes.includes(error.code))) return null;
  throw error;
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
