/** What a node is called and where it is, as text that several folders read. */

import type { NodeId } from "./types.ts";

/** The UDP port that all nodes of a network share for finding each other. */
export const DISCOVERY_PORT = 7_400;

/** The number of ports for nodes: 7401 to 7499, the range that users open in their firewalls. */
const NODE_PORTS = 99;
/** Ports 7401 to 7409 are the defaults of the most common node IDs. */
const COMMON_PORTS = 9;

/** Returns a node's default port: 7400 + ID, starting again at 7401 after 7499. */
export function defaultPort(id: NodeId): number {
  return DISCOVERY_PORT + 1 + ((id - 1) % NODE_PORTS);
}

/**
 * Returns the ports 7401 to 7499 in the order in which a node tries them if its own is taken. The
 * defaults of common IDs come last, because those nodes may merely not have started yet.
 *
 * @param seed - A non-negative integer that selects the first port, so that a node is unlikely to
 *   take the port of another one that is restarting.
 */
export function fallbackPorts(seed: number): readonly number[] {
  const ports = Array.from({ length: NODE_PORTS }, (_, at) => DISCOVERY_PORT + NODE_PORTS - at);
  const preferred = ports.splice(0, NODE_PORTS - COMMON_PORTS);
  const first = seed % preferred.length;
  return [...preferred.slice(first), ...preferred.slice(0, first), ...ports];
}

/** Where a socket is: an IPv4 literal and a UDP or TCP port. */
export interface Address {
  readonly host: string;
  readonly port: number;
}

export function isSameAddress(a: Address, b: Address): boolean {
  return a.port === b.port && a.host === b.host;
}

/** "10.0.0.8:7402", for people, for files and as a key. */
export function formatAddress({ host, port }: Address): string {
  return `${host}:${port}`;
}

/** Reads such a text back; null when it is none. */
export function parseAddress(text: string): Address | null {
  const [, host = "", digits = ""] = /^([^:]*):(\d{1,5})$/.exec(text) ?? [];
  const port = Number(digits);
  return isIpv4(host) && port >= 1 && port <= 65_535 ? { host, port } : null;
}

/** True for a dotted quad without leading zeros. */
export function isIpv4(text: string): boolean {
  return /^(?:(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)(?:\.(?!$)|$)){4}$/.test(text);
}

/** True for an address that only this very machine reaches. */
export function isLoopback(host: string): boolean {
  return host.startsWith("127.");
}

/** Where others than this machine find a node that was met at `observed`: two nodes of one machine meet
 *  over loopback, over one of its bridges or not, as it comes. `advertised`: what the node says, the most
 *  useful first; what stands from loopback on reaches nobody else. */
export function externalAddress(observed: Address, advertised: readonly Address[]): Address {
  const firstLoopback = advertised.findIndex(({ host }) => isLoopback(host));
  const isHostOnly =
    firstLoopback > 0 && advertised.slice(firstLoopback).some(({ host }) => host === observed.host);
  return isLoopback(observed.host) || isHostOnly ? (advertised[0] ?? observed) : observed;
}

/** The parts of "ana@lab-07". A user's name may hold an @ itself, a machine's may not. */
export function splitUserHost(userHost: string): { readonly user: string; readonly host: string } {
  const at = userHost.lastIndexOf("@");
  return { user: userHost.slice(0, Math.max(0, at)), host: userHost.slice(at + 1) };
}
