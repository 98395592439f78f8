/** Endpoints over an in-memory network with virtual time, for the tests of this folder. */

import { type Address, formatAddress } from "../../../src/base/hosts.ts";
import { seededRandom } from "../../../src/base/random.ts";
import type { ClusterId, NodeIdentity } from "../../../src/base/types.ts";
import type { Entropy } from "../../../src/os/entropy.ts";
import type { Frame } from "../../../src/protocol/frames.ts";
import type { PeerInfo, NodeHello } from "../../../src/protocol/hello.ts";
import { Endpoint } from "../../../src/transport/endpoint.ts";
import { Handshake, type HandshakeOptions } from "../../../src/transport/handshake.ts";
import { unauthenticatedKey, type ClusterKey } from "../../../src/transport/key.ts";
import type { SecureSession } from "../../../src/transport/secure-session.ts";
import type { Connection, EndpointOptions } from "../../../src/transport/types.ts";

export function seededEntropy(seed: number): Entropy {
  const next = seededRandom(seed);
  return (count) => Uint8Array.from({ length: count }, () => Math.floor(next() * 256));
}

export const heartbeat = (round: number): Frame => ({
  type: "raft",
  message: { type: "heartbeat", term: 3, round, leaderCommit: 9 },
});

/** Records for a follower, as many bytes as you like. */
export function appendFrame(prevIndex: number, bytes: Uint8Array): Frame {
  const at = { term: 3, round: 1, prevLogIndex: prevIndex, prevLogTerm: 2, leaderCommit: 4 };
  return { type: "raft", message: { type: "append", ...at, records: [] }, prevChecksum: 77, bytes };
}

/** A frame to that node, which is met: the heartbeat of a round unless another is given. */
export function sendTo(process: TestProcess, id: number, frameOrRound: number | Frame = 1): void {
  const frame = typeof frameOrRound === "number" ? heartbeat(frameOrRound) : frameOrRound;
  process.endpoint.send(process.endpoint.nodeConnection(id)!, frame);
}

export const hex16 = (byte: number) => byte.toString(16).padStart(2, "0").repeat(16);

export const CLUSTER_ID = hex16(0xcc);
/** Where those are who are no party. */
export const FAKE_PEER_HOST = "10.0.0.9";

export interface ProcessOptions {
  readonly id: number;
  /** Tells processes apart: the boot id is made of it. */
  readonly boot: number;
  readonly incarnation?: number;
  readonly bootCount?: number;
  readonly clusterId?: ClusterId | null;
  readonly address?: Address;
  readonly key?: ClusterKey;
  /** Of the entropy; default: the boot. */
  readonly seed?: number;
  /** Others than those of a seed. */
  readonly entropy?: Entropy;
}

export interface TestProcess {
  readonly endpoint: Endpoint;
  readonly bootId: string;
  address: Address;
  readonly hellos: { connection: Connection; hello: NodeHello; isFirst: boolean }[];
  readonly frames: { connection: Connection; frame: Frame }[];
  /** What is done with each; at first it is kept in `frames`. */
  onFrame: (connection: Connection, frame: Frame) => void;
  readonly duplicateIdHellos: NodeHello[];
  hello: NodeHello | null;
}

export interface FakeNetworkOptions {
  readonly seed?: number;
  /** 0 to 1. */
  readonly loss?: number;
  readonly duplication?: number;
  readonly delayMs?: readonly [number, number];
  readonly maxDatagramBytes?: number;
  readonly receiveWindowBytes?: number;
}

/** A datagram and its way. */
export interface AddressedDatagram {
  readonly datagram: Uint8Array;
  readonly from: Address;
  readonly to: Address;
}

interface TimedDatagram extends AddressedDatagram {
  readonly atMs: number;
  readonly order: number;
}

/** Delivers datagrams after a delay, turn by turn. */
export class FakeNetwork {
  nowMs = 1_000;
  readonly processes = new Map<string, TestProcess>();
  readonly sent: TimedDatagram[] = [];
  /** Whoever else hears at an address. */
  readonly listeners = new Map<string, FakePeer["receive"]>();
  loss: number;
  /** Returns false to lose this datagram. */
  filter: (datagram: Uint8Array, from: Address, to: Address) => boolean = () => true;
  readonly #options: FakeNetworkOptions;
  readonly #random: () => number;
  #inFlight: TimedDatagram[] = [];
  #order = 0;
  #fakePeerCount = 0;

  constructor(options: FakeNetworkOptions = {}) {
    this.#options = options;
    this.#random = seededRandom(options.seed ?? 1);
    this.loss = options.loss ?? 0;
  }

