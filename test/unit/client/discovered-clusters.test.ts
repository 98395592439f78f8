/** Tests how the client groups discovered nodes into clusters. */

import { describe, expect, it } from "vitest";
import { groupByCluster } from "../../../src/client/discovered-clusters.ts";
import type { Beacon } from "../../../src/network/discovery/beacon.ts";
import type { DiscoveredNode } from "../../../src/network/discovery/discovered-nodes.ts";
import { systemEntropy } from "../../../src/base/os/entropy.ts";
import { WIRE_VERSION } from "../../../src/network/transport/datagram.ts";
import { keyTagOf, generateKey, unauthenticatedKey } from "../../../src/network/transport/key.ts";
import { discoveredNodeOf } from "../../support/client/sample-messages.ts";

describe("groupByCluster", () => {
  const clientKey = unauthenticatedKey("raft");
  const discovered = (
    id: number,
    state: Beacon["state"],
    fields: Partial<Beacon> = {},
  ): DiscoveredNode => discoveredNodeOf(id, { state, ...fields });

  it("groups the discovered nodes by cluster, and finds each cluster's latest leader", () => {
    const otherKey = generateKey("raft", systemEntropy);
    const clusters = groupByCluster(
      [
        discovered(2, { type: "leader", term: 7 }),
        discovered(1, { type: "member", term: 6, leader: 3 }),
        discovered(3, { type: "leader", term: 5 }, { isShuttingDown: true }),
        discovered(1, { type: "waiting", for: [2, 3] }, { cluster: "g5" }),
        discovered(2, { type: "waiting", for: [3] }, { cluster: "g5" }),
        discovered(9, { type: "nonMember" }, { auth: "key", keyTag: keyTagOf(otherKey) }),
        discovered(8, { type: "nonMember" }, { keyTag: 8, wireVersion: WIRE_VERSION + 1 }),
      ],
      clientKey,
    );
    expect(
      clusters.map(({ cluster, keyDiffers, version, leader, waitingFor, nodes }) => [
        cluster,
        keyDiffers ? version : "ours",
        leader?.id,
        waitingFor,
        nodes.map(({ id }) => id),
      ]),
    ).toEqual([
      ["g5", "ours", undefined, [3], [1, 2]],
      ["raft", "ours", 2, [], [1, 2]],
      ["raft", "same", undefined, [], [9]],
      ["raft", "newer", undefined, [], [8]],
    ]);
  });
});
