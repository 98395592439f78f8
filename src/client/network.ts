/** The client's end of the network: one UDP socket, the sealed endpoint over it, and discovery. The
 *  socket and the network beneath are this machine's or a simulation's. */

import { type Address, DISCOVERY_PORT } from "../base/hosts.ts";
import type { MonotonicMs } from "../base/types.ts";
import type { DiscoveredNode } from "../discovery/discovered-nodes.ts";
import {
  Discovery,
  type DiscoveryOptions,
  type DiscoveryReport,
  type DiscoveryEnvironment,
  systemDiscovery,
} from "../discovery/discovery.ts";
import { afterPendingIo, type Clock, type Entropy, systemClock } from "../os/clock.ts";
import { datagramSizeLimits } from "../os/host.ts";
import type { Frame } from "../protocol/frames.ts";
import { Endpoint } from "../transport/endpoint.ts";
import type { ClusterKey } from "../transport/key.ts";
import type { Connection, NodeConnection } from "../transport/types.ts";
import {
  type OpenUdpResult,
  openUdpSocket,
  type UdpSocketOptions,
} from "../transport/udp-socket.ts";
import { RaftError, SAFE_TO_RETRY } from "./errors.ts";
import { KeyReloader } from "./key-reloader.ts";
import type { ClientOptions } from "./options.ts";

// ---------------------------------------------------------------------------------------------
// What a client needs of its environment: time, entropy, and a wire with discovery behind it. The
// simulator and the tests bring their own.

export interface WireListener {
  /** A node was met, is reached another way, or what it says of itself changed. */
  readonly onMet: (connection: Connection) => void;
  /** Byte strings in the frame alias a datagram. `nowMs`: when it was taken in. */
  readonly onFrame: (connection: Connection, frame: Frame, nowMs: MonotonicMs) => void;
  readonly onHint: (hint: DiscoveredNode) => void;
  /** The wire has switched to a key from `ClientOptions.reloadKey`. */
  readonly onKey: (key: ClusterKey) => void;
  /** One that was typed or is remembered; comes with the first `query` or after it. */
  readonly onAddress: (address: Address) => void;
}

export interface ClientWire {
  nodes(): readonly NodeConnection[];
  /** Tries to meet a node there; repeating it is harmless. */
  dial(address: Address, triesMax?: number): void;
  /** Drops the connection and dials its address again, to obtain the node's current hello. */
  reconnect(connection: Connection): void;
  /** Leaves at the end of this turn, with everything else for the same node. */
  send(connection: Connection, frame: Frame): void;
  /** Whether that request is larger than a datagram and has not arrived whole, as far as is
   *  known. */
  isSending(connection: Connection, requestId: number): boolean;
  /** Asks the network for nodes; they come as hints. */
  query(): void;
  report(): DiscoveryReport;
  close(): Promise<void>;
}

export interface ClientEnvironment {
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly openWire: (options: ClientOptions, listener: WireListener) => Promise<ClientWire>;
}

// ---------------------------------------------------------------------------------------------
// The real one.

/** What the wire needs of its environment. Its entropy is discovery's. */
interface WireGround {
  readonly clock: Clock;
  readonly discovery: DiscoveryEnvironment;
  readonly datagramBytesMax: (address: Address) => number;
  readonly openUdpSocket: (options: UdpSocketOptions) => Promise<OpenUdpResult>;
}

/** A client's environment on that ground. */
export function environmentOn(ground: () => WireGround): ClientEnvironment {
  const { clock, discovery } = ground();
  return {
    clock,
    entropy: discovery.entropy,
    openWire: (options, listener) => openWire(ground(), options, listener),
  };
}

/** Time, entropy and sockets of this machine; its interfaces are looked at when a client
 *  connects. */
export const systemGround: WireGround = {
  clock: systemClock,
  discovery: systemDiscovery,
  datagramBytesMax: datagramSizeLimits(),
  openUdpSocket,
};

/** That of a client whose program brings none. */
export const systemEnvironment: ClientEnvironment = environmentOn(() => systemGround);

