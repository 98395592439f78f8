/** Runs real transport endpoints on an in-memory network with a virtual clock. */

import { type Address, formatAddress } from "../../../src/base/hosts.ts";
import { seededRandom } from "../../../src/base/random.ts";
import type { ClusterId, NodeIdentity } from "../../../src/base/types.ts";
import type { Entropy } from "../../../src/base/os/entropy.ts";
import type { Frame } from "../../../src/formats/frames.ts";
import type { NodeHello } from "../../../src/formats/hello.ts";
import { Endpoint } from "../../../src/network/transport/endpoint.ts";
import { type ClusterKey, unauthenticatedKey } from "../../../src/network/transport/key.ts";
import type { Connection, EndpointOptions } from "../../../src/network/transport/types.ts";
import { FAKE_PEER_HOST, FakePeer } from "./fake-peer.ts";
import { helloOf, hex16 } from "./sample-hellos.ts";
import { seededEntropy } from "./seeded-entropy.ts";

/** The identity, address and key of a node or client on a `FakeNetwork`. */
export interface ProcessOptions {
  readonly id: number;
  /** A number from 0 to 255 from which the boot ID is built. It tells processes apart. */
  readonly boot: number;
  /** A number from 0 to 255 from which the incarnation is built. Defaults to the node ID. */
  readonly incarnation?: number;
  readonly bootCount?: number;
  readonly clusterId?: ClusterId | null;
  readonly address?: Address;
  readonly key?: ClusterKey;
  /** The seed of the process's random bytes. Defaults to `boot`. */
  readonly seed?: number;
  /** A source of random bytes to use instead of the seeded source. */
  readonly entropy?: Entropy;
}

/** A node or client on a `FakeNetwork`, with a record of everything that its endpoint reported. */
export interface TestProcess {
  readonly endpoint: Endpoint;
  readonly bootId: string;
  address: Address;
  /** The hellos that the endpoint has received from nodes, oldest first. */
  readonly hellos: { connection: Connection; hello: NodeHello; isFirst: boolean }[];
  readonly frames: { connection: Connection; frame: Frame }[];
  /**
   * The handler for received frames. The default handler appends a copy of each frame to `frames`.
   */
  onFrame: (connection: Connection, frame: Frame) => void;
  /** The hellos received from other processes that use this node's ID. */
  readonly duplicateIdHellos: NodeHello[];
  /** The hello that this node sends to its peers. Null for a client. */
  hello: NodeHello | null;
}

/** The fault rates and size limits of a `FakeNetwork`. */
export interface FakeNetworkOptions {
  readonly seed?: number;
  /** The probability that a datagram is lost, from 0 to 1. */
  readonly loss?: number;
  /** The probability that a datagram is delivered twice, from 0 to 1. */
  readonly duplication?: number;
  /** The minimum and maximum one-way delay of a datagram. */
  readonly delayMs?: readonly [number, number];
  readonly maxDatagramBytes?: number;
  readonly receiveWindowBytes?: number;
}

/** A datagram with its source and destination addresses. */
export interface AddressedDatagram {
  readonly datagram: Uint8Array;
  readonly from: Address;
  readonly to: Address;
}

interface TimedDatagram extends AddressedDatagram {
  readonly atMs: number;
  readonly order: number;
}

/**
 * An in-memory network with a virtual clock. It connects real `Endpoint` objects, and can delay,
 * lose and duplicate their datagrams.
 */
export class FakeNetwork {
  nowMs = 1_000;
  /** The running nodes and clients, keyed by "host:port". */
  readonly processes = new Map<string, TestProcess>();
  /** Every datagram that an endpoint has sent, including those that the network lost. */
  readonly sent: TimedDatagram[] = [];
  /** Handlers for datagrams sent to addresses that have no endpoint, keyed by "host:port". */
  readonly listeners = new Map<string, FakePeer["receive"]>();
  /** The probability that a datagram is lost, from 0 to 1. */
  loss: number;
  /**
   * A predicate that sees every datagram that an endpoint sends. If it returns false, the datagram
   * is lost.
   */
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

