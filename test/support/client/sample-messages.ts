/** Builds samples of the status reports, beacons and rejections that nodes send to a client. */

import type { Address } from "../../../src/base/hosts.ts";
import type { Beacon } from "../../../src/network/discovery/beacon.ts";
import type { DiscoveredNode } from "../../../src/network/discovery/discovered-nodes.ts";
import type { Rejection, RejectionCode } from "../../../src/formats/responses.ts";
import type { NodeReport, PeerReport } from "../../../src/formats/status-report.ts";
import type { Member } from "../../../src/raft/types.ts";
import { keyTagOf, unauthenticatedKey } from "../../../src/network/transport/key.ts";
import { beaconOf } from "../discovery/discovery-fixture.ts";
import { REPORT } from "../fuzz/sample-frames.ts";

/** The key of the sample cluster, which is named "raft" and uses no authentication. */
export const KEY = unauthenticatedKey("raft");

/** The ID of the cluster to which all sample nodes belong by default. */
export const CLUSTER_ID = "5f".repeat(16);

/** Returns the incarnation (the ID of the data directory) of sample node `id`. */
export function incarnationOf(id: number): string {
  return id.toString(16).padStart(32, "0");
}

/** Returns the row of sample node `id` in a cluster configuration. */
export function memberOf(id: number, role: Member["role"] = "voter"): Member {
  return { id, incarnation: incarnationOf(id), role };
}

/**
 * Returns the status report of a healthy follower in a three-node cluster led by node 1.
 *
 * @param fields - Values that replace the defaults.
 */
export function nodeReportOf(id: number, fields: Partial<NodeReport> = {}): NodeReport {
  return {
    ...REPORT,
    cluster: "raft",
    clusterId: CLUSTER_ID,
    id,
    incarnation: incarnationOf(id),
    bootId: incarnationOf(id + 100),
    role: "follower",
    term: 2,
    leaderSinceMs: null,
    lastIndex: 57,
    commitIndex: 57,
    retention: { index: 0, policy: { bytes: null, ageMs: null } },
    configuration: { index: 0, members: [1, 2, 3].map((member) => memberOf(member)) },
    address: addressOf(id),
    userHost: `ana@lab-0${id}`,
    warnings: [],
    peers: [],
    ...fields,
  };
}

/**
 * Returns a node's description of its peer `id`. By default, the peer is an up-to-date member that
 * sent a message 12 ms ago.
 */
export function peerReportOf(id: number, fields: Partial<PeerReport> = {}): PeerReport {
  return {
    id,
    incarnation: incarnationOf(id),
    userHost: `ana@lab-0${id}`,
    address: addressOf(id),
    rttMs: 0.3,
    lastContactMs: 12,
    lastContactWallMs: 5,
    stopped: false,
    matchIndex: 57,
    term: 2,
    member: true,
    successor: undefined,
    ...fields,
  };
}

/** Returns the network address of sample node `id`. */
export function addressOf(id: number): Address {
  return { host: `10.0.0.${id}`, port: 7400 + id };
}

/** Returns the result of discovering sample node `id`. `fields` overrides parts of its beacon. */
export function discoveredNodeOf(id: number, fields: Partial<Beacon> = {}): DiscoveredNode {
  const state = { type: "member", term: 1, leader: null } as const;
  const beacon = beaconOf(id, { keyTag: keyTagOf(KEY), state, ...fields });
  return { beacon, address: addressOf(id), receivedMs: 0 };
}

/** Returns a response that rejects a request with the given code and text. */
export function rejectionOf(
  code: RejectionCode,
  text = "",
  { leader = null, number = null }: Partial<Pick<Rejection, "leader" | "number">> = {},
): Rejection {
  return { type: "rejected", code, text, leader, number };
}