async function openWire(
  ground: WireGround,
  options: ClientOptions,
  listener: WireListener,
): Promise<ClientWire> {
  const { clock } = ground;
  // Nobody knows this port yet.
  let receive = (_datagram: Uint8Array, _from: Address): void => undefined;
  const host = options.loopbackOnly === true ? "127.0.0.1" : "0.0.0.0";
  const opened = await ground.openUdpSocket({
    host,
    port: 0,
    onDatagram: (datagram, from) => receive(datagram, from),
  });
  if (!opened.ok) throw new RaftError("SOCKET_FAILED", opened.reason, { advice: SAFE_TO_RETRY });
  const { socket } = opened;
  const endpoint = new Endpoint({
    key: options.key,
    self: { kind: "client" },
    hello: null,
    entropy: ground.discovery.entropy,
    maxDatagramBytes: ground.datagramBytesMax,
    // The kernel counts its own bookkeeping in the buffer as well.
    receiveWindowBytes: Math.floor(socket.receiveBufferBytes / 2),
    transmit: (datagram, to, plaintext) => socket.send(datagram, to, plaintext),
    onHello: (connection) => listener.onMet(connection),
    onFrame: (connection, frame, nowMs) => listener.onFrame(connection, frame, nowMs),
    onDuplicateId: () => undefined,
  });
  const pump = new Pump(endpoint, clock);
  receive = (datagram, from) => {
    endpoint.receive(datagram, from, clock.monotonicMs());
    pump.later();
  };
  const keys = new KeyReloader(options, clock.monotonicMs());
  const onHint = (hint: DiscoveredNode): void => {
    const key = keys.handleBeacon(hint.beacon, hint.receivedMs);
    if (key !== null) {
      endpoint.setKey(key);
      listener.onKey(key);
    }
    listener.onHint(hint);
  };
  const lookAround: DiscoveryOptions = {
    host,
    peers: options.peers ?? [],
    remembered: options.knownAddresses ?? [],
    beacon: null,
    onDiscovered: onHint,
    onAddress: listener.onAddress,
    multicastPort: options.multicastPort ?? DISCOVERY_PORT,
    now: clock.monotonicMs,
    after: clock.after,
  };
  const discovery = await Discovery.open(lookAround, ground.discovery);
  return {
    nodes: () => endpoint.nodes(),
    dial(address, triesMax) {
      endpoint.dial(address, clock.monotonicMs(), triesMax);
      pump.soon();
    },
    reconnect(connection) {
      endpoint.disconnect(connection);
      endpoint.dial(connection.remote.address, clock.monotonicMs());
      pump.soon();
    },
    send(connection, frame) {
      endpoint.send(connection, frame);
      pump.soon();
    },
    isSending: (connection, requestId) => endpoint.isSending(connection, requestId),
    query: () => discovery.query(),
    report: () => discovery.report(),
    async close() {
      pump.stop();
      await Promise.all([discovery.close(), socket.close()]);
    },
  };
}

/** Flushes once per turn and keeps the endpoint's timers. */
class Pump {
  readonly #endpoint: Endpoint;
  readonly #clock: Clock;
  #dirty = false;
  #isAsked = false;
  #stopped = false;
  #dueMs: MonotonicMs = Infinity;
  #cancel: () => void = () => undefined;

  constructor(endpoint: Endpoint, clock: Clock) {
    this.#endpoint = endpoint;
    this.#clock = clock;
  }

  soon(): void {
    if (this.#dirty || this.#stopped) return;
    this.#dirty = true;
    queueMicrotask(() => this.#turn());
  }

  /** Once everything that has already arrived was taken in: one acknowledgement does for all. */
  later(): void {
    if (this.#isAsked) return;
    this.#isAsked = true;
    this.#clock.defer(() => {
      this.#isAsked = false;
      this.soon();
    });
  }

  stop(): void {
    this.#stopped = true;
    this.#cancel();
  }

  #turn(): void {
    this.#dirty = false;
    if (this.#stopped) return;
    const nowMs = this.#clock.monotonicMs();
    if (nowMs >= this.#endpoint.nextDeadlineMs()) this.#endpoint.tick(nowMs);
    this.#endpoint.flush(nowMs);
    const dueMs = this.#endpoint.nextDeadlineMs();
    // One that is set for earlier stays: deadlines move into the future with every answer.
    if (dueMs >= this.#dueMs) return;
    this.#cancel();
    this.#dueMs = dueMs;
    this.#cancel = afterPendingIo(this.#clock, Math.max(0, dueMs - nowMs), () => {
      this.#dueMs = Infinity;
      this.later();
    });
  }
}
