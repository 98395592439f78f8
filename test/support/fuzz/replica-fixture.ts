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
import { helloOf } from "../transport/transport-fixture.ts";
import type { Rolls } from "./bytes.ts";

/** A frame on its way, as the codec reads it. */
export interface Sent {
  readonly from: number;
  readonly to: number;
  readonly frame: Frame;
}

/** One of the three. */
export interface Part {
  readonly self: NodeIdentity;
  readonly loop: EventLoop;
  readonly member: Replica;
  readonly connections: ReadonlyMap<number, Connection>;
}

const IDS = [1, 2, 3] as const;
const GIVE_UP_MS = 100_000;

export class MemberWorld {
  readonly parts: readonly Part[];
  readonly rolls: Rolls;
  nowMs = 1_000;
  /** Whose links are cut; 0: nobody's. */
  cut = 0;
  /** Under way, oldest first. */
  flying: Sent[] = [];
  readonly #tasks: (() => void)[] = [];
  readonly #timings: RaftTimings;

  constructor(rolls: Rolls, timings: RaftTimings = DEFAULT_TIMINGS) {
    this.rolls = rolls;
    this.#timings = timings;
    this.parts = IDS.map((id) => this.#open(id));
  }

  part(id: number): Part {
    return this.parts[id - 1]!;
  }

  /** Time passes, disks finish some of their work, everybody takes a turn. */
  turn(passMs: number): void {
    this.nowMs += passMs;
    const tasks = this.#tasks.splice(0, 1 + this.rolls.below(this.#tasks.length + 1));
    for (const task of tasks) task();
    for (const { loop } of this.parts) loop.runIteration();
  }

  /** What is under way arrives, but for what is cut off, and for one of `lossOneOf`. */
  arrive(lossOneOf = Infinity): void {
    for (const sent of this.flying.splice(0)) {
      const isCut = sent.from === this.cut || sent.to === this.cut;
      if (!isCut && !this.rolls.oneIn(lossOneOf)) this.deliver(sent);
    }
  }

  /** Time passes until that holds, and whatever can arrive does. */
  until(holds: () => boolean, stepMs = 10): void {
    for (const endMs = this.nowMs + GIVE_UP_MS; !holds();) {
      if (this.nowMs > endMs) throw new Error("that never held");
      this.arrive();
      this.turn(stepMs);
    }
  }

  /** Who leads those that are not cut off. */
  get leader(): Part | undefined {
    const parts = this.parts.filter(({ self }) => self.id !== this.cut);
    return parts.find(({ member }) => member.core.role === "leader");
  }

  deliver({ from, to, frame }: Sent): void {
    const { member, connections } = this.part(to);
    member.handleFrame(connections.get(from)!, identityOf(from), frame, this.nowMs);
  }

  /** A client's next entry, at whoever leads. */
  append(payload = this.rolls.bytes(this.rolls.below(80)), clientId = "c1".repeat(16)): void {
    const member = this.leader?.member;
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

  #open(id: number): Part {
    const self = identityOf(id);
    const disk = new FakeDisk({ schedule: (run) => this.#tasks.push(run) });
    createTestStore(disk);
    const store = openTestStore(disk);
    const connections = new Map(
      IDS.filter((other) => other !== id).map((other) => [other as number, connectionTo(other)]),
    );
    const clock = { monotonicMs: () => this.nowMs, wallMs: () => this.nowMs };
    const deps = stub<ReplicaDependencies>({
      self,
      timings: this.#timings,
      clock,
      entropy: (count) => this.rolls.bytes(count),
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
      outgoing: { send: (to, _, onResponse) => this.#askReadIndex(id, to, onResponse) },
      directory: { identity: { bootstrapRecord: BOOTSTRAP_RECORD }, availableBytes: Infinity },
      scheduler: { schedule: ignore },
      emit: ignore,
    });
    const member: Replica = new Replica(deps, store);
    for (const connection of connections.values())
      member.handleConnection(connection, true, this.nowMs);
    return { self, loop: loopAround(member, deps, connections), member, connections };
  }

  /** At whom `from` takes for the leader. */
  #askReadIndex(from: number, { remote }: Connection, asker: ResponseHandler): boolean {
    const leader = remote.kind === "node" ? remote.identity.id : 0;
    const isLost = (): boolean => this.cut === from || this.cut === leader;
    const answer = (response: Response): void => {
      if (!isLost()) this.#tasks.push(() => asker(response, this.nowMs));
    };
    if (!isLost()) this.part(leader).member.reads.handleRequest(null, answer, this.nowMs);
    return true;
  }

  #send(from: number, connection: Connection, frame: OutgoingFrame): void {
    if (connection.remote.kind !== "node") return;
    // Frames alias the log's memory; these are bytes that nobody else has.
    const read = decodeLargeFrame(pack(encodeFrame(frame)));
    if (typeof read === "string") throw new Error(read);
    this.flying.push({ from, to: connection.remote.identity.id, frame: read });
  }
}

function ignore(): void {}

/** Returns an event loop that drives `replica` and a `MemberWatch`, without a network or timers. */
function loopAround(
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
