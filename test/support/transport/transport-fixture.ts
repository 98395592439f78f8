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
export function append(prevIndex: number, bytes: Uint8Array): Frame {
  const at = { term: 3, round: 1, prevLogIndex: prevIndex, prevLogTerm: 2, leaderCommit: 4 };
  return { type: "raft", message: { type: "append", ...at, records: [] }, prevChecksum: 77, bytes };
}

/** A frame to that node, which is met: the heartbeat of a round unless another is given. */
export function sendTo(party: Party, id: number, what: number | Frame = 1): void {
  const frame = typeof what === "number" ? heartbeat(what) : what;
  party.endpoint.send(party.endpoint.nodeConnection(id)!, frame);
}

export const hex16 = (digit: number) => digit.toString(16).padStart(2, "0").repeat(16);

export const CLUSTER_ID = hex16(0xcc);
/** Where those are who are no party. */
export const STRANGERS = "10.0.0.9";

export interface Spec {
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

export interface Party {
  readonly endpoint: Endpoint;
  readonly bootId: string;
  address: Address;
  readonly hellos: { connection: Connection; hello: NodeHello; first: boolean }[];
  readonly frames: { connection: Connection; frame: Frame }[];
  /** What is done with each; at first it is kept in `frames`. */
  take: (connection: Connection, frame: Frame) => void;
  readonly doubles: NodeHello[];
  hello: NodeHello | null;
}

export interface NetworkOptions {
  readonly seed?: number;
  /** 0 to 1. */
  readonly loss?: number;
  readonly duplication?: number;
  readonly delayMs?: readonly [number, number];
  readonly datagramBytesMax?: number;
  readonly receiveWindowBytes?: number;
}

/** A datagram and its way. */
export interface Said {
  readonly datagram: Uint8Array;
  readonly from: Address;
  readonly to: Address;
}

interface InFlight extends Said {
  readonly atMs: number;
  readonly order: number;
}

/** Delivers datagrams after a delay, turn by turn. */
export class Network {
  nowMs = 1_000;
  readonly parties = new Map<string, Party>();
  readonly seen: InFlight[] = [];
  /** Whoever else hears at an address. */
  readonly ears = new Map<string, Stranger["receive"]>();
  loss: number;
  /** Returns false to lose this datagram. */
  filter: (datagram: Uint8Array, from: Address, to: Address) => boolean = () => true;
  readonly #options: NetworkOptions;
  readonly #random: () => number;
  #flying: InFlight[] = [];
  #order = 0;
  #strangers = 0;

  constructor(options: NetworkOptions = {}) {
    this.#options = options;
    this.#random = seededRandom(options.seed ?? 1);
    this.loss = options.loss ?? 0;
  }

