/**
 * Runs three real replicas, each with its event loop, Raft core and log, in one process. The test
 * decides when and in which order their frames are delivered, and which frames are lost.
 */

import { pack } from "../../../src/base/msgpack.ts";
import type { NodeIdentity } from "../../../src/base/types.ts";
import { EventLoop } from "../../../src/node/event-loop.ts";
import { MemberWatch } from "../../../src/node/member-watch.ts";
import type { ResponseHandler } from "../../../src/node/outgoing-requests.ts";
import type { Peers } from "../../../src/node/peers.ts";
import { LeaseAvailability } from "../../../src/node/store/lease-availability.ts";
import { Replica, type ReplicaDependencies } from "../../../src/node/replica/replica.ts";
import { DEFAULT_TIMINGS } from "../../../src/node/types.ts";
import type { Frame } from "../../../src/formats/frames.ts";
import { encodePayloads } from "../../../src/formats/record.ts";
import type { Response } from "../../../src/formats/responses.ts";
import type { RaftTimings } from "../../../src/raft/types.ts";
import { decodeLargeFrame, encodeFrame } from "../../../src/network/transport/codec.ts";
import type { Connection } from "../../../src/network/transport/types.ts";
import { FuzzRandom } from "../fuzz/bytes.ts";
import { FakeDisk } from "../storage/fake-disk.ts";
import { BOOTSTRAP_RECORD, createTestStorage, openTestStorage } from "../storage/log-fixture.ts";
import { stub } from "../stub.ts";
import { helloOf } from "../transport/sample-hellos.ts";

/** A frame in flight between two node IDs, after a round trip through the real codec. */
export interface SentFrame {
  readonly from: number;
  readonly to: number;
  readonly frame: Frame;
}

/** One of the three nodes of a `ReplicaFixture`. */
export interface ReplicaNode {
  readonly self: NodeIdentity;
  readonly loop: EventLoop;
  readonly replica: Replica;
  /** This node's connections to the other two nodes, by node ID. */
  readonly connections: ReadonlyMap<number, Connection>;
}

const NODE_IDS = [1, 2, 3] as const;
const RUN_TIMEOUT_MS = 100_000;

/** A cluster of three replicas with fake disks, a virtual clock and manual frame delivery. */
export class ReplicaFixture {
  readonly nodes: readonly ReplicaNode[];
  readonly random: FuzzRandom;
  nowMs = 1_000;
  /** The ID of the node that is partitioned from the other two, or 0 if there is no partition. */
  isolatedId = 0;
  /** The frames that have been sent but not yet delivered, oldest first. */
  inFlight: SentFrame[] = [];
  /** The disk operations and read index responses that have yet to complete. */
  readonly #tasks: (() => void)[] = [];
  readonly #timings: RaftTimings;

