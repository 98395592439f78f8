/**
 * Opens the UDP socket for a node's encrypted traffic. Chooses the port, and handles a `--listen`
 * address that the machine does not have yet.
 */

import {
  type Address,
  defaultPort,
  fallbackPorts,
  familyOf,
  isLoopback,
  isWildcard,
} from "../base/hosts.ts";
import { lines } from "../diagnostics/format.ts";
import { IPV6_REMEDY } from "../diagnostics/messages/network.ts";
import { keyTagOf } from "../network/transport/key.ts";
import type { UdpSocket } from "../network/transport/types.ts";
import type { UdpSocketOptions } from "../network/transport/udp-socket.ts";
import type { NodeEnvironment } from "./environment.ts";
import { StartError } from "./start-error.ts";
import type { NodeOptions } from "./types.ts";

/** An open socket, and a way to check that other machines can reach it. */
export interface DataSocket {
  readonly socket: UdpSocket;
  /** The preferred port if it was in use and a fallback port was chosen, or null otherwise. */
  readonly unavailablePort: number | null;
  /**
   * Binds the requested address if that was not possible before. Returns a description of the
   * current network problem, or null if there is none.
   */
  readonly listen: () => Promise<string | null>;
}

/**
 * Returns the addresses to which the node binds its sockets. Only `--listen` chooses IPv6, because
 * a node that chose by its machine's addresses would split the cluster if DHCP answered late. A
 * node on :: also answers at 127.0.0.1, where commands find it even if the machine has no network.
 */
export function socketHostsOf({
  listen,
  loopbackOnly,
}: Pick<NodeOptions, "listen" | "loopbackOnly">): Pick<UdpSocketOptions, "host" | "secondHost"> {
  const host = listen ?? (loopbackOnly ? "127.0.0.1" : "0.0.0.0");
  return host === "::" ? { host, secondHost: "127.0.0.1" } : { host };
}

/**
 * Returns the addresses at which the node can be reached, all in its family, the best one first.
 */
export function nodeHostsOf(env: NodeEnvironment, options: NodeOptions): readonly string[] {
  const { host } = socketHostsOf(options);
  if (!isWildcard(host)) return [host];
  const hosts = env.localHosts(familyOf(host));
  // Peers tell the family of a node by its addresses, so a node on :: must have at least one.
  return hosts.length === 0 && host === "::" ? ["::1"] : hosts;
}

/**
 * Binds the specified port. If no port was specified, binds the previous or default port, or a free
 * port from 7401 to 7499 if that port is in use.
 *
 * @throws {StartError} If no suitable port can be bound.
 */
export async function openDataSocket(
  env: NodeEnvironment,
  options: NodeOptions,
  lastPort: number | null,
  onDatagram: (datagram: Uint8Array, from: Address) => void,
): Promise<DataSocket> {
  const { host, secondHost } = socketHostsOf(options);
  const preferredPort = options.port ?? lastPort ?? defaultPort(options.id);
  const fallbacks = options.port === null ? fallbackPorts(keyTagOf(options.key) + options.id) : [];
  for (const port of [preferredPort, ...fallbacks]) {
    const socketOptions = { host, secondHost, port, onDatagram };
    const opened = await env.openUdpSocket(socketOptions);
    if (opened.ok) {
      const listen = async (): Promise<string | null> => describeNetworkProblem(env, host);
      return {
        socket: opened.socket,
        unavailablePort: port === preferredPort ? null : preferredPort,
        listen,
      };
    }
    if (options.listen !== null && opened.code === "EADDRNOTAVAIL")
      return openDeferredSocket(env, socketOptions);
    if (opened.code === "EAFNOSUPPORT" && familyOf(host) === "IPv6") {
      const summary = `cannot listen on ${host}, because IPv6 is switched off on this machine (EAFNOSUPPORT)`;
      const message = `${summary}\nSwitch it on, or start every node without --listen to use IPv4.`;
      throw new StartError("PORT_UNAVAILABLE", summary, { message });
    }
    if (opened.code !== "EADDRINUSE")
      throw new StartError(
        "PORT_UNAVAILABLE",
        `cannot listen on UDP port ${port} of ${host} (${opened.code})`,
      );
  }
  const [summary, advice] =
    options.port === null
      ? [
          `all UDP ports from 7401 to 7499 are in use on ${host}`,
          "Choose another port with --port, and allow it in the firewall.",
        ]
      : [
          `cannot listen on UDP port ${preferredPort} of ${host} because it is already in use (EADDRINUSE)`,
          "Stop the program that uses it, choose another port with --port, or omit that option to let the node pick a free port from 7401 to 7499.",
        ];
  throw new StartError("PORT_UNAVAILABLE", summary, { message: `${summary}\n${advice}` });
}

/**
 * Explains why other machines cannot reach `host`, or returns null if they can. The result can
 * change at any time, for example when a DHCP lease is lost or regained.
 */
export function describeNetworkProblem(env: NodeEnvironment, host: string): string | null {
  if (isLoopback(host)) return null;
  const family = familyOf(host);
  const hosts = env.localHosts(family);
  if (isWildcard(host)) {
    if (!hosts.every(isLoopback)) return null;
    const problem =
      env.describeMissingNetwork?.(family) ?? "this machine has no network connection";
    return lines(
      problem,
      "Until that changes, this node cannot discover other machines. It keeps checking.",
      family === "IPv4" &&
        !env.localHosts("IPv6").every(isLoopback) &&
        `If the network has only IPv6, ${IPV6_REMEDY}`,
    );
  }
  if (hosts.includes(host)) return null;
  return `this machine does not have the address ${host} (from --listen), or its network link is down\nOther machines cannot reach this node until the address is available. The node keeps trying.`;
}

/**
 * Returns a socket for an address that this machine does not have yet. A loopback socket stands in
 * until `listen` succeeds, so datagrams to other machines are lost in the meantime.
 */
async function openDeferredSocket(
  env: NodeEnvironment,
  socketOptions: UdpSocketOptions,
): Promise<DataSocket> {
  const { host, port } = socketOptions;
  let socket = await openOrThrow(env, { ...socketOptions, host: "127.0.0.1", port: 0 });
  let isDeferred = true;
  const listen = async (): Promise<string | null> => {
    const problem = describeNetworkProblem(env, host);
    if (!isDeferred || problem !== null) return problem;
    const opened = await env.openUdpSocket(socketOptions);
    if (!opened.ok) return opened.reason;
    isDeferred = false;
    await socket.close();
    socket = opened.socket;
    return null;
  };
  const proxy: UdpSocket = {
    address: { host, port },
    receiveBufferBytes: socket.receiveBufferBytes,
    queueDrops: () => socket.queueDrops?.() ?? 0,
    send: (datagram, to) => socket.send(datagram, to),
    sendBatch: (batch, to) => socket.sendBatch?.(batch, to) ?? false,
    close: () => socket.close(),
  };
  return { socket: proxy, unavailablePort: null, listen };
}

async function openOrThrow(
  env: NodeEnvironment,
  socketOptions: UdpSocketOptions,
): Promise<UdpSocket> {
  const opened = await env.openUdpSocket(socketOptions);
  if (!opened.ok) throw new StartError("PORT_UNAVAILABLE", opened.reason);
  return opened.socket;
}
