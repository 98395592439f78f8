/**
 * Finds the account that owns the other end of a connection within this machine. Only Linux tells.
 *
 * A lookup asks the kernel for one socket (sock_diag(7)), so its time does not depend on the number
 * of sockets. Where a sandbox or the runtime rules that out, it searches the tables in `/proc/net`.
 */

import { readFileSync } from "node:fs";
import type { AccessPolicy, LocalUser } from "../../access.ts";
import { type Address, familyOf, ipBytes, WILDCARD_HOST } from "../../hosts.ts";
import { descriptorLimit } from "../descriptors.ts";
import { orNull } from "../disk.ts";
import { IS_LINUX, libc, libcProblem } from "./libc.ts";

/**
 * The owner of a socket.
 *
 * - A number: The user ID.
 * - "unmapped": An account that has no ID of its own in the user namespace of this process.
 * - "none": No process in this network namespace has such a socket open, or the lookup has failed.
 * - "unknown": This system never tells.
 */
export type SocketOwner = number | "unmapped" | "none" | "unknown";

type Protocol = "tcp" | "udp";

/** What the kernel says about a socket. */
interface SocketEntry {
  readonly uid: number;
  /** The inode, which is 0 once the process has closed the socket. `uid` may then be 0 too. */
  readonly inode: number;
  readonly isListening: boolean;
}

const ADDRESS_FAMILY = { IPv4: 2, IPv6: 10, netlink: 16 } as const;
const PROTOCOL_NUMBER = { tcp: 6, udp: 17 } as const;
const SOCK_DGRAM_CLOEXEC = 2 | 0x80000;
const NETLINK_SOCK_DIAG = 4;
const SOCK_DIAG_BY_FAMILY = 20;
const NLM_F_REQUEST = 1;
const MSG_DONTWAIT = 0x40;
const TCP_LISTEN = 10;
const POLLNVAL = 0x20;
const SOL_SOCKET = 1;
const SO_PEERNAME = 28;
/**
 * The index of the loopback interface. With it, a lookup also finds a socket that is tied to it.
 */
const LOOPBACK_INTERFACE = 1;
/**
 * The size of `struct nlmsghdr` with `struct inet_diag_req_v2`, and the offsets of their fields.
 */
const REQUEST_BYTES = 72;
const REQUEST = { type: 4, flags: 6, family: 16, protocol: 17, ports: 24, hosts: 28, device: 60 };
/** The offsets of the fields of `struct nlmsghdr` with `struct inet_diag_msg`. */
const REPLY = { type: 4, state: 17, uid: 80, inode: 84 } as const;
/**
 * The size of `struct sockaddr_in` and `sockaddr_in6`, and the position of the IP address in it.
 */
const SOCKADDR = { IPv4: { bytes: 16, host: [4, 8] }, IPv6: { bytes: 28, host: [8, 24] } } as const;
const SOCKADDR_PORT = 2;
const MAPPED_PREFIX = Buffer.from("00000000000000000000ffff", "hex");

/**
 * Returns the owner of the socket at `peer` that communicates with this process's socket at `own`.
 * For UDP, that is the socket which receives the replies.
 *
 * @param own - For TCP, the address to which the peer has connected. Both addresses are in the same
 *   family, and IPv4 addresses are not in IPv6 notation.
 */
export function findSocketOwner(protocol: Protocol, peer: Address, own: Address): SocketOwner {
  if (!tellsSocketOwners()) return "unknown";
  const entry = findEntry(protocol, peer, own);
  // If the connection is gone, the kernel answers with any server that listens on the peer's port.
  if (entry === null || entry.inode === 0 || entry.isListening) return "none";
  return entry.uid === unmappedUid() ? "unmapped" : entry.uid;
}

/** Classifies the owner of a socket. It does not check who may read the key file. */
export function toLocalUser(
  owner: SocketOwner,
  { hasKey }: Pick<AccessPolicy, "hasKey">,
): LocalUser {
  const ownUid = process.geteuid?.();
  if (owner === 0 || owner === ownUid) return "owner";
  // The kernel reports all unmapped accounts under one user ID. If this process runs under that ID,
  // it cannot tell its own user from the others. Without a key, such an owner counts as unknown,
  // because the nodes of a demo would otherwise reject each other.
  const isIndistinct = owner === "unmapped" && ownUid === unmappedUid() && !hasKey;
  if (owner === "unknown" || isIndistinct) return "unknown";
  return typeof owner === "number" ? "other" : "unidentified";
}

let isTelling = IS_LINUX;

/** Reports whether this system tells who owns a socket. Linux does, unless it fails the test. */
export function tellsSocketOwners(): boolean {
  return isTelling;
}

/**
 * Decides for all UDP and TCP ports of this process whether the system tells who owns a socket. An
 * emulation of Linux may have only empty tables, in which every client would be another user.
 *
 * @param server - The IPv4 address of a TCP port on which this process listens.
 */
