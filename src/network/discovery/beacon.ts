/**
 * Encodes and decodes the two discovery messages: queries and beacons. Performs no I/O.
 *
 *     0      2         3      4          16
 *     +------+---------+------+----------+--------------------------+--------+
 *     | "rB" | version | type | nonce 12 | AES-256-GCM(MessagePack) | tag 16 |
 *     +------+---------+------+----------+--------------------------+--------+
 *
 * The encryption key is a public constant, so it only detects corruption. An attacker can forge any
 * message, and every field must be validated. The magic number differs from that of the transport
 * ("rF"), so both kinds of datagram can arrive at the same port.
 */

import { createCipheriv, createDecipheriv, createHash } from "node:crypto";
import { MAX_MEMBERS } from "../../base/limits.ts";
import {
  choice,
  clusterName,
  uint,
  decode,
  encode,
  bool,
  id16,
  integer,
  ipv4,
  list,
  nullable,
  nodeId,
  struct,
  text,
  u32,
  type ValueOf,
  variants,
} from "../../base/schema.ts";
import { type Entropy, systemEntropy } from "../../base/os/entropy.ts";
import { WIRE_VERSION } from "../transport/datagram.ts";

/**
 * The schema of a beacon. Beacons are readable without the cluster key, so that a process that
 * cannot find its cluster can report which clusters it did find.
 *
 * These fields keep their positions in every protocol version, and new fields are added at the end.
 * Any release can therefore tell whether another release is older or newer.
 */
const beaconSchema = struct(
  {
    cluster: clusterName,
    auth: choice("none", "key"),
    /**
     * A 32-bit hash of the cluster key, which distinguishes clusters that have the same name but
     * different keys.
     */
    keyTag: u32,
    clusterId: nullable(id16),
    wireVersion: integer(0, 255),
    id: nodeId,
    bootId: id16,
    /** The user and host name of the node's process, such as "ana@lab-07". */
    userHost: text(64),
    /**
     * The node's data port. Receivers take the host from the datagram's source address, so that a
     * forged beacon cannot name another host.
     */
    port: integer(1, 65_535),
    state: variants({
      waiting: [0, { for: list(nodeId, MAX_MEMBERS) }],
      nonMember: [1, {}],
      member: [2, { term: uint, leader: nullable(nodeId) }],
      leader: [3, { term: uint }],
    }),
    /**
     * Whether the node is shutting down, in which case receivers remove it from their discovered
     * nodes.
     */
    isShuttingDown: bool,
  },
  true,
);
/** A node's unauthenticated announcement of its cluster, identity, port and state. */
export type Beacon = ValueOf<typeof beaconSchema>;

/** The schema of a query, which asks every node that receives it to reply with its beacon. */
const querySchema = struct({
  /** A random ID of the sending process, by which the process recognizes its own queries. */
  senderId: id16,
  /**
   * The IPv4 address of the interface on which the query was sent, or 0.0.0.0 for a unicast query
   * and for every query in IPv6.
   */
  interface: ipv4,
  /**
   * How the query was sent. A process that receives its own multicast query knows that multicast
   * works on that interface.
   */
  method: choice("multicast", "broadcast", "unicast"),
  /** The sender's own beacon if the sender is a node, or null if it is a client. */
  beacon: nullable(beaconSchema),
});
/** A request to all nodes that receive it to reply with their beacons. */
export type Query = ValueOf<typeof querySchema>;
/** The method by which a query is sent: multicast, broadcast or unicast. */
export type QueryMethod = Query["method"];

type DiscoveryDatagram =
  | { readonly type: "query"; readonly query: Query }
  | { readonly type: "beacon"; readonly beacon: Beacon };

/**
 * The maximum size of a discovery datagram. Larger datagrams are dropped without being decrypted.
 */
const MAX_DISCOVERY_BYTES = 1_024;

