/** Builds the IDs, hellos and handshake payloads with which test nodes describe themselves. */

import type { ClusterId, NodeIdentity } from "../../../src/base/types.ts";
import type { NodeHello, PeerInfo } from "../../../src/formats/hello.ts";

/** Returns a 16-byte ID in hexadecimal, in which every byte is `byte`. */
export const hex16 = (byte: number) => byte.toString(16).padStart(2, "0").repeat(16);

/** The cluster ID that test nodes have by default. */
export const CLUSTER_ID = hex16(0xcc);

/** Returns a valid hello for the node with the given identity. */
export function helloOf(
  identity: NodeIdentity,
  options: { readonly bootCount?: number; readonly clusterId?: ClusterId | null } = {},
  receiveWindowBytes = 425_984,
): NodeHello {
  return {
    ...identity,
    bootCount: options.bootCount ?? 1,
    clusterId: options.clusterId === undefined ? CLUSTER_ID : options.clusterId,
    bootstrapRecord: null,
    createdAtMs: null,
    lastIndex: 0,
    hasJoined: true,
    initialVoters: [1, 2, 3],
    timings: { heartbeatMs: 75, electionMinMs: 300, electionMaxMs: 600 },
    connectedMembers: [],
    version: "1.0.0",
    addresses: [{ host: "10.0.0.1", port: 7401 }],
    receiveWindowBytes,
    userHost: "ana@lab-07",
    uptimeMs: 12,
    dataDir: "/home/ana/d1",
    successors: [],
    mtuBytes: null,
  };
}

/**
 * Returns the handshake payload of the node that has this hello, or of a client if `hello` is null.
 */
export function peerInfoOf(hello: NodeHello | null): PeerInfo {
  const { bootId, receiveWindowBytes } = hello ?? { bootId: hex16(0xee), receiveWindowBytes: 9 };
  return { bootId, receiveWindowBytes, hello };
}