  node(options: ProcessOptions): TestProcess {
    const identity: NodeIdentity = {
      id: options.id,
      incarnation: hex16(options.incarnation ?? options.id),
      bootId: hex16(options.boot),
    };
    const hello = helloOf(identity, options, this.#options.receiveWindowBytes ?? 425_984);
    return this.#addProcess(options, { kind: "node", identity }, hello);
  }

  /** Bytes on their way to that address. */
  bytesInFlightTo({ host, port }: Address): number {
    return this.#inFlight
      .filter(({ to }) => to.host === host && to.port === port)
      .reduce((sum, { datagram }) => sum + datagram.length, 0);
  }

  client(options: Omit<ProcessOptions, "id">): TestProcess {
    return this.#addProcess({ ...options, id: 0 }, { kind: "client" }, null);
  }

  /** Has asked whoever is at `to`, and met him if that was allowed. null: as a client. */
  fakePeer(to: Address, hello: NodeHello | null, key = unauthenticatedKey("test")): FakePeer {
    const address = { host: FAKE_PEER_HOST, port: 1 + (this.#fakePeerCount++ % 60_000) };
    const transmit = (datagram: Uint8Array, at: Address) => this.inject(datagram, address, at);
    const dependencies = { entropy: seededEntropy(this.#fakePeerCount), transmit };
    const fakePeer = new FakePeer(address, dependencies, hello, key);
    this.listeners.set(formatAddress(address), (...heard) => fakePeer.receive(...heard));
    fakePeer.dial(to, this.nowMs);
    this.run(5);
    return fakePeer;
  }

  /** One asks the other, until both have met. A node is not told of a client. */
  connect(initiator: TestProcess, responder: TestProcess, withinMs?: number): void {
    const notified = initiator.hello === null ? [initiator] : [initiator, responder];
    const before = notified.map(({ hellos }) => hellos.length);
    initiator.endpoint.dial(responder.address, this.nowMs);
    const isConnected = (): boolean =>
      notified.every(({ hellos }, at) => hellos.length > before[at]!);
    this.runUntil("both met", isConnected, withinMs);
  }

  /** Puts a datagram on the wire as if `from` had sent it. */
  inject(datagram: Uint8Array, from: Address, to: Address): void {
    const [min, max] = this.#options.delayMs ?? [0.1, 0.2];
    const atMs = this.nowMs + min + (max - min) * this.#random();
    this.#inFlight.push({ atMs, order: this.#order++, datagram, from, to });
  }

  /** One delivery, tick or flush; false when nothing is due before `untilMs`. */
  step(untilMs: number): boolean {
    for (const process of this.processes.values()) process.endpoint.flush(this.nowMs);
    let nextMs = Math.min(
      ...this.#inFlight.map((d) => d.atMs),
      ...[...this.processes.values()].map((p) => p.endpoint.nextDeadlineMs()),
    );
    if (nextMs > untilMs) {
      this.nowMs = untilMs;
      return false;
    }
    nextMs = Math.max(nextMs, this.nowMs);
    this.nowMs = nextMs;
    const due = this.#inFlight
      .filter((d) => d.atMs <= nextMs)
      .sort((a, b) => a.atMs - b.atMs || a.order - b.order);
    this.#inFlight = this.#inFlight.filter((d) => d.atMs > nextMs);
    for (const { datagram, from, to } of due) {
      const party = this.processes.get(formatAddress(to));
      if (party === undefined) this.listeners.get(formatAddress(to))?.(datagram, from, nextMs);
      else party.endpoint.receive(datagram, from, nextMs);
    }
    for (const party of this.processes.values()) {
      if (party.endpoint.nextDeadlineMs() <= nextMs) party.endpoint.tick(nextMs);
      party.endpoint.flush(nextMs);
    }
    return true;
  }

  run(forMs: number): void {
    const untilMs = this.nowMs + forMs;
    while (this.step(untilMs));
  }

  /** So many rounds: something is done, and `everyMs` pass. */
  repeat(rounds: number, everyMs: number, action: (round: number) => void): void {
    for (let round = 0; round < rounds; round++) {
      action(round);
      this.run(everyMs);
    }
  }

  /** Runs until the condition holds; throws with `frameOrRound` after `withinMs` of virtual time. */
  runUntil(frameOrRound: string, condition: () => boolean, withinMs = 10_000): void {
    const untilMs = this.nowMs + withinMs;
    while (!condition())
      if (!this.step(untilMs)) throw new Error(`not within ${withinMs} ms: ${frameOrRound}`);
  }

  move(process: TestProcess, address: Address): void {
    this.processes.delete(formatAddress(process.address));
    process.address = address;
    if (process.hello !== null) process.hello = { ...process.hello, addresses: [address] };
    this.processes.set(formatAddress(address), process);
  }

  stop(process: TestProcess): void {
    this.processes.delete(formatAddress(process.address));
  }

  #addProcess(
    options: ProcessOptions,
    self: EndpointOptions["self"],
    hello: NodeHello | null,
  ): TestProcess {
    const address = options.address ?? {
      host: "10.0.0.1",
      port: 7400 + (options.id === 0 ? 500 + options.boot : options.id),
    };
    const entropy =
      options.entropy ??
      seededEntropy((options.seed ?? options.boot) + 10_000 * (this.#options.seed ?? 1));
    const frames: TestProcess["frames"] = [];
    const process: Omit<TestProcess, "endpoint"> = {
      bootId: hex16(options.boot),
      address,
      hellos: [],
      frames,
      onFrame: (connection, frame) =>
        void frames.push({ connection, frame: structuredClone(frame) }),
      duplicateIdHellos: [],
      hello: hello === null ? null : { ...hello, addresses: [address] },
    };
    const endpoint = new Endpoint({
      key: options.key ?? unauthenticatedKey("test"),
      self,
      hello: hello === null ? null : () => process.hello!,
      entropy,
      maxDatagramBytes: () => this.#options.maxDatagramBytes ?? 1_200,
      receiveWindowBytes: this.#options.receiveWindowBytes ?? 425_984,
      transmit: (datagram, to) => this.#transmit(datagram, process.address, to),
      onHello: (connection, heard, first) =>
        process.hellos.push({ connection, hello: heard, isFirst: first }),
      onFrame: (connection, frame) => process.onFrame(connection, frame),
      onDuplicateId: (heard) => process.duplicateIdHellos.push(heard),
    });
    const complete = Object.assign(process, { endpoint });
    this.processes.set(formatAddress(address), complete);
    return complete;
  }

  #transmit(datagram: Uint8Array, from: Address, to: Address): void {
    this.sent.push({ atMs: this.nowMs, order: this.sent.length, datagram, from, to });
    if (!this.filter(datagram, from, to) || this.#random() < this.loss) return;
    this.inject(datagram, from, to);
    if (this.#random() < (this.#options.duplication ?? 0)) this.inject(datagram, from, to);
  }
}

export function helloOf(
  identity: NodeIdentity,
  options: Partial<ProcessOptions> = {},
  receiveWindowBytes = 425_984,
): NodeHello {
  return {
    ...identity,
    bootCount: options.bootCount ?? 1,
    clusterId: options.clusterId === undefined ? CLUSTER_ID : options.clusterId,
    bootstrapRecord: null,
    createdAtMs: null,
    lastIndex: 0,
    isMember: true,
    initialVoters: [1, 2, 3],
    timings: { heartbeatMs: 75, electionMinMs: 300, electionMaxMs: 600 },
    connectedMembers: [],
    version: "1.0.0",
    addresses: [{ host: "10.0.0.1", port: 7401 }],
    receiveWindowBytes,
    userHost: "ana@lab-07",
    uptimeMs: 12,
    dataDir: "/home/ana/d1",
    successors: [],
  };
}

export function peerInfoOf(hello: NodeHello | null): PeerInfo {
  const { bootId, receiveWindowBytes } = hello ?? { bootId: hex16(0xee), receiveWindowBytes: 9 };
  return { bootId, receiveWindowBytes, hello };
}

/** Somebody who meets others by the rules, and then seals what he likes. */
export class FakePeer {
  readonly address: Address;
  /** His connections, in the order in which they were made. */
  readonly sessions: SecureSession[] = [];
  readonly #handshake: Handshake;

  constructor(
    address: Address,
    dependencies: Pick<HandshakeOptions, "entropy" | "transmit">,
    hello: NodeHello | null,
    key = unauthenticatedKey("test"),
  ) {
    const peerInfo = peerInfoOf(hello);
    this.address = address;
    this.#handshake = new Handshake({
      ...dependencies,
      key,
      isNode: hello !== null,
      peerInfo: () => peerInfo,
      countDrop: () => {},
      onEstablished: (session) => {
        this.sessions.push(session);
        if (!session.parameters.isInitiator) this.#handshake.sendResponse(session);
      },
      onProbe: () => {},
      onData: () => {},
    });
  }

  dial(address: Address, nowMs: number): void {
    this.#handshake.initiate(address, nowMs);
  }

  receive(datagram: Uint8Array, from: Address, nowMs: number): void {
    this.#handshake.receive(datagram, from, nowMs);
  }
}

/** Node 1, alone on its network. */
export function oneNode(options: FakeNetworkOptions = {}): {
  network: FakeNetwork;
  node: TestProcess;
} {
  const network = new FakeNetwork(options);
  return { network, node: network.node({ id: 1, boot: 1 }) };
}

/** Two nodes of one cluster that know nothing of each other. */
export function twoNodes(options: FakeNetworkOptions = {}): {
  network: FakeNetwork;
  a: TestProcess;
  b: TestProcess;
} {
  const { network, node: a } = oneNode(options);
  return { network, a, b: network.node({ id: 2, boot: 2 }) };
}

/** Two nodes of one cluster that have met. */
export function connectedPair(options: FakeNetworkOptions = {}) {
  const { network, a, b } = twoNodes(options);
  network.connect(a, b);
  network.run(200);
  return { network, a, b, toB: a.endpoint.nodeConnection(2)!, toA: b.endpoint.nodeConnection(1)! };
}
