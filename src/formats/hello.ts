/**
 * Defines how a process describes itself to its peers.
 *
 * Both sides of a handshake send *peer info*. A node's peer info contains a *hello*, which has its
 * identity and bootstrap state. The order of the fields is part of the wire format, so new fields
 * must be added at the end.
 */

import { familyOf, ipBytes, type IpFamily, ipv4Number, parseIp } from "../base/hosts.ts";
import { MAX_MEMBERS, MIN_MTU_BYTES } from "../base/limits.ts";
import {
  DecodeError,
  type Schema,
  transform,
  uint,
  bool,
  id16,
  integer,
  list,
  nullable,
  nodeId,
  rawText,
  struct,
  text,
  u32,
  type ValueOf,
} from "../base/schema.ts";
import {
  successorCluster,
  MAX_SUCCESSOR_CLUSTERS,
  bootstrapRecord,
  memberFields,
} from "./schemas.ts";
import { hasControlCharacter } from "../base/text.ts";
import type { BootId } from "../base/types.ts";

const MAX_HELLO_ADDRESSES = 4;
/** The number of IPv6 addresses that a node lists. A fourth could exceed a 1,200-byte datagram. */
const MAX_HELLO_IPV6_ADDRESSES = 3;
/** The maximum length of the data directory path in a hello. A longer path is omitted. */
const MAX_DIRECTORY_BYTES = 128;
/**
 * The number of members, summed over the two member lists of a hello, above which the data
 * directory path is omitted. The hello would otherwise not fit into a 1,200-byte datagram.
 */
const MAX_MEMBERS_WITH_DIRECTORY = 24;

const timingMs = transform(integer(1, 600_000), (ms) => ms, Math.round);

/** The schema of an IP address that is encoded as a 32-bit integer, or in IPv6 as 16 bytes. */
const packedHost: Schema<string> = {
  write: (host) => (familyOf(host) === "IPv4" ? ipv4Number(host) : ipBytes(host)),
  read(input) {
    if (input instanceof Uint8Array && input.length === 16) {
      const groups = Buffer.from(input).toString("hex").match(/.{4}/g)!;
      return parseIp(groups.join(":")) ?? new DecodeError("not a usable IPv6 address");
    }
    const host = u32.read(input);
    if (host instanceof DecodeError) return host;
    return [24, 16, 8, 0].map((shift) => (host >>> shift) & 255).join(".");
  },
};

/**
 * The schema of a data directory path. Users paste the path into commands, so a path that cannot be
 * printed unchanged becomes null. The rest of the hello remains valid.
 */
const directory = transform(
  nullable(rawText(4_096)),
  (path) => (isShareablePath(path) ? path : null),
  (path) => (isShareablePath(path) ? path : null),
);

function isShareablePath(path: string | null): boolean {
  return (
    path !== null && Buffer.byteLength(path) <= MAX_DIRECTORY_BYTES && !hasControlCharacter(path)
  );
}