  node(spec: Spec): Party {
    const identity: NodeIdentity = {
      id: spec.id,
      incarnation: hex16(spec.incarnation ?? spec.id),
      bootId: hex16(spec.boot),
    };
    const hello = helloOf(identity, spec, this.#options.receiveWindowBytes ?? 425_984);
    return this.#join(spec, { kind: "node", identity }, hello);
  }

  /** Bytes on their way to that address. */
  bytesTo({ host, port }: Address): number {
    return this.#flying
      .filter(({ to }) => to.host === host && to.port === port)
      .reduce((sum, { datagram }) => sum + datagram.length, 0);
  }

  client(spec: Omit<Spec, "id">): Party {
    return this.#join({ ...spec, id: 0 }, { kind: "client" }, null);
  }

  /** Has asked whoever is at `to`, and met him if that was allowed. null: as a client. */
  stranger(to: Address, hello: NodeHello | null, key = unauthenticatedKey("test")): Stranger {
    const address = { host: STRANGERS, port: 1 + (this.#strangers++ % 60_000) };
    const transmit = (datagram: Uint8Array, at: Address) => this.inject(datagram, address, at);
    const parts = { entropy: seededEntropy(this.#strangers), transmit };
    const stranger = new Stranger(address, parts, hello, key);
    this.ears.set(formatAddress(address), (...heard) => stranger.receive(...heard));
    stranger.ask(to, this.nowMs);
    this.run(5);
    return stranger;
  }

  /** One asks the other, until both have met. A node is not told of a client. */
  meet(asking: Party, asked: Party, withinMs?: number): void {
    const told = asking.hello === null ? [asking] : [asking, asked];
    const before = told.map(({ hellos }) => hellos.length);
    asking.endpoint.dial(asked.address, this.nowMs);
    const haveMet = (): boolean => told.every(({ hellos }, at) => hellos.length > before[at]!);
    this.runUntil("both met", haveMet, withinMs);
  }

  /** Puts a datagram on the wire as if `from` had sent it. */
  inject(datagram: Uint8Array, from: Address, to: Address): void {
    const [min, max] = this.#options.delayMs ?? [0.1, 0.2];
    const atMs = this.nowMs + min + (max - min) * this.#random();
    this.#flying.push({ atMs, order: this.#order++, datagram, from, to });
  }

  /** One delivery, tick or flush; false when nothing is due before `untilMs`. */
  step(untilMs: number): boolean {
    for (const party of this.parties.values()) party.endpoint.flush(this.nowMs);
    let nextMs = Math.min(
      ...this.#flying.map((d) => d.atMs),
      ...[...this.parties.values()].map((p) => p.endpoint.nextDeadlineMs()),
    );
    if (nextMs > untilMs) {
      this.nowMs = untilMs;
      return false;
    }
    nextMs = Math.max(nextMs, this.nowMs);
    this.nowMs = nextMs;
    const due = this.#flying
      .filter((d) => d.atMs <= nextMs)
      .sort((a, b) => a.atMs - b.atMs || a.order - b.order);
    this.#flying = this.#flying.filter((d) => d.atMs > nextMs);
    for (const { datagram, from, to } of due) {
      const party = this.parties.get(formatAddress(to));
      if (party === undefined) this.ears.get(formatAddress(to))?.(datagram, from, nextMs);
      else party.endpoint.receive(datagram, from, nextMs);
    }
    for (const party of this.parties.values()) {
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
  repeat(rounds: number, everyMs: number, act: (round: number) => void): void {
    for (let round = 0; round < rounds; round++) {
      act(round);
      this.run(everyMs);
    }
  }

  /** Runs until the condition holds; throws with `what` after `withinMs` of virtual time. */
  runUntil(what: string, condition: () => boolean, withinMs = 10_000): void {
    const untilMs = this.nowMs + withinMs;
    while (!condition())
      if (!this.step(untilMs)) throw new Error(`not within ${withinMs} ms: ${what}`);
  }

  move(party: Party, address: Address): void {
    this.parties.delete(formatAddress(party.address));
    party.address = address;
    if (party.hello !== null) party.hello = { ...party.hello, addresses: [address] };
    this.parties.set(formatAddress(address), party);
  }

  stop(party: Party): void {
    this.parties.delete(formatAddress(party.address));
  }

  #join(spec: Spec, self: EndpointOptions["self"], hello: NodeHello | null): Party {
    const address = spec.address ?? {
      host: "10.0.0.1",
      port: 7400 + (spec.id === 0 ? 500 + spec.boot : spec.id),
    };
    const entropy =
      spec.entropy ?? seededEntropy((spec.seed ?? spec.boot) + 10_000 * (this.#options.seed ?? 1));
    const frames: Party["frames"] = [];
    const party: Omit<Party, "endpoint"> = {
      bootId: hex16(spec.boot),
      address,
      hellos: [],
      frames,
      take: (connection, frame) => void frames.push({ connection, frame: structuredClone(frame) }),
      doubles: [],
      hello: hello === null ? null : { ...hello, addresses: [address] },
    };
    const endpoint = new Endpoint({
      key: spec.key ?? unauthenticatedKey("test"),
      self,
      hello: hello === null ? null : () => party.hello!,
      entropy,
      maxDatagramBytes: () => this.#options.datagramBytesMax ?? 1_200,
      receiveWindowBytes: this.#options.receiveWindowBytes ?? 425_984,
      transmit: (datagram, to) => this.#transmit(datagram, party.address, to),
      onHello: (connection, heard, first) => party.hellos.push({ connection, hello: heard, first }),
      onFrame: (connection, frame) => party.take(connection, frame),
      onDuplicateId: (heard) => party.doubles.push(heard),
    });
    const whole = Object.assign(party, { endpoint });
    this.parties.set(formatAddress(address), whole);
    return whole;
  }

  #transmit(datagram: Uint8Array, from: Address, to: Address): void {
    this.seen.push({ atMs: this.nowMs, order: this.seen.length, datagram, from, to });
    if (!this.filter(datagram, from, to) || this.#random() < this.loss) return;
    this.inject(datagram, from, to);
    if (this.#random() < (this.#options.duplication ?? 0)) this.inject(datagram, from, to);
  }
}

export function helloOf(
  identity: NodeIdentity,
  spec: Partial<Spec> = {},
  receiveWindowBytes = 425_984,
): NodeHello {
  return {
    ...identity,
    bootCount: spec.bootCount ?? 1,
    clusterId: spec.clusterId === undefined ? CLUSTER_ID : spec.clusterId,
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

export function introductionOf(hello: NodeHello | null): PeerInfo {
  const { bootId, receiveWindowBytes } = hello ?? { bootId: hex16(0xee), receiveWindowBytes: 9 };
  return { bootId, receiveWindowBytes, hello };
}

/** Somebody who meets others by the rules, and then seals what he likes. */
export class Stranger {
  readonly address: Address;
  /** His connections, in the order in which they were made. */
  readonly sessions: SecureSession[] = [];
  readonly #handshake: Handshake;

  constructor(
    address: Address,
    parts: Pick<HandshakeOptions, "entropy" | "transmit">,
    hello: NodeHello | null,
    key = unauthenticatedKey("test"),
  ) {
    const introduction = introductionOf(hello);
    this.address = address;
    this.#handshake = new Handshake({
      ...parts,
      key,
      isNode: hello !== null,
      peerInfo: () => introduction,
      countDrop: () => {},
      onEstablished: (session) => {
        this.sessions.push(session);
        if (!session.parameters.isInitiator) this.#handshake.sendResponse(session);
      },
      onProbe: () => {},
      onData: () => {},
    });
  }

  ask(address: Address, nowMs: number): void {
    this.#handshake.initiate(address, nowMs);
  }

  receive(datagram: Uint8Array, from: Address, nowMs: number): void {
    this.#handshake.receive(datagram, from, nowMs);
  }
}

/** Node 1, alone on its network. */
export function oneNode(options: NetworkOptions = {}): { network: Network; node: Party } {
  const network = new Network(options);
  return { network, node: network.node({ id: 1, boot: 1 }) };
}

/** Two nodes of one cluster that know nothing of each other. */
export function twoNodes(options: NetworkOptions = {}): { network: Network; a: Party; b: Party } {
  const { network, node: a } = oneNode(options);
  return { network, a, b: network.node({ id: 2, boot: 2 }) };
}

/** Two nodes of one cluster that have met. */
export function metPair(options: NetworkOptions = {}) {
  const { network, a, b } = twoNodes(options);
  network.meet(a, b);
  network.run(200);
  return { network, a, b, toB: a.endpoint.nodeConnection(2)!, toA: b.endpoint.nodeConnection(1)! };
}
