/** Network addresses, default ports and "user@host" names. */

import type { NodeId } from "./types.ts";

/** The UDP port on which all nodes listen for discovery queries. */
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
 * Returns the ports 7401 to 7499 in the order in which a node tries them if its default port is in
 * use. The default ports of common IDs come last, because those nodes may start later.
 *
 * @param seed - A non-negative integer that selects the first port, so that a node is unlikely to
 *   take the port of another node that is restarting.
 */
export function fallbackPorts(seed: number): readonly number[] {
  const ports = Array.from({ length: NODE_PORTS }, (_, at) => DISCOVERY_PORT + NODE_PORTS - at);
  const preferred = ports.splice(0, NODE_PORTS - COMMON_PORTS);
  const first = seed % preferred.length;
  return [...preferred.slice(first), ...preferred.slice(0, first), ...ports];
}

/** A version of the Internet Protocol. */
export type IpFamily = "IPv4" | "IPv6";

/**
 * The length of the prefix of an IPv6 link (RFC 4291 §2.5.1), whatever a machine's netmask says.
 */
export const IPV6_LINK_BITS = 64;

/** The address that stands for all interfaces, in each family. */
export const WILDCARD_HOST = { IPv4: "0.0.0.0", IPv6: "::" } as const;

/** The address of a socket: an IP address that {@link isIp} accepts, and a UDP or TCP port. */
export interface Address {
  readonly host: string;
  readonly port: number;
}

/** Reports whether two addresses have the same host and port. */
export function isSameAddress(a: Address, b: Address): boolean {
  return a.port === b.port && a.host === b.host;
}

/** Formats a host for use before a port or in a URL, where an IPv6 address needs brackets. */
export function formatUrlHost(host: string): string {
  return familyOf(host) === "IPv6" ? `[${host}]` : host;
}

/**
 * Formats an address as "10.0.0.8:7402" or "[2001:db8::8]:7402". Messages, files and map keys all
 * use this form.
 */
export function formatAddress({ host, port }: Address): string {
  return `${formatUrlHost(host)}:${port}`;
}

/** Parses the form of {@link formatAddress}. Returns null if the text is not a valid address. */
export function parseAddress(text: string): Address | null {
  const [, hostText = "", digits = ""] = /^([^:]*|\[.*\]):(\d{1,5})$/.exec(text) ?? [];
  const [host, port] = [parseIp(hostText), Number(digits)];
  return host !== null && port >= 1 && port <= 65_535 ? { host, port } : null;
}

/**
 * Parses an IPv4 address, or an IPv6 address with or without brackets.
 *
 * @returns The address in its only canonical spelling (RFC 5952), so that callers can compare
 *   addresses as text. Null if the text is no address, or one that raft does not use: a link-local
 *   address, one with a zone, or an IPv4 address in IPv6 notation (::ffff:10.0.0.8).
 */
export function parseIp(text: string): string | null {
  if (isIpv4(text)) return text;
  const bare = /^\[(.*)\]$/.exec(text)?.[1] ?? text;
  if (!/^[\da-f:.]+$/i.test(bare) || !URL.canParse(`udp://[${bare}]`)) return null;
  const host = new URL(`udp://[${bare}]`).hostname.slice(1, -1);
  return isLinkLocal(host) || /^::ffff:\w+:\w+$/.test(host) ? null : host;
}

/** Reports whether the text is an IPv4 or IPv6 address, spelled as {@link parseIp} returns it. */
export function isIp(text: string): boolean {
  return parseIp(text) === text;
}

/** Reports whether the text is an IPv4 address in dotted decimal form without leading zeros. */
export function isIpv4(text: string): boolean {
  return /^(?:(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)(?:\.(?!$)|$)){4}$/.test(text);
}

/** Converts ::ffff:10.0.0.8, which is how a socket on :: reports an IPv4 peer, to 10.0.0.8. */
export function unmapIpv4(host: string): string {
  return host.replace(/^::ffff:(?=\d+\.)/, "");
}

/** Returns the family of an IP address. A host name counts as IPv4. */
export function familyOf(host: string): IpFamily {
  return host.includes(":") ? "IPv6" : "IPv4";
}

/** Reports whether an address stands for all interfaces: 0.0.0.0 or ::. */
export function isWildcard(host: string): boolean {
  return host === WILDCARD_HOST[familyOf(host)];
}