  constructor(seed = 1, timings: RaftTimings = DEFAULT_TIMINGS) {
    this.random = new FuzzRandom(seed);
    this.#timings = timings;
    this.nodes = NODE_IDS.map((id) => this.#createNode(id));
  }

  /** Returns the node with the given ID, from 1 to 3. */
  node(id: number): ReplicaNode {
    return this.nodes[id - 1]!;
  }

  /**
   * Advances the clock, completes some pending disk operations, and runs one event loop iteration
   * on each node.
   */
  step(elapsedMs: number): void {
    this.nowMs += elapsedMs;
    const tasks = this.#tasks.splice(0, 1 + this.random.below(this.#tasks.length + 1));
    for (const task of tasks) task();
    for (const { loop } of this.nodes) loop.runIteration();
  }

  /**
   * Delivers all frames in flight, except those to or from the isolated node.
   *
   * @param loseOneIn - Each frame is lost with a probability of 1 in this number.
   */
  deliverAll(loseOneIn = Infinity): void {
    for (const sent of this.inFlight.splice(0)) {
      const isPartitioned = sent.from === this.isolatedId || sent.to === this.isolatedId;
      if (!isPartitioned && !this.random.oneIn(loseOneIn)) this.deliver(sent);
    }
  }

  /**
   * Delivers frames and advances the clock until `condition` returns true.
   *
   * @throws If the condition is still false after 100 s of virtual time.
   */
  runUntil(condition: () => boolean, stepMs = 10): void {
    for (const endMs = this.nowMs + RUN_TIMEOUT_MS; !condition();) {
      if (this.nowMs > endMs)
        throw new Error(`the condition was still false after ${RUN_TIMEOUT_MS} ms`);
      this.deliverAll();
      this.step(stepMs);
    }
  }

  /** Delivers frames and advances the clock for `ms` milliseconds. */
  runFor(ms: number, stepMs?: number): void {
    const endMs = this.nowMs + ms;
    this.runUntil(() => this.nowMs >= endMs, stepMs);
  }

  /** The leader among the nodes that are not isolated, or undefined if they have no leader. */
  get leader(): ReplicaNode | undefined {
    const reachable = this.nodes.filter(({ self }) => self.id !== this.isolatedId);
    return reachable.find(({ replica }) => replica.core.role === "leader");
  }

  /** Delivers one frame to its destination, even if that node is isolated. */
  deliver({ from, to, frame }: SentFrame): void {
    const { replica, connections } = this.node(to);
    replica.handleFrame(connections.get(from)!, identityOf(from), frame, this.nowMs);
  }

  /** Submits a client's next entry to the leader. Does nothing if there is no leader. */
  append(payload = this.random.bytes(this.random.below(80)), clientId = "c1".repeat(16)): void {
    const replica = this.leader?.replica;
    if (replica === undefined) return;
    const firstSequence = (replica.log.state.sessions.get(clientId)?.lastSequence ?? 0) + 1;
    const rest = {
      count: 1,
      sessionStartIndex: 0,
      ifLast: null,
      payloads: encodePayloads([payload]),
    };
    const request = { type: "append", clientId, firstSequence, ...rest } as const;
    replica.appends.handleRequest(request, () => {}, this.nowMs);
  }

  #createNode(id: number): ReplicaNode {
    const self = identityOf(id);
    const disk = new FakeDisk({ schedule: (run) => this.#tasks.push(run) });
    createTestStorage(disk);
    const store = openTestStorage(disk);
    const connections = new Map(
      NODE_IDS.filter((other) => other !== id).map((other) => [
        other as number,
        connectionTo(other),
      ]),
    );
    const clock = { monotonicMs: () => this.nowMs, wallMs: () => this.nowMs };
    const deps = stub<ReplicaDependencies>({
      self,
      timings: this.#timings,
      clock,
      entropy: (count) => this.random.bytes(count),
      endpoint: {
        send: (connection, frame) => this.#send(id, connection, frame),
        isReceiving: () => false,
        sendTracked: (connection, frame) => {
          this.#send(id, connection, frame);
          return null;
        },
        nodeConnection: (peer) => connections.get(peer),
        connections: () => [...connections.values()],
      },
      receiveWindowBytes: 524_288,
      maxDatagramBytes: () => 1_200,
      peers: {
        logPositions: new Map(),
        connectionTo: (peer, incarnation) =>
          identityOf(peer).incarnation === incarnation ? connections.get(peer) : undefined,
        leaderConnection: () => connections.get(replica.core.leader ?? 0),
      },
      outgoing: { send: (to, _, onResponse) => this.#requestReadIndex(id, to, onResponse) },
      directory: { identity: { bootstrapRecord: BOOTSTRAP_RECORD }, availableBytes: Infinity },
      scheduler: { schedule: ignore },
      storeLink: {
        findOldestHead: (_, onReply) => onReply(null),
        leaseAvailability: new LeaseAvailability({ wallMs: () => 0 }),
        isResponsive: () => false,
        isUnavailable: () => false,
      },
      emit: ignore,
    });
    const replica: Replica = new Replica(deps, store);
    for (const connection of connections.values())
      replica.handleConnection(connection, true, this.nowMs);
    return { self, loop: createEventLoop(replica, deps, connections), replica, connections };
  }

  /**
   * Passes a read index request from node `from` directly to the node that it believes to be the
   * leader.
   */
  #requestReadIndex(from: number, { remote }: Connection, onResponse: ResponseHandler): boolean {
    const leader = remote.kind === "node" ? remote.identity.id : 0;
    const isLost = (): boolean => this.isolatedId === from || this.isolatedId === leader;
    const respond = (response: Response): void => {
      if (!isLost()) this.#tasks.push(() => onResponse(response, this.nowMs));
    };
    if (!isLost()) this.node(leader).replica.reads.handleRequest(null, respond, this.nowMs);
    return true;
  }

  #send(from: number, connection: Connection, frame: Frame): void {
    if (connection.remote.kind !== "node") return;
    // Encode and decode the frame to get a private copy, because the original refers to the log's
    // memory.
    const decoded = decodeLargeFrame(pack(encodeFrame(frame)));
    if (typeof decoded === "string") throw new Error(decoded);
    this.inFlight.push({ from, to: connection.remote.identity.id, frame: decoded });
  }
}

function ignore(): void {}

/** Returns an event loop that drives `replica` and a `MemberWatch`, without a network or timers. */
function createEventLoop(
  replica: Replica,
  { self, clock }: ReplicaDependencies,
  connections: ReadonlyMap<number, Connection>,
): EventLoop {
  const watch = new MemberWatch({
    self,
    clock,
    core: replica.core,
    leaderCommitIndex: () => replica.leaderCommitIndex,
    peers: stub<Peers>({
      statusOf: (id) => ({
        lastContactMs: connections.get(id)?.lastContactMs ?? null,
        stopped: false,
      }),
      nameOf: (id) => ({ id }),
    }),
    bootstrapper: { isNonMember: false },
    diagnostics: { reported: [] },
    emit: ignore,
  });
  const never = (): number => Infinity;
  return new EventLoop({
    clock,
    endpoint: { tick: ignore, flush: ignore, flushBackground: () => false, nextDeadlineMs: never },
    scheduler: { schedule: ignore, scheduleBy: ignore },
    pauses: { recordIteration: () => null },
    maintenance: { tick: (nowMs) => void watch.check(nowMs), nextDeadlineMs: never },
    storeLink: { tick: ignore },
    announcer: { tick: ignore },
    replica: () => replica,
    onCoreEvent: (event, nowMs) => watch.handleCoreEvent(event, nowMs),
    emit: ignore,
  });
}

function identityOf(id: number): NodeIdentity {
  const incarnation = BOOTSTRAP_RECORD.initialMembers[id - 1]?.incarnation ?? "00".repeat(16);
  return { id, incarnation, bootId: `b${id}`.repeat(16) };
}

function connectionTo(id: number): Connection {
  const identity = identityOf(id);
  const address = { host: `10.0.0.${id}`, port: 7_400 + id };
  const remote = { kind: "node" as const, identity, hello: helloOf(identity), address };
  return { remote, hasSecretKey: false, rttMs: 1, lastContactMs: 0, unansweredSinceMs: Infinity };
}
