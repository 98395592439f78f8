/**
 * Opens the UDP socket for a node's encrypted traffic. Chooses the port, and handles a `--listen`
 * address that the machine does not have yet.
 */

import { type Address, defaultPort, fallbackPorts, isLoopback } from "../base/hosts.ts";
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
  const host = options.listen ?? (options.loopbackOnly ? "127.0.0.1" : "0.0.0.0");
  const preferredPort = options.port ?? lastPort ?? defaultPort(options.id);
  const fallbacks = options.port === null ? fallbackPorts(keyTagOf(options.key) + options.id) : [];
  for (const port of [preferredPort, ...fallbacks]) {
    const socketOptions = { host, port, onDatagram };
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
  const hosts = env.localHosts("IPv4");
  if (host === "0.0.0.0") {
    if (!hosts.every(isLoopback)) return null;
    const problem =
      env.describeMissingNetwork?.("IPv4") ?? "this machine has no network connection";
    return `${problem}\nUntil that changes, this node cannot discover other machines. It keeps checking.`;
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