export function testOwnerLookup(server: Address): void {
  const entry = findEntry("tcp", server, { host: WILDCARD_HOST.IPv4, port: 0 });
  isTelling = entry !== null && entry.inode !== 0 && entry.uid === process.geteuid?.();
}

function findEntry(protocol: Protocol, peer: Address, own: Address): SocketEntry | null {
  return (canQueryKernel(protocol) ? queryKernel : searchTables)(protocol, peer, own);
}

/** Returns the IP addresses to which clients at `peer` are connected. There is usually one. */
export type AcceptedHosts = (peer: Address) => readonly string[];

/**
 * Lists the connections that this process has accepted on a port at 0.0.0.0 or ::, for a server
 * that does not tell which of the machine's addresses a client has used. A guess would not do,
 * because the clients of two users can have the same address and port if they use different ones.
 */
export function listAcceptedHosts(listening: Address): AcceptedHosts {
  const fromTables: AcceptedHosts = (peer) => {
    const from = toTableAddress(peer);
    return readTables("tcp")
      .filter(({ local, remote }) => remote === from && portOf(local) === listening.port)
      .map(({ local }) => formatHost(Buffer.from(local.split(":")[0]!, "hex").swap32()));
  };
  // The tables are the last resort, because they lose a connection that the client has reset.
  if (libcProblem() !== null) return fromTables;
  const { getsockname, getsockopt } = libc();
  const layout = SOCKADDR[familyOf(listening.host)];
  const address = Buffer.alloc(layout.bytes);
  const size = new Uint32Array(1);
  // Unlike getpeername, this option also works after the client has reset the connection.
  const readPeer = (descriptor: number): boolean =>
    getsockopt(descriptor, SOL_SOCKET, SO_PEERNAME, address, size.fill(layout.bytes)) === 0;
  const readOwn = (descriptor: number): boolean =>
    getsockname(descriptor, address, size.fill(layout.bytes)) === 0;
  const host = (): string => formatHost(address.subarray(...layout.host));
  const port = (): number => address.readUInt16BE(SOCKADDR_PORT);
  const byPeerPort = Map.groupBy(openDescriptors(), (each) => (readPeer(each) ? port() : null));
  // A sandbox such as gVisor lacks the option, so no descriptor seems to be connected.
  if (byPeerPort.keys().every((key) => key === null)) return fromTables;
  return (peer) =>
    (byPeerPort.get(peer.port) ?? []).flatMap((descriptor) => {
      const isPeer = readPeer(descriptor) && host() === formatHost(Buffer.from(ipBytes(peer.host)));
      return isPeer && readOwn(descriptor) && port() === listening.port ? host() : [];
    });
}

/** Lists the open descriptors of this process, several times faster than `/proc/self/fd` does. */
function openDescriptors(): readonly number[] {
  const status = orNull(() => readFileSync("/proc/self/status", "latin1")) ?? "";
  const count = Math.min(Number(/^FDSize:\s+(\d+)/m.exec(status)?.[1] ?? 0), descriptorLimit());
  // Each `struct pollfd` has the descriptor, and then the requested and the returned events.
  const entries = new Int32Array(2 * count);
  for (let descriptor = 0; descriptor < count; descriptor++) entries[2 * descriptor] = descriptor;
  if (count === 0 || libc().poll(entries, count, 0) < 0) return [];
  const open: number[] = [];
  for (let descriptor = 0; descriptor < count; descriptor++)
    if (entries[2 * descriptor + 1]! >> 16 !== POLLNVAL) open.push(descriptor);
  return open;
}

/** Formats the 4 or 16 bytes of an IP address. IPv4 in IPv6 notation becomes plain IPv4. */
function formatHost(bytes: Buffer): string {
  const isMapped = bytes.subarray(0, MAPPED_PREFIX.length).equals(MAPPED_PREFIX);
  if (isMapped || bytes.length === 4) return bytes.subarray(-4).join(".");
  return bytes.toString("hex").match(/.{4}/g)!.join(":");
}

/** The netlink socket. It stays open, so that lookups also work if descriptors run out. */
let netlink = -1;
const answersQueries: Partial<Record<Protocol, boolean>> = {};
const request = Buffer.alloc(REQUEST_BYTES);
const reply = Buffer.alloc(1_024);

/**
 * Reports whether {@link queryKernel} works. A kernel without the module for a protocol answers a
 * query as if the socket did not exist, so this function asks for a list, of no sockets, instead.
 */
function canQueryKernel(protocol: Protocol): boolean {
  const [NLM_F_DUMP, NLMSG_DONE, errorOffset] = [0x300, 3, 16];
  if (answersQueries[protocol] !== undefined) return answersQueries[protocol];
  if (netlink < 0 && libcProblem() === null)
    netlink = libc().socket(ADDRESS_FAMILY.netlink, SOCK_DGRAM_CLOEXEC, NETLINK_SOCK_DIAG);
  if (netlink < 0) return false;
  startRequest(protocol, ADDRESS_FAMILY.IPv4, NLM_F_REQUEST | NLM_F_DUMP);
  return (answersQueries[protocol] =
    exchange() === NLMSG_DONE && reply.readInt32LE(errorOffset) === 0);
}

