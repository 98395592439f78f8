/**
 * Builds a client's network from a UDP socket, an encrypting transport endpoint and discovery. The
 * same code runs on real sockets and in the simulator.
 */

import { type Address, DISCOVERY_PORT } from "../base/hosts.ts";
import { namesIpv6Address } from "../base/peer-spec.ts";
import type { DiscoveredNode } from "../network/discovery/discovered-nodes.ts";
import {
  Discovery,
  type DiscoveryOptions,
  type DiscoveryEnvironment,
} from "../network/discovery/discovery.ts";
import type { Clock } from "../base/os/clock.ts";
import { Endpoint } from "../network/transport/endpoint.ts";
import type { ClusterKey } from "../network/transport/key.ts";
import { isNode, type UdpSocket } from "../network/transport/types.ts";
import type { OpenUdpResult, UdpSocketOptions } from "../network/transport/udp-socket.ts";
import { EndpointDriver } from "./endpoint-driver.ts";
import type { NetworkListener, ClientNetwork, ClientEnvironment } from "./environment.ts";
import { RaftError, SAFE_TO_RETRY } from "./errors.ts";
import { KeyReloader } from "./key-reloader.ts";
import { LogFilter } from "./log-filter.ts";
import type { ClientOptions } from "./options.ts";

/**
 * The system services on which a client's network is built. `discovery` also supplies the entropy.
 */
export interface NetworkDependencies {
  readonly clock: Clock;
  readonly discovery: DiscoveryEnvironment;
  readonly maxDatagramBytes: (address: Address) => number;
  readonly openUdpSocket: (options: UdpSocketOptions) => Promise<OpenUdpResult>;
}

/**
 * Creates a client environment whose networks are built on the services that `dependencies`
 * returns.
 */
export function createEnvironment(dependencies: () => NetworkDependencies): ClientEnvironment {
  const { clock, discovery } = dependencies();
  return {
    clock,
    entropy: discovery.entropy,
    openNetwork: (options, listener) => openNetwork(dependencies(), options, listener),
  };
}

async function openNetwork(
  dependencies: NetworkDependencies,
  options: ClientOptions,
  listener: NetworkListener,
): Promise<ClientNetwork> {
  const { clock } = dependencies;
  // Drop datagrams until the endpoint exists. None are expected, because no node knows the new port
  // yet.
  let receive = (_datagram: Uint8Array, _from: Address): void => undefined;
  const hosts = clientHostsOf(options);
  const opened = await dependencies.openUdpSocket({
    ...hosts,
    port: 0,
    onDatagram: (datagram, from) => receive(datagram, from),
  });
  if (!opened.ok) throw new RaftError("SOCKET_FAILED", opened.reason, { advice: SAFE_TO_RETRY });
  const { socket } = opened;
  const filter = new LogFilter(options);
  const endpoint = new Endpoint({
    key: options.key,
    self: { kind: "client" },
    hello: null,
    entropy: dependencies.discovery.entropy,
    maxDatagramBytes: dependencies.maxDatagramBytes,
    // Advertise half of the buffer, because the kernel also counts its own overhead against the
    // buffer.
    receiveWindowBytes: Math.floor(socket.receiveBufferBytes / 2),
    transmit: (datagram, to, plaintext) => socket.send(datagram, to, plaintext),
    transmitBatch: socket.sendBatch,
    onHello: (connection, hello) => {
      if (filter.examine(hello)) listener.onConnected(connection);
    },
    onFrame: (connection, frame, nowMs) => {
      if (isNode(connection) && filter.accepts(connection.remote.hello))
        listener.onFrame(connection, frame, nowMs);
    },
    onDuplicateId: () => undefined,
  });
  const driver = new EndpointDriver(endpoint, clock);
  const keyReloader = new KeyReloader(options, clock.monotonicMs());
  const maybeSetKey = (key: ClusterKey | null): void => {
    if (key === null) return;
    endpoint.setKey(key, clock.monotonicMs());
    driver.scheduleFlush();
    listener.onKeyChanged(key);
  };
  receive = (datagram, from) => {
    const nowMs = clock.monotonicMs();
    endpoint.receive(datagram, from, nowMs);
    maybeSetKey(keyReloader.handleDatagram(nowMs));
    driver.scheduleFlushAfterInput();
  };
  const onDiscovered = (node: DiscoveredNode): void => {
    maybeSetKey(keyReloader.handleBeacon(node.beacon, node.receivedMs));
    listener.onDiscovered(node);
  };
  const discoveryOptions: DiscoveryOptions = {
    ...hosts,
    peers: options.peers ?? [],
    remembered: options.knownAddresses ?? [],
    beacon: null,
    onDiscovered,
    onAddress: listener.onAddress,
    multicastPort: options.multicastPort ?? DISCOVERY_PORT,
    now: clock.monotonicMs,
    after: clock.after,
  };
  const discovery = await Discovery.open(discoveryOptions, dependencies.discovery);
  return assembleNetwork(endpoint, driver, discovery, filter, { clock, socket });
}

/**
 * Returns the client's local addresses. It cannot know the family of its cluster, so it has one in
 * each. A client on loopback and a node's service use IPv6 only for an IPv6 address in `peers`.
 */
function clientHostsOf({
  loopbackOnly = false,
  isIpv4Default = loopbackOnly,
  peers = [],
}: ClientOptions): Pick<UdpSocketOptions, "host" | "secondHost"> {
  const [host, secondHost] = loopbackOnly ? ["127.0.0.1", "::1"] : ["0.0.0.0", "::"];
  return isIpv4Default && !namesIpv6Address(peers) ? { host } : { host, secondHost };
}

function assembleNetwork(
  endpoint: Endpoint,
  driver: EndpointDriver,
  discovery: Discovery,
  filter: LogFilter,
  { clock, socket }: { readonly clock: Clock; readonly socket: UdpSocket },
): ClientNetwork {
  const network: ClientNetwork = {
    nodes: () => endpoint.nodes().filter(({ remote }) => filter.accepts(remote.hello)),
    unrelatedNodes: () => endpoint.nodes().filter(({ remote }) => !filter.accepts(remote.hello)),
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
    isSending: (connection, attemptId) => endpoint.isSending(connection, attemptId),
    isReceiving: (connection, nowMs) => endpoint.isReceiving(connection, nowMs),
    query() {
      // Check again the nodes that were ignored because this machine's nodes belong to another
      // cluster of the same name. The user may have wiped those local nodes since then.
      for (const node of network.unrelatedNodes())
        if (filter.examine(node.remote.hello)) network.reconnect(node);
      discovery.query();
    },
    report: () => discovery.report(),
    async close() {
      driver.stop();
      await Promise.all([discovery.close(), socket.close()]);
    },
  };
  return network;
}
