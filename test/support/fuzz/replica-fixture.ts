/** Three production members (loop, core, log, codec) in one process, whose frames the test hands
 *  on, late, in any order, or not at all. */

import { pack } from "../../../src/base/msgpack.ts";
import type { NodeIdentity } from "../../../src/base/types.ts";
import { EventLoop } from "../../../src/node/event-loop.ts";
import { MemberWatch } from "../../../src/node/member-watch.ts";
import type { ResponseHandler } from "../../../src/node/outgoing-requests.ts";
import type { Peers } from "../../../src/node/peers.ts";
import { Replica, type ReplicaDependencies } from "../../../src/node/replica/replica.ts";
import { DEFAULT_TIMINGS } from "../../../src/node/types.ts";
import type { Frame, OutgoingFrame } from "../../../src/protocol/frames.ts";
import { encodePayloads } from "../../../src/protocol/record.ts";
import type { Response } from "../../../src/protocol/responses.ts";
import type { RaftTimings } from "../../../src/raft/types.ts";
import { decodeLargeFrame, encodeFrame } from "../../../src/transport/codec.ts";
import type { Connection } from "../../../src/transport/types.ts";
import { FakeDisk } from "../storage/fake-disk.ts";
import { BOOTSTRAP_RECORD, createTestStore, openTestStore } from "../storage/log-fixture.ts";
import { stub } from "../stub.ts";
import { helloOf } from "../transport/sample-hellos.ts";
import type { FuzzRandom } from "./bytes.ts";

/** A frame on its way, as the codec reads it. */
export interface SentFrame {
  readonly from: number;
  readonly to: number;
  readonly frame: Frame;
}

/** One of the three. */
export interface ReplicaNode {
  readonly self: NodeIdentity;
  readonly loop: EventLoop;
  readonly replica: Replica;
  readonly connections: ReadonlyMap<number, Connection>;
}

const NODE_IDS = [1, 2, 3] as const;
const RUN_TIMEOUT_MS = 100_000;

export class ReplicaFixture {
  readonly nodes: readonly ReplicaNode[];
  readonly random: FuzzRandom;
  nowMs = 1_000;
  /** Whose links are cut; 0: nobody's. */
  isolatedId = 0;
  /** Under way, oldest first. */
  inFlight: SentFrame[] = [];
  readonly #tasks: (() => void)[] = [];
  readonly #timings: RaftTimings;

  constructor(random: FuzzRandom, timings: RaftTimings = DEFAULT_TIMINGS) {
    this.random = random;
    this.#timings = timings;
    this.nodes = NODE_IDS.map((id) => this.#createNode(id));
  }

  node(id: number): ReplicaNode {
    return this.nodes[id - 1]!;
  }

  /** Time passes, disks finish some of their work, everybody takes a turn. */
  step(elapsedMs: number): void {
    this.nowMs += elapsedMs;
    const tasks = this.#tasks.splice(0, 1 + this.random.below(this.#tasks.length + 1));
    for (const task of tasks) task();
    for (const { loop } of this.nodes) loop.runIteration();
  }

  /** What is under way arrives, but for what is cut off, and for one of `loseOneIn`. */
  deliverAll(loseOneIn = Infinity): void {
    for (const sent of this.inFlight.splice(0)) {
      const isPartitioned = sent.from === this.isolatedId || sent.to === this.isolatedId;
      if (!isPartitioned && !this.random.oneIn(loseOneIn)) this.deliver(sent);
    }
  }

  /** Time passes until that holds, and whatever can arrive does. */
  runUntil(condition: () => boolean, stepMs = 10): void {
    for (const endMs = this.nowMs + RUN_TIMEOUT_MS; !condition();) {
      if (this.nowMs > endMs) throw new Error("that never held");
      this.deliverAll();
      this.step(stepMs);
    }
  }

  /** Who leads those that are not cut off. */
  get leader(): ReplicaNode | undefined {
    const reachable = this.nodes.filter(({ self }) => self.id !== this.isolatedId);
    return reachable.find(({ replica: member }) => member.core.role === "leader");
  }

  deliver({ from, to, frame }: SentFrame): void {
    const { replica: member, connections } = this.node(to);
    member.handleFrame(connections.get(from)!, identityOf(from), frame, this.nowMs);
  }

  /** A client's next entry, at whoever leads. */
  append(payload = this.random.bytes(this.random.below(80)), clientId = "c1".repeat(16)): void {
    const member = this.leader?.replica;
    if (member === undefined) return;
    const firstSequence = (member.log.state.sessions.get(clientId)?.lastSequence ?? 0) + 1;
    const rest = {
      count: 1,
      sessionStartIndex: 0,
      ifLast: null,
      payloads: encodePayloads([payload]),
    };
    const request = { type: "append", clientId, firstSequence, ...rest } as const;
    member.appends.handleRequest(request, () => {}, this.nowMs);
  }

  #createNode(id: number): ReplicaNode {
    const self = identityOf(id);
    const disk = new FakeDisk({ schedule: (run) => this.#tasks.push(run) });
    createTestStore(disk);
    const store = openTestStore(disk);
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
        nodeConnection: (peer) => connections.get(peer),
        connections: () => [...connections.values()],
      },
      receiveWindowBytes: 524_288,
      maxDatagramBytes: () => 1_200,
      peers: {
        logPositions: new Map(),
        connectionTo: (peer, incarnation) =>
          identityOf(peer).incarnation === incarnation ? connections.get(peer) : undefined,
        leaderConnection: () => connections.get(member.core.leader ?? 0),
      },
      outgoing: { send: (to, _, onResponse) => this.#requestReadIndex(id, to, onResponse) },
      directory: { identity: { bootstrapRecord: BOOTSTRAP_RECORD }, availableBytes: Infinity },
      scheduler: { schedule: ignore },
      emit: ignore,
    });
    const member: Replica = new Replica(deps, store);
    for (const connection of connections.values())
      member.handleConnection(connection, true, this.nowMs);
    return { self, loop: createEventLoop(member, deps, connections), replica: member, connections };
  }

  /** At whom `from` takes for the leader. */
  #requestReadIndex(from: number, { remote }: Connection, onResponse: ResponseHandler): boolean {
    const leader = remote.kind === "node" ? remote.identity.id : 0;
    const isLost = (): boolean => this.isolatedId === from || this.isolatedId === leader;
    const respond = (response: Response): void => {
      if (!isLost()) this.#tasks.push(() => onResponse(response, this.nowMs));
    };
    if (!isLost()) this.node(leader).replica.reads.handleRequest(null, respond, this.nowMs);
    return true;
  }

  #send(from: number, connection: Connection, frame: OutgoingFrame): void {
    if (connection.remote.kind !== "node") return;
    // Frames alias the log's memory; these are bytes that nobody else has.
    const decoded = decodeLargeFrame(pack(encodeFrame(frame)));
    if (typeof decoded === "string") throw new Error(decoded);
    this.inFlight.push({ from, to: connection.remote.identity.id, frame: decoded });
  }
}

function ignore(): void {}

/** Returns an event loop that drives `replica` and a `MemberWatch`, without a network or timers. */
function createEventLoop(
  replica: Replica,
  { self, timings, clock }: ReplicaDependencies,
  connections: ReadonlyMap<number, Connection>,
): EventLoop {
  const watch = new MemberWatch({
    self,
    timings,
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
  return { remote, rttMs: 1, lastContactMs: 0, unansweredSinceMs: Infinity };
}