function queryKernel(protocol: Protocol, peer: Address, own: Address): SocketEntry | null {
  startRequest(protocol, ADDRESS_FAMILY[familyOf(peer.host)], NLM_F_REQUEST);
  // For UDP, the kernel expects the two addresses in the opposite order.
  (protocol === "tcp" ? [peer, own] : [own, peer]).forEach(({ host, port }, at) => {
    request.writeUInt16BE(port, REQUEST.ports + 2 * at);
    request.set(ipBytes(host), REQUEST.hosts + 16 * at);
  });
  request.writeUInt32LE(LOOPBACK_INTERFACE, REQUEST.device);
  // The remaining bytes are the socket's cookie. This value matches any.
  request.fill(0xff, REQUEST.device + 4);
  if (exchange() !== SOCK_DIAG_BY_FAMILY) return null;
  return {
    uid: reply.readUInt32LE(REPLY.uid),
    inode: reply.readUInt32LE(REPLY.inode),
    isListening: reply[REPLY.state] === TCP_LISTEN,
  };
}

function startRequest(protocol: Protocol, family: number, flags: number): void {
  request.fill(0).writeUInt32LE(REQUEST_BYTES);
  request.writeUInt16LE(SOCK_DIAG_BY_FAMILY, REQUEST.type);
  request.writeUInt16LE(flags, REQUEST.flags);
  request[REQUEST.family] = family;
  request[REQUEST.protocol] = PROTOCOL_NUMBER[protocol];
}

/** Sends the request, and returns the type of the reply, or null. The kernel replies in `send`. */
function exchange(): number | null {
  const { send, recv } = libc();
  if (send(netlink, request, request.length, MSG_DONTWAIT) < 0) return null;
  if (recv(netlink, reply, reply.length, MSG_DONTWAIT) < 0) return null;
  return reply.readUInt16LE(REPLY.type);
}

function searchTables(protocol: Protocol, peer: Address, own: Address): SocketEntry | null {
  const rows = readTables(protocol);
  const find = (from: Address, to: Address) => {
    const [local, remote] = [toTableAddress(from), toTableAddress(to)];
    return rows.find((row) => row.local === local && row.remote === remote);
  };
  if (protocol === "tcp") return find(peer, own) ?? null;
  // A UDP socket need not be connected, or bound to one address. The closest match gets the reply.
  const hosts = [peer.host, WILDCARD_HOST[familyOf(peer.host)], WILDCARD_HOST.IPv6];
  const matches = hosts.map((host) => {
    const unconnected = { host: WILDCARD_HOST[familyOf(host)], port: 0 };
    return find({ ...peer, host }, own) ?? find({ ...peer, host }, unconnected);
  });
  return matches.find((row) => row !== undefined) ?? null;
}

/**
 * Returns the sockets of both families, with their addresses as {@link toTableAddress} has them.
 */
function readTables(protocol: Protocol) {
  const mappedPrefix = /^0{16}F{4}0{4}/;
  return [protocol, `${protocol}6`]
    .flatMap((name) => orNull(() => readFileSync(`/proc/net/${name}`, "latin1"))?.split("\n") ?? [])
    .map((line) => {
      const [, local = "", remote = "", state = "", , , , uid, , inode] = line.trim().split(/ +/);
      return {
        local: local.replace(mappedPrefix, ""),
        remote: remote.replace(mappedPrefix, ""),
        uid: Number(uid),
        inode: Number(inode),
        isListening: Number.parseInt(state, 16) === TCP_LISTEN,
      };
    });
}

/** Formats an address as `/proc/net` does, such as "0100007F:1F90" for 127.0.0.1:8080. */
function toTableAddress({ host, port }: Address): string {
  const words = Buffer.from(ipBytes(host)).swap32().toString("hex");
  return `${words}:${port.toString(16).padStart(4, "0")}`.toUpperCase();
}

function portOf(tableAddress: string): number {
  return Number.parseInt(tableAddress.slice(-4), 16);
}

let overflowUid: number | null | undefined;

/**
 * Returns the ID under which the kernel shows all accounts that the user namespace of this process
 * does not map (user_namespaces(7)). Returns null if it maps them all.
 */
function unmappedUid(): number | null {
  if (overflowUid !== undefined) return overflowUid;
  const read = (path: string) => orNull(() => readFileSync(path, "latin1"));
  const mapsAll = read("/proc/self/uid_map")?.includes(" 4294967295\n") ?? true;
  return (overflowUid = mapsAll ? null : Number(read("/proc/sys/kernel/overflowuid") ?? 65_534));
}
