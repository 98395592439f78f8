/** Split from a larger file. */

import { MAX_MEMBERS } from "../base/limits.ts";
import {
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
import { printable } from "../base/text.ts";
import type { BootId } from "../base/types.ts";

const MAX_HELLO_ADDRESSES = 4;
/** Of a directory's path; a longer one is not told. */
const MAX_DIRECTORY_BYTES = 128;
/** Founders of the record and those met, together: with more of them there is no room for a
 *  directory beside them in a datagram of 1,200 bytes. */
const MAX_MEMBERS_WITH_DIRECTORY = 24;

const timingMs = transform(integer(1, 600_000), (ms) => ms, Math.round);

/** An IPv4 address as one number. */
const ipv4AsNumber = transform(
  u32,
  (host) => [24, 16, 8, 0].map((shift) => (host >>> shift) & 255).join("."),
  (host) => host.split(".").reduce((sum, octet) => sum * 256 + Number(octet), 0),
);

/** It is shown in commands that people paste, so only as it is. What cannot be shown is none, and
 *  no reason to drop the rest. */
const directory = transform(
  nullable(rawText(4_096)),
  (path) => (isShareablePath(path) ? path : null),
  (path) => (isShareablePath(path) ? path : null),
);

function isShareablePath(path: string | null): boolean {
  return (
    path !== null && Buffer.byteLength(path) <= MAX_DIRECTORY_BYTES && printable(path) === path
  );
}

const helloFields = struct(
  {
    id: nodeId,
    incarnation: id16,
    /** Rises at each start of a directory. */
    bootCount: uint,
    clusterId: nullable(id16),
    bootstrapRecord: nullable(bootstrapRecord),
    /** When its directory learned of the founding, and the last entry it holds: for people only. */
    createdAtMs: nullable(uint),
    lastIndex: uint,
    /** True once it is a member (signed by all, or admitted). */
    isMember: bool,
    /** Ids that this node was told to found with; sorted. */
    initialVoters: list(nodeId, MAX_MEMBERS),
    timings: struct({ heartbeatMs: timingMs, electionMinMs: timingMs, electionMaxMs: timingMs }),
    /** Founders that this node has met (each answered with this node's boot id in it). */
    connectedMembers: list(struct(memberFields), MAX_MEMBERS),
    version: text(32),
    addresses: list(struct({ host: ipv4AsNumber, port: integer(1, 65_535) }), MAX_HELLO_ADDRESSES),
    /** "ana@lab-07" */
    userHost: text(64),
    /** How long this process runs. */
    uptimeMs: transform(uint, (ms) => ms, Math.round),
    /** Where its data is, so that whoever misses it can say how it is started; null: in the usual
     *  place. */
    dataDir: directory,
    /** As its directory has them: it waits, and gives no vote, because of one that its cluster has
     *  not outlived. */
    successors: list(successorCluster, MAX_SUCCESSOR_CLUSTERS),
  },
  true,
);

/** What a node tells another about itself when they meet; repeated whenever something in it
 *  changes. */
export type NodeHello = ValueOf<typeof helloFields> & {
  readonly bootId: BootId;
  readonly receiveWindowBytes: number;
};

/** What a process says of itself when it opens or accepts, and again when something in it has
 *  changed. */
export const peerInfoSchema = transform(
  struct({
    /** Random, one for each process. */
    bootId: id16,
    /** Bytes that its kernel's receive buffer really holds. */
    receiveWindowBytes: u32,
    /** null: a client. */
    hello: nullable(helloFields),
  }),
  ({ hello, ...process }) => ({ ...process, hello: hello && { ...hello, ...process } }),
  ({ hello, ...process }) => ({ ...process, hello: hello && omitDirectoryIfTooLarge(hello) }),
);
export type PeerInfo = ValueOf<typeof peerInfoSchema>;

function omitDirectoryIfTooLarge(hello: NodeHello): NodeHello {
  const memberCount = (hello.bootstrapRecord?.founders.length ?? 0) + hello.connectedMembers.length;
  return memberCount > MAX_MEMBERS_WITH_DIRECTORY ? { ...hello, dataDir: null } : hello;
}

/** Same but for the time that passes. */
export function sameHello(a: NodeHello, b: NodeHello): boolean {
  const volatileFields = { uptimeMs: 0, lastIndex: 0 };
  return (
    JSON.stringify({ ...a, ...volatileFields }) === JSON.stringify({ ...b, ...volatileFields })
  );
}
