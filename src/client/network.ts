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

export interface NetworkListener {
  /** A node was met, is reached another way, or what it says of itself changed. */
  readonly onConnected: (connection: Connection) => void;
  /** Byte strings in the frame alias a datagram. `nowMs`: when it was taken in. */
  readonly onFrame: (connection: Connection, frame: Frame, nowMs: MonotonicMs) => void;
  readonly onDiscovered: (hint: DiscoveredNode) => void;
  /** The wire has switched to a key from `ClientOptions.reloadKey`. */
  readonly onKeyChanged: (key: ClusterKey) => void;
  /** One that was typed or is remembered; comes with the first `query` or after it. */
  readonly onAddress: (address: Address) => void;
}

export interface ClientNetwork {
  nodes(): readonly NodeConnection[];
  /** Tries to meet a node there; repeating it is harmless. */
  dial(address: Address, maxAttempts?: number): void;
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
  readonly openNetwork: (
    options: ClientOptions,
    listener: NetworkListener,
  ) => Promise<ClientNetwork>;
}

// ---------------------------------------------------------------------------------------------
// The real one.

/** What the wire needs of its environment. Its entropy is discovery's. */
interface NetworkDependencies {
  readonly clock: Clock;
  readonly discovery: DiscoveryEnvironment;
  readonly maxDatagramBytes: (address: Address) => number;
  readonly openUdpSocket: (options: UdpSocketOptions) => Promise<OpenUdpResult>;
}

/** A client's environment on that ground. */
export function createEnvironment(dependencies: () => NetworkDependencies): ClientEnvironment {
  const { clock, discovery } = dependencies();
  return {
    clock,
    entropy: discovery.entropy,
    openNetwork: (options, listener) => openNetwork(dependencies(), options, listener),
  };
}

/** Time, entropy and sockets of this machine; its interfaces are looked at when a client
 *  connects. */
export const systemNetworkDependencies: NetworkDependencies = {
  clock: systemClock,
  discovery: systemDiscovery,
  maxDatagramBytes: datagramSizeLimits(),
  openUdpSocket,
};

/** That of a client whose program brings none. */
export const systemEnvironment: ClientEnvironment = createEnvironment(
  () => systemNetworkDependencies,
);

async function openNetwork(
  dependencies: NetworkDependencies,
  options: ClientOptions,
  listener: NetworkListener,
): Promise<ClientNetwork> {
  const { clock } = dependencies;
  // Nobody knows this port yet.
  let receive = (_datagram: Uint8Array, _from: Address): void => undefined;
  const host = options.loopbackOnly === true ? "127.0.0.1" : "0.0.0.0";
  const opened = await dependencies.openUdpSocket({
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
    entropy: dependencies.discovery.entropy,
    maxDatagramBytes: dependencies.maxDatagramBytes,
    // The kernel counts its own bookkeeping in the buffer as well.
    receiveWindowBytes: Math.floor(socket.receiveBufferBytes / 2),
    transmit: (datagram, to, plaintext) => socket.send(datagram, to, plaintext),
    onHello: (connection) => listener.onConnected(connection),
    onFrame: (connection, frame, nowMs) => listener.onFrame(connection, frame, nowMs),
    onDuplicateId: () => undefined,
  });
  const driver = new EndpointDriver(endpoint, clock);
  receive = (datagram, from) => {
    endpoint.receive(datagram, from, clock.monotonicMs());
    driver.scheduleFlushAfterInput();
  };
  const keyReloader = new KeyReloader(options, clock.monotonicMs());
  const onHint = (hint: DiscoveredNode): void => {
    const key = keyReloader.handleBeacon(hint.beacon, hint.receivedMs);
    if (key !== null) {
      endpoint.setKey(key);
      listener.onKeyChanged(key);
    }
    listener.onDiscovered(hint);
  };
  const discoveryOptions: DiscoveryOptions = {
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
  const discovery = await Discovery.open(discoveryOptions, dependencies.discovery);
  return {
    nodes: () => endpoint.nodes(),
    dial(address, maxAttempts) {
      endpoint.dial(address, clock.monotonicMs(), maxAttempts);
      driver.scheduleFlush();
    },
    reconnect(connection) {
      endpoint.disconnect(connection);
      endpoint.dial(connection.remote.address, clock.monotonicMs());
      driver.scheduleFlush();
    },
    send(connection, frame) {
      endpoint.send(connection, frame);
      driver.scheduleFlush();
    },
    isSending: (connection, requestId) => endpoint.isSending(connection, requestId),
    query: () => discovery.query(),
    report: () => discovery.report(),
    async close() {
      driver.stop();
      await Promise.all([discovery.close(), socket.close()]);
    },
  };
}

/** Flushes once per turn and keeps the endpoint's timers. */
class EndpointDriver {
  readonly #endpoint: Endpoint;
  readonly #clock: Clock;
  #isFlushScheduled = false;
  #isWaitingForInput = false;
  #isStopped = false;
  #timerDueMs: MonotonicMs = Infinity;
  #cancelTimer: () => void = () => undefined;

  constructor(endpoint: Endpoint, clock: Clock) {
    this.#endpoint = endpoint;
    this.#clock = clock;
  }

  scheduleFlush(): void {
    if (this.#isFlushScheduled || this.#isStopped) return;
    this.#isFlushScheduled = true;
    queueMicrotask(() => this.#flush());
  }

  /** Once everything that has already arrived was taken in: one acknowledgement does for all. */
  scheduleFlushAfterInput(): void {
    if (this.#isWaitingForInput) return;
    this.#isWaitingForInput = true;
    this.#clock.defer(() => {
      this.#isWaitingForInput = false;
      this.scheduleFlush();
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelTimer();
  }

  #flush(): void {
    this.#isFlushScheduled = false;
    if (this.#isStopped) return;
    const nowMs = this.#clock.monotonicMs();
    if (nowMs >= this.#endpoint.nextDeadlineMs()) this.#endpoint.tick(nowMs);
    this.#endpoint.flush(nowMs);
    const dueMs = this.#endpoint.nextDeadlineMs();
    // One that is set for earlier stays: deadlines move into the future with every answer.
    if (dueMs >= this.#timerDueMs) return;
    this.#cancelTimer();
    this.#timerDueMs = dueMs;
    this.#cancelTimer = afterPendingIo(this.#clock, Math.max(0, dueMs - nowMs), () => {
      this.#timerDueMs = Infinity;
      this.scheduleFlushAfterInput();
    });
  }
}
