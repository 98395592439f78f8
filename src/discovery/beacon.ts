/** What is said on the discovery port, as bytes: a question, or a beacon. Pure.
 *
 *      0        2  3      4            16
 *      +--------+--+------+------------+---------------------------+--------+
 *      | "rB"   |v2| kind | nonce 12   | AES-256-GCM( MessagePack )| tag 16 |
 *      +--------+--+------+------------+---------------------------+--------+
 *
 *  The key is published (it is made of a constant), so the seal keeps damage out and nobody
 *  else: what is decoded may have been made by anybody, and every field is checked. A random
 *  nonce is no danger under a key that everybody knows. The magic differs from that of data
 *  datagrams ("rF"), so both kinds may arrive at one port. */

import { createCipheriv, createDecipheriv, createHash } from "node:crypto";
import { MAX_MEMBERS } from "../base/limits.ts";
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
} from "../base/schema.ts";
import { type Entropy, systemEntropy } from "../os/clock.ts";
import { WIRE_VERSION } from "../transport/datagram.ts";

/** What a node tells everybody, sealed under a published key (against damage only): readable by
 *  strangers, so that whoever does not find its cluster can say what is there.
 *
 *  These fields stay as they are whatever becomes of the wire, and later ones come behind them: so
 *  each version can say that the other one is older or newer. */
const beaconSchema = struct(
  {
    cluster: clusterName,
    auth: choice("open", "key"),
    /** 4 bytes of a hash of the cluster key: tells "same name, other key" apart. */
    keyTag: u32,
    clusterId: nullable(id16),
    wireVersion: integer(0, 255),
    id: nodeId,
    bootId: id16,
    /** "ana@lab-07" */
    userHost: text(64),
    /** The data port. Its host is where the beacon came from: anybody can make beacons. */
    port: integer(1, 65_535),
    state: variants({
      waiting: [0, { for: list(nodeId, MAX_MEMBERS) }],
      nonMember: [1, {}],
      member: [2, { term: uint, leader: nullable(nodeId) }],
      leader: [3, { term: uint }],
    }),
    /** True when the node is going: forget the hint. */
    isShuttingDown: bool,
  },
  true,
);
export type Beacon = ValueOf<typeof beaconSchema>;

/** "Who is there?" */
const querySchema = struct({
  /** 16 random bytes of the asking process: it recognises its own voice. */
  senderId: id16,
  /** The asker's interface that it was sent on. */
  interface: ipv4,
  /** By which way it was sent: the own voice heard back tells that this way works. */
  method: choice("multicast", "broadcast", "unicast"),
  /** A node says who it is while it asks; null for a client. */
  beacon: nullable(beaconSchema),
});
export type Query = ValueOf<typeof querySchema>;
export type QueryMethod = Query["method"];

type DiscoveryDatagram =
  | { readonly type: "query"; readonly query: Query }
  | { readonly type: "beacon"; readonly beacon: Beacon };

/** Larger ones are dropped unread. */
export const MAX_DISCOVERY_BYTES = 1_024;

const MAGIC_0 = 0x72;
const MAGIC_1 = 0x42;
const VERSION = 2;
const HEADER_BYTES = 16;
const NONCE_OFFSET = 4;
const TAG_BYTES = 16;
const CIPHER = "aes-256-gcm";
const MESSAGE_TYPE = { query: 1, beacon: 2 } as const;

/** Published: it tells damage from beacons, not friends from strangers. */
const PUBLISHED_KEY = createHash("sha256").update("raft discovery 1").digest();

/** True for what this file can decode, by the first bytes only: the node tells discovery and
 *  data apart where both arrive at its data port. */
export function isDiscoveryDatagram(bytes: Uint8Array): boolean {
  return bytes[0] === MAGIC_0 && bytes[1] === MAGIC_1;
}

export function encodeBeacon(beacon: Beacon, entropy: Entropy = systemEntropy): Uint8Array {
  return encrypt(MESSAGE_TYPE.beacon, encode(beaconSchema, beacon), entropy);
}

export function encodeQuery(query: Query, entropy: Entropy = systemEntropy): Uint8Array {
  return encrypt(MESSAGE_TYPE.query, encode(querySchema, query), entropy);
}

/** The value, or the reason to drop the bytes. Never throws. */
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

/** What another executable is beside this one, by the wire that it speaks. */
export type RelativeVersion = "same" | "older" | "newer";

export function relativeVersion({ wireVersion }: Beacon): RelativeVersion {
  if (wireVersion === WIRE_VERSION) return "same";
  return wireVersion < WIRE_VERSION ? "older" : "newer";
}