const helloFields = struct(
  {
    id: nodeId,
    /** The random ID of the node's data directory. */
    incarnation: id16,
    /** The number of times that a node has started on this data directory. */
    bootCount: uint,
    clusterId: nullable(id16),
    bootstrapRecord: nullable(bootstrapRecord),
    /**
     * The wall-clock time at which this data directory learned of the bootstrap. It is only
     * displayed to users.
     */
    createdAtMs: nullable(uint),
    /** The index of the last entry in the node's log. It is only displayed to users. */
    lastIndex: uint,
    /**
     * Whether the node has become a member, by completing the bootstrap or by being added later.
     */
    hasJoined: bool,
    /** The sorted IDs of the initial voters that the node was configured with. */
    initialVoters: list(nodeId, MAX_MEMBERS),
    timings: struct({ heartbeatMs: timingMs, electionMinMs: timingMs, electionMaxMs: timingMs }),
    /** The initial members with which the node has completed a handshake. */
    connectedMembers: list(struct(memberFields), MAX_MEMBERS),
    version: text(32),
    /** The addresses at which the node says that it can be reached, all in the node's family. */
    addresses: list(struct({ host: packedHost, port: integer(1, 65_535) }), MAX_HELLO_ADDRESSES),
    /** The user and host name of the process, such as "ana@lab-07". */
    userHost: text(64),
    /** The time since the process started. */
    uptimeMs: transform(uint, (ms) => ms, Math.round),
    /**
     * The path of the data directory, so that `raft stop` can find the process of this node. Null
     * for the default directory, or if the path was omitted.
     */
    dataDir: directory,
    /**
     * The restored or recovered clusters that the node knows to have replaced its cluster. The node
     * does not vote while there is a successor since which its own cluster has not elected a
     * leader.
     */
    successors: list(successorCluster, MAX_SUCCESSOR_CLUSTERS),
    /**
     * The node's `--mtu`, or null if it has none. While a process is connected to the node, it
     * sends no larger datagram to any peer.
     */
    mtuBytes: nullable(integer(MIN_MTU_BYTES, 65_535)),
  },
  true,
);

/**
 * The description that a node sends to its peers in the handshake, and again whenever it changes.
 */
export type NodeHello = ValueOf<typeof helloFields> & {
  readonly bootId: BootId;
  readonly receiveWindowBytes: number;
};

/** The schema of the payload of both encrypted handshake messages, and of the `peerInfo` frame. */
export const peerInfoSchema = transform(
  struct({
    /** A random ID that the process generates when it starts. */
    bootId: id16,
    /** The number of payload bytes that fit into the process's kernel receive buffer. */
    receiveWindowBytes: u32,
    /** The node's description of itself, or null if the process is a client. */
    hello: nullable(helloFields),
  }),
  ({ hello, ...process }) => ({ ...process, hello: hello && { ...hello, ...process } }),
  ({ hello, ...process }) => ({ ...process, hello: hello && fitIntoDatagram(hello) }),
);
/**
 * The description of a node or client: its boot ID, its receive buffer size, and a node's hello.
 */
export type PeerInfo = ValueOf<typeof peerInfoSchema>;

/** Omits the directory and the addresses for which the largest hello has no room. */
function fitIntoDatagram(hello: NodeHello): NodeHello {
  const { addresses, bootstrapRecord, connectedMembers, dataDir } = hello;
  const memberCount = (bootstrapRecord?.initialMembers.length ?? 0) + connectedMembers.length;
  const isIpv6 = familyOfNode(hello) === "IPv6";
  // IPv6 addresses leave less room, so each gap then counts like a member, which is about as long.
  const gapCount = isIpv6 ? (bootstrapRecord?.predecessor?.earlierGaps.length ?? 0) : 0;
  return {
    ...hello,
    addresses: isIpv6 ? addresses.slice(0, MAX_HELLO_IPV6_ADDRESSES) : addresses,
    dataDir: memberCount + gapCount > MAX_MEMBERS_WITH_DIRECTORY ? null : dataDir,
  };
}

/** Returns the family in which a node talks to its peers. An IPv4 node lists no IPv6 address. */
export function familyOfNode({ addresses }: Pick<NodeHello, "addresses">): IpFamily {
  return addresses.some(({ host }) => familyOf(host) === "IPv6") ? "IPv6" : "IPv4";
}

/**
 * Reports whether two hellos are equal, ignoring the uptime and the last index, which change
 * continuously.
 */
export function isSameHello(a: NodeHello, b: NodeHello): boolean {
  const volatileFields = { uptimeMs: 0, lastIndex: 0 };
  return (
    JSON.stringify({ ...a, ...volatileFields }) === JSON.stringify({ ...b, ...volatileFields })
  );
}

/**
 * Reports whether an empty node was started with `--join-only`, and so never bootstraps a cluster.
 * The hello and the status report of such a node list no initial voters.
 */
export function isJoinOnly(node: Pick<NodeHello, "initialVoters">): boolean {
  return node.initialVoters.length === 0;
}
