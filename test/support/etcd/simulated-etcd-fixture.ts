/** Provides a simulated cluster with etcd servers, for scripted tests. */

import type { EtcdCall, StreamHandler } from "../../../src/kv/etcd/api.ts";
import { EtcdError } from "../../../src/protocol/kv/errors.ts";
import type {
  LeaseId,
  LeaseIdRequest,
  LeaseTtlResponse,
  PutResponse,
  WatchRequest,
  WatchResponse,
} from "../../../src/protocol/kv/messages.ts";
import { DEFAULT_CALL } from "../../../src/kv/etcd/server/failures.ts";
import type { ServerIdentity } from "../../../src/kv/etcd/server/membership.ts";
import { EtcdServer } from "../../../src/kv/etcd/server/server.ts";
import { SIZE_LIMITS, type SizeLimits } from "../../../src/protocol/kv/limits.ts";
import { SNAPSHOT_LIMITS } from "../../../src/client/state-machine/snapshot-limits.ts";
import type { SimMachine } from "../../../src/sim/machine.ts";
import type { Invariant } from "../simulator/invariants/invariant.ts";
import { recoverOn } from "../simulator/recovery-commands.ts";
import { JournalFixture, type Program } from "../simulator/journal-fixture.ts";
import { FakeResponseStream } from "./fake-response-stream.ts";
import { identityOn } from "./server-identity.ts";
import { formatKvs, putRequest, rangeRequest } from "./store-fixture.ts";

/** A call of a client that wants to fail while there is no leader. */
export const LEADER_CALL: EtcdCall = { ...DEFAULT_CALL, requiresLeader: true };

/** A server, together with the simulated process in which it runs. */
export interface SimulatedServer extends Program {
  readonly api: EtcdServer;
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

  private constructor(sim: JournalFixture) {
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

  /** Starts a server in a new process on a machine of its own. */
  async startServer(identity?: ServerIdentity): Promise<SimulatedServer> {
    const { snapshotLimits } = this;
    const program = await this.sim.connect({ snapshotLimits });
    const { client, simClient } = program;
    // A starting server compares its wall clock with the leader's times in the log.
    const wallMs = this.sim.scenario.machine(1).wallClockOffsetMs + this.nowMs;
    simClient.process.jumpWallClock(wallMs - simClient.process.clock.wallMs());
    identity ??= identityOn(simClient.host);
    const options = { client, clock: simClient.process.clock, limits: this.limits, identity };
    return { ...program, api: await this.sim.wait(EtcdServer.start(options)) };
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
    const [machine] = await this.sim.wait(admin.stateMachines());
    await this.sim.wait(admin.trim(machine!.snapshot!.lastIncludedIndex + 1));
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