  /** Starts a node on this network. */
  node(options: ProcessOptions): TestProcess {
    const identity: NodeIdentity = {
      id: options.id,
      incarnation: hex16(options.incarnation ?? options.id),
      bootId: hex16(options.boot),
    };
    const hello = helloOf(identity, options, this.#options.receiveWindowBytes ?? 425_984);
    return this.#addProcess(options, { kind: "node", identity }, hello);
  }

  /** Returns the total size of the datagrams that are in flight to the given address. */
  bytesInFlightTo({ host, port }: Address): number {
    return this.#inFlight
      .filter(({ to }) => to.host === host && to.port === port)
      .reduce((sum, { datagram }) => sum + datagram.length, 0);
  }

  /** Starts a client on this network. */
  client(options: Omit<ProcessOptions, "id">): TestProcess {
    return this.#addProcess({ ...options, id: 0 }, { kind: "client" }, null);
  }

  /**
   * Creates a `FakePeer` and lets it attempt a handshake with the process at `to`. The peer has no
   * sessions afterwards if the handshake was rejected.
   *
   * @param hello - The hello that the peer presents as a node, or null to connect as a client.
   */
  fakePeer(to: Address, hello: NodeHello | null, key = unauthenticatedKey("test")): FakePeer {
    const address = { host: FAKE_PEER_HOST, port: 1 + (this.#fakePeerCount++ % 60_000) };
    const transmit = (datagram: Uint8Array, target: Address) =>
      this.inject(datagram, address, target);
    const dependencies = { entropy: seededEntropy(this.#fakePeerCount), transmit };
    const fakePeer = new FakePeer(address, dependencies, hello, key);
    this.listeners.set(formatAddress(address), (...args) => fakePeer.receive(...args));
    fakePeer.dial(to, this.nowMs);
    this.run(5);
    return fakePeer;
  }

  /**
   * Makes `initiator` dial `responder`, and runs the network until both have received a hello. If
   * the initiator is a client, only the client waits for a hello, because clients send none.
   *
   * @throws If the processes do not connect within `withinMs` of virtual time.
   */
  connect(initiator: TestProcess, responder: TestProcess, withinMs?: number): void {
    const notified = initiator.hello === null ? [initiator] : [initiator, responder];
    const before = notified.map(({ hellos }) => hellos.length);
    initiator.endpoint.dial(responder.address, this.nowMs);
    const isConnected = (): boolean =>
      notified.every(({ hellos }, i) => hellos.length > before[i]!);
    this.runUntil("the processes connect", isConnected, withinMs);
  }

  /**
   * Queues a datagram for delivery as if `from` had sent it. The datagram bypasses `filter` and
   * `loss`.
   */
  inject(datagram: Uint8Array, from: Address, to: Address): void {
    const [min, max] = this.#options.delayMs ?? [0.1, 0.2];
    const atMs = this.nowMs + min + (max - min) * this.#random();
    this.#inFlight.push({ atMs, order: this.#order++, datagram, from, to });
  }

  /**
   * Advances the clock to the next delivery or timer, and processes everything that is then due.
   *
   * @returns False if nothing is due by `untilMs`. The clock then advances to `untilMs`.
   */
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
      const process = this.processes.get(formatAddress(to));
      if (process === undefined) this.listeners.get(formatAddress(to))?.(datagram, from, nextMs);
      else process.endpoint.receive(datagram, from, nextMs);
    }
    for (const process of this.processes.values()) {
      if (process.endpoint.nextDeadlineMs() <= nextMs) process.endpoint.tick(nextMs);
      process.endpoint.flush(nextMs);
    }
    return true;
  }

  /** Runs the network for `forMs` of virtual time. */
  run(forMs: number): void {
    const untilMs = this.nowMs + forMs;
    while (this.step(untilMs));
  }

  /** Calls `action` once per round, and runs the network for `everyMs` after each call. */
  repeat(rounds: number, everyMs: number, action: (round: number) => void): void {
    for (let round = 0; round < rounds; round++) {
      action(round);
      this.run(everyMs);
    }
  }

  /**
   * Runs the network until `condition` returns true.
   *
   * @throws An error that contains `description`, if `withinMs` of virtual time pass first.
   */
  runUntil(description: string, condition: () => boolean, withinMs = 10_000): void {
    const untilMs = this.nowMs + withinMs;
    while (!condition())
      if (!this.step(untilMs)) throw new Error(`not within ${withinMs} ms: ${description}`);
  }

  /** Gives a process a new address, without notifying its peers. Also resumes a stopped process. */
  move(process: TestProcess, address: Address): void {
    this.processes.delete(formatAddress(process.address));
    process.address = address;
    if (process.hello !== null) process.hello = { ...process.hello, addresses: [address] };
    this.processes.set(formatAddress(address), process);
  }

  /** Removes a process from the network without notifying its peers, as a crash would. */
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
      onHello: (connection, remoteHello, isFirst) =>
        process.hellos.push({ connection, hello: remoteHello, isFirst }),
      onFrame: (connection, frame) => process.onFrame(connection, frame),
      onDuplicateId: (remoteHello) => process.duplicateIdHellos.push(remoteHello),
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