const MAGIC_0 = 0x72;
const MAGIC_1 = 0x42;
const VERSION = 2;
const HEADER_BYTES = 16;
const NONCE_OFFSET = 4;
const TAG_BYTES = 16;
const CIPHER = "aes-256-gcm";
const MESSAGE_TYPE = { query: 1, beacon: 2 } as const;

/**
 * The encryption key for all discovery messages. It is public, so it provides no authentication.
 */
const PUBLISHED_KEY = createHash("sha256").update("raft discovery 1").digest();

/**
 * Reports whether a datagram starts with the magic number of discovery. A node uses this to
 * separate discovery messages from transport messages on its data port.
 */
export function isDiscoveryDatagram(bytes: Uint8Array): boolean {
  return bytes[0] === MAGIC_0 && bytes[1] === MAGIC_1;
}

/** Encodes a beacon as a datagram. `entropy` supplies the nonce. */
export function encodeBeacon(beacon: Beacon, entropy: Entropy = systemEntropy): Uint8Array {
  return encrypt(MESSAGE_TYPE.beacon, encode(beaconSchema, beacon), entropy);
}

/** Encodes a query as a datagram. `entropy` supplies the nonce. */
export function encodeQuery(query: Query, entropy: Entropy = systemEntropy): Uint8Array {
  return encrypt(MESSAGE_TYPE.query, encode(querySchema, query), entropy);
}

/**
 * Decodes a discovery datagram. Returns the query or beacon, or the reason for dropping the
 * datagram. Never throws.
 */
export function decodeDiscovery(datagram: Uint8Array): DiscoveryDatagram | string {
  if (!isDiscoveryDatagram(datagram)) return "not discovery";
  if (datagram[2] !== VERSION) return "wrong version";
  if (datagram.length > MAX_DISCOVERY_BYTES) return "too long";
  const body = decrypt(datagram);
  if (body === null) return "corrupt";
  if (datagram[3] === MESSAGE_TYPE.beacon) {
    const beacon = decode(beaconSchema, body);
    return typeof beacon === "string" ? beacon : { type: "beacon", beacon };
  }
  if (datagram[3] !== MESSAGE_TYPE.query) return "unknown message type";
  const query = decode(querySchema, body);
  return typeof query === "string" ? query : { type: "query", query };
}

function encrypt(type: number, plaintext: Uint8Array, entropy: Entropy): Uint8Array {
  const header = Buffer.alloc(HEADER_BYTES);
  header.set([MAGIC_0, MAGIC_1, VERSION, type]);
  header.set(entropy(HEADER_BYTES - NONCE_OFFSET), NONCE_OFFSET);
  const cipher = createCipheriv(CIPHER, PUBLISHED_KEY, header.subarray(NONCE_OFFSET));
  cipher.setAAD(header);
  const body = cipher.update(plaintext);
  return new Uint8Array(Buffer.concat([header, body, cipher.final(), cipher.getAuthTag()]));
}

function decrypt(datagram: Uint8Array): Uint8Array | null {
  const bodyEnd = datagram.length - TAG_BYTES;
  if (bodyEnd < HEADER_BYTES) return null;
  const header = datagram.subarray(0, HEADER_BYTES);
  const decipher = createDecipheriv(CIPHER, PUBLISHED_KEY, header.subarray(NONCE_OFFSET), {
    authTagLength: TAG_BYTES,
  });
  decipher.setAAD(header);
  decipher.setAuthTag(datagram.subarray(bodyEnd));
  try {
    const body = decipher.update(datagram.subarray(HEADER_BYTES, bodyEnd));
    decipher.final();
    return body;
  } catch {
    return null;
  }
}

/** The protocol version of another executable, relative to the version of this executable. */
export type RelativeVersion = "same" | "older" | "newer";

/** Compares the protocol version in a beacon with the version of this executable. */
export function relativeVersion({ wireVersion }: Beacon): RelativeVersion {
  if (wireVersion === WIRE_VERSION) return "same";
  return wireVersion < WIRE_VERSION ? "older" : "newer";
}
