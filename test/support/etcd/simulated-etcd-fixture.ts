/** Provides a simulated cluster with etcd servers, for scripted tests. */

import type { EtcdCall, StreamHandler } from "../../../src/kv/etcd/api.ts";
import { EtcdError } from "../../../src/formats/kv/errors.ts";
import type {
  LeaseId,
  LeaseIdRequest,
  LeaseTtlResponse,
  PutResponse,
  WatchRequest,
  WatchResponse,
} from "../../../src/formats/kv/messages.ts";
import { DEFAULT_CALL } from "../../../src/kv/etcd/server/failures.ts";
import type { ServerIdentity } from "../../../src/kv/etcd/server/membership.ts";
import type { RunnerEvent } from "../../../src/kv/runner.ts";
import type { EtcdServer } from "../../../src/kv/etcd/server/server.ts";
import { SIZE_LIMITS, type SizeLimits } from "../../../src/formats/kv/limits.ts";
import { SNAPSHOT_LIMITS } from "../../../src/formats/snapshots.ts";
import type { SimClient } from "../../../src/teaching/simulator/client.ts";
import { SimStoreService } from "../../../src/teaching/test-cluster/store-service.ts";
import type { SimMachine } from "../../../src/teaching/simulator/machine.ts";
import type { Invariant } from "../simulator/invariants/invariant.ts";
import { recoverOn } from "../simulator/recovery-commands.ts";
import { JournalFixture } from "../simulator/journal-fixture.ts";
import { FakeResponseStream } from "./fake-response-stream.ts";
import { deleteRequest, formatKvs, putRequest, rangeRequest } from "./store-fixture.ts";

/** A call of a client that wants to fail while there is no leader. */
export const LEADER_CALL: EtcdCall = { ...DEFAULT_CALL, requiresLeader: true };

/** A store service that has started to serve, beside the node of `machine`. */
export interface SimulatedServer {
  readonly api: EtcdServer;
  readonly service: SimStoreService;
  /** The service's process. It shares its host with the node. */
  readonly simClient: SimClient;
  readonly machine: SimMachine;
  /** The events of the service so far. */
  readonly events: readonly RunnerEvent[];
}

/** Both ends of a streaming call. */
export interface OpenCall<Request, Response> {
  readonly stream: FakeResponseStream<Response>;
  readonly handler: StreamHandler<Request>;
}

/** A bootstrapped cluster of three nodes, and shortcuts for calling the servers that run on it. */
export class SimulatedEtcdFixture {
  /** Runs the cluster, and connects or isolates processes. */
  readonly sim: JournalFixture;
  /** The limits of the servers that start from now on. */
  limits: SizeLimits = SIZE_LIMITS;
  snapshotLimits = { ...SNAPSHOT_LIMITS, chunkBytes: 1_000 };
  /** The latest service of each machine. It may have been killed, or may be loading. */
  readonly services = new Map<SimMachine, SimStoreService>();

  /** @param sim - A cluster whose plan has `store` set. */
  constructor(sim: JournalFixture) {
    this.sim = sim;
  }

  /** Starts the cluster, without any server. */
  static async start(invariants?: readonly Invariant[]): Promise<SimulatedEtcdFixture> {
    return new SimulatedEtcdFixture(await JournalFixture.start({ store: true }, invariants));
  }

  /** The simulated time. */
  get nowMs(): number {
    return this.sim.scenario.cluster.nowMs;
  }

  /** The index of the last entry in the leader's log. */
  get lastIndex(): number {
    const { scenario } = this.sim;
    return scenario.replica(scenario.leader()!.id).log.lastIndex;
  }

  /**
   * Starts a service that creates the store if necessary, and waits until it serves.
   *
   * @param machine - Its machine, whose earlier service is killed. By default, the first running
   *   one without a service, starting with the leader.
   */
  async startServer(
    machine = this.#findFreeMachine(),
    identity: Partial<ServerIdentity> = {},
  ): Promise<SimulatedServer> {
    const { service, events } = await this.spawnService(machine, identity);
    await this.sim.until("the service serves", () => service.etcd !== null);
    // A server with a real port registers itself, and so is the first user of a new store.
    if (!machine.node!.isStoreUsed())
      await this.sim.wait(service.etcd!.deleteRange(deleteRequest("missing"), DEFAULT_CALL));
    return { api: service.etcd!, service, simClient: service.program, machine, events };
  }