/** Reports whether the text starts like an IPv6 address in fe80::/10, which needs a zone. */
export function isLinkLocal(text: string): boolean {
  return /^\[?fe[89ab][\da-f]:/i.test(text);
}

/** Reports whether an IP address is ::1 or in the loopback range 127.0.0.0/8. */
export function isLoopback(host: string): boolean {
  return host.startsWith("127.") || host === "::1";
}

/** Reports whether a host name, an IPv4 address or an IPv6 address is a loopback one. */
export function isLoopbackHost(host: string): boolean {
  return /^(127(\.\d+){3}|::1|(.*\.)?localhost(\.localdomain)?)$/i.test(host);
}

/**
 * Returns the address at which other machines can reach a node. This differs from the observed
 * address if the node runs on this machine and connected through loopback or a local bridge.
 *
 * @param observed - The address from which this process receives the node's datagrams.
 * @param advertised - The node's own list of addresses, most useful first. The loopback address and
 *   all addresses after it are reachable only from the node's machine.
 * @param localHosts - The addresses of this machine. A local node responds at all of them, so the
 *   observed one says nothing about other machines.
 */
export function externalAddress(
  observed: Address,
  advertised: readonly Address[],
  localHosts: readonly string[] = [],
): Address {
  const firstLoopback = advertised.findIndex(({ host }) => isLoopback(host));
  const isHostOnly =
    firstLoopback > 0 && advertised.slice(firstLoopback).some(({ host }) => host === observed.host);
  const isLocal = isLoopback(observed.host) || isHostOnly || localHosts.includes(observed.host);
  return isLocal ? (advertised[0] ?? observed) : observed;
}

/**
 * Returns those of a machine's IP addresses that share the longest prefix with one of
 * `remoteHosts`, and are thus most likely on the same network (RFC 6724 §5, rule 8). Returns all of
 * them if `remoteHosts` is empty.
 */
export function nearestHosts(
  hosts: readonly string[],
  remoteHosts: readonly string[],
): readonly string[] {
  const prefixBits = hosts.map((host) =>
    Math.max(0, ...remoteHosts.map((remote) => commonPrefixBits(host, remote))),
  );
  const longest = Math.max(...prefixBits);
  return hosts.filter((_, at) => prefixBits[at] === longest);
}

/** Returns how many leading bits two IP addresses share, which is 0 if their families differ. */
export function commonPrefixBits(first: string, second: string): number {
  const [a, b] = [ipBytes(first), ipBytes(second)];
  if (a.length !== b.length) return 0;
  const at = a.findIndex((byte, index) => byte !== b[index]);
  return at < 0 ? 8 * a.length : 8 * at + Math.clz32((a[at]! ^ b[at]!) << 24);
}

const FULL_NETMASK = { IPv4: "255.255.255.255", IPv6: "ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff" };

/** An IP network, given by one of its addresses and its netmask. */
export interface Network {
  readonly address: string;
  readonly netmask: string;
}

/** The network of one of this machine's interfaces. */
export interface LocalNetwork extends Network {
  /** True for a bridge that leads only to containers or virtual machines on this host. */
  readonly isHostOnly: boolean;
}

/**
 * Returns the network with the longest prefix that contains an IP address, as routing chooses it.
 * If two are equally long, the result is the one that may lead to other machines.
 */
export function findNetwork(
  host: string,
  networks: readonly LocalNetwork[],
): LocalNetwork | undefined {
  const prefixBits = ({ netmask }: Network): number =>
    Math.min(IPV6_LINK_BITS, commonPrefixBits(netmask, FULL_NETMASK[familyOf(netmask)]));
  return networks
    .filter((network) => isInNetwork(host, network))
    .sort(
      (a, b) => prefixBits(b) - prefixBits(a) || Number(a.isHostOnly) - Number(b.isHostOnly),
    )[0];
}

/**
 * Reports whether an IP address is in a network, which implies the same family. DHCPv6 assigns
 * addresses with a netmask of 128 bits, so only the bits of the link count.
 */
export function isInNetwork(host: string, { address, netmask }: Network): boolean {
  if (familyOf(host) !== familyOf(address)) return false;
  const [a, b] = [ipBytes(host), ipBytes(address)];
  return ipBytes(netmask)
    .subarray(0, IPV6_LINK_BITS / 8)
    .every((mask, at) => (a[at]! & mask) === (b[at]! & mask));
}

/** Converts an address that {@link isIp} accepts to its 4 or 16 bytes, in network order. */
export function ipBytes(host: string): Uint8Array {
  if (familyOf(host) === "IPv4") return Uint8Array.from(host.split("."), Number);
  const [before = [], after = []] = host.split("::").map((part) => part.match(/\w+/g) ?? []);
  const zeros = Array.from({ length: 8 - before.length - after.length }, () => "0");
  const groups = [...before, ...zeros, ...after].map((group) => Number.parseInt(group, 16));
  return Uint8Array.from(groups.flatMap((group) => [group >> 8, group & 255]));
}

/** Converts an IPv4 address to an unsigned 32-bit integer. */
export function ipv4Number(host: string): number {
  return host.split(".").reduce((sum, octet) => sum * 256 + Number(octet), 0);
}

/** Splits a name such as "ana@lab-07" at its last "@", because a user name may contain one too. */
export function splitUserHost(userHost: string): { readonly user: string; readonly host: string } {
  const at = userHost.lastIndexOf("@");
  return { user: userHost.slice(0, Math.max(0, at)), host: userHost.slice(at + 1) };
}