  /** Works like `startServer`, but waits only until the node runs. */
  async spawnService(
    machine: SimMachine,
    identity: Partial<ServerIdentity> = {},
  ): Promise<Pick<SimulatedServer, "service" | "events">> {
    await this.sim.until("the node runs", () => machine.node !== null);
    const { limits, snapshotLimits } = this;
    const events: RunnerEvent[] = [];
    const onEvent = (event: RunnerEvent): void => void events.push(event);
    const options = { limits, snapshotLimits, identity, onEvent };
    this.services.get(machine)?.kill();
    const service = new SimStoreService(this.sim.scenario.cluster, machine, options);
    this.services.set(machine, service);
    return { service, events };
  }

  /** Cuts or heals all links of a server's machine to the other nodes. */
  isolate({ machine }: SimulatedServer, change: "cut" | "heal" = "cut"): void {
    const { cluster } = this.sim.scenario;
    const others = [...cluster.machines.values()].filter((other) => other !== machine);
    cluster.partition([machine], others, change);
  }

  /** Cuts the leader off until the others have elected a new one. Its service keeps running. */
  async replaceLeader(): Promise<void> {
    const { cluster } = this.sim.scenario;
    await this.sim.until("a leader", () => this.sim.scenario.leader() !== null);
    const leader = this.sim.scenario.leader()!;
    const others = cluster.others(leader);
    cluster.partition([leader], others);
    await this.sim.until("a new leader", () => cluster.leaders().some((each) => each !== leader));
    cluster.partition([leader], others, "heal");
    await this.sim.until("the old leader steps down", () => !cluster.leaders().includes(leader));
  }

  #findFreeMachine(): SimMachine {
    const { cluster } = this.sim.scenario;
    const machine = [...cluster.leaders(), ...cluster.machines.values()].find(
      (each) => each.process !== null && this.services.get(each)?.program.process.alive !== true,
    );
    if (machine === undefined) throw new Error("every running node has a service");
    return machine;
  }

  /** Writes a key. */
  put({ api }: SimulatedServer, ...args: Parameters<typeof putRequest>): Promise<PutResponse> {
    return this.sim.wait(api.put(putRequest(...args), DEFAULT_CALL));
  }

  /** Reads all keys, and returns them as "key=value". */
  async list({ api }: SimulatedServer, serializable = false): Promise<string[]> {
    const request = rangeRequest("\0", "\0", { serializable });
    return formatKvs((await this.sim.wait(api.range(request, DEFAULT_CALL))).kvs);
  }

  /** Creates a lease with a TTL in seconds. */
  async grant({ api }: SimulatedServer, ttl: number): Promise<LeaseId> {
    return (await this.sim.wait(api.leaseGrant({ id: 0n, ttl }, DEFAULT_CALL))).id;
  }

  /** Opens a watch stream, and sends the requests. */
  watch(
    { api }: SimulatedServer,
    request: WatchRequest,
    call = DEFAULT_CALL,
  ): OpenCall<WatchRequest, WatchResponse> {
    const stream = new FakeResponseStream<WatchResponse>();
    const handler = api.watch(stream, call);
    handler.handleRequest(request);
    return { stream, handler };
  }

  /** Opens a keep-alive stream. */
  keepAlive(
    { api }: SimulatedServer,
    call = DEFAULT_CALL,
  ): OpenCall<LeaseIdRequest, LeaseTtlResponse> {
    const stream = new FakeResponseStream<LeaseTtlResponse>();
    return { stream, handler: api.leaseKeepAlive(stream, call) };
  }

  /** Runs the cluster until a call ends, and returns "ok" or its status code and text. */
  outcome(call: Promise<unknown>): Promise<string> {
    return this.sim.wait(outcomeOf(call));
  }

  /** Trims every entry that the store does not need. */
  async trim(): Promise<void> {
    const { admin } = this.sim;
    const { snapshot } = await this.sim.wait(admin.storeState());
    await this.sim.wait(admin.trim(snapshot!.lastIncludedIndex + 1));
  }

  /** Kills all nodes, and recovers a cluster from the disk of node `id`. Returns its machine. */
  async recoverFrom(id: number): Promise<SimMachine> {
    const { scenario } = this.sim;
    const { cluster } = scenario;
    for (const machine of cluster.machines.values()) machine.kill();
    const successor = cluster.addOutsider(id, `10.3.0.${id}`, cluster.key);
    successor.copyDisk(scenario.machine(id));
    const { type } = await this.sim.wait(recoverOn(cluster, successor));
    if (type !== "recovered") throw new Error(`node ${id} cannot be recovered: ${type}`);
    successor.start();
    return successor;
  }
}

/** Resolves with "ok", or with the status code and text of the call's `EtcdError`. */
export function outcomeOf(call: Promise<unknown>): Promise<string> {
  return call.then(
    () => "ok",
    (error: unknown) => {
      if (error instanceof EtcdError) return `${error.status} ${error.message}`;
      throw error;
    },
  );
}
