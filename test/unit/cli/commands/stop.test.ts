/** Tests how `raft stop` determines whether stopping a node costs the cluster its quorum. */

import { describe, expect, it } from "vitest";
import { computeQuorumImpact } from "../../../../src/cli/commands/stop.ts";
import type { ClusterStatus } from "../../../../src/client/types.ts";
import { nodeStatus, clusterStatus } from "../../../support/cli/sample-data.ts";

const allRunning = clusterStatus([
  nodeStatus(1, {}),
  nodeStatus(2, { role: "leader" }),
  nodeStatus(3, {}),
]);
const withoutNode1 = clusterStatus([
  nodeStatus(1, { role: "unreachable", stopped: true, lastContactMs: 9_000 }),
  nodeStatus(2, { role: "leader" }),
  nodeStatus(3, {}),
]);

const votingDisabled = nodeStatus(3, { votingDisabledReason: "its log is corrupt" });
const withVotingDisabled = {
  ...allRunning,
  nodes: [nodeStatus(1, {}), nodeStatus(2, { role: "leader" }), votingDisabled],
};
const isolatedLeader = clusterStatus([
  nodeStatus(2, { role: "leader" }),
  nodeStatus(3, { role: "unreachable" }),
]);
const others = [
  nodeStatus(4, { member: "learner" }),
  nodeStatus(9, { member: "none", role: "non-member" }),
];
const withOthers = { ...withoutNode1, nodes: [...withoutNode1.nodes, ...others] };

describe("computeQuorumImpact", () => {
  it.each<[string, ClusterStatus, number, number[], boolean]>([
    ["one of three running voters", allRunning, 1, [2, 3], false],
    ["the leader of three running voters", allRunning, 2, [1, 3], false],
    ["the follower among the last two voters", withoutNode1, 3, [2], true],
    ["the leader among the last two voters", withoutNode1, 2, [3], true],
    [
      "one of the last two voters of a leaderless cluster",
      { ...withoutNode1, leader: null },
      3,
      [2],
      false,
    ],
    ["a leader that has already lost its quorum", isolatedLeader, 2, [], false],
    ["a learner", withOthers, 4, [2, 3], false],
    ["a non-member", withOthers, 9, [2, 3], false],
    [
      "a follower while the other follower has voting disabled",
      withVotingDisabled,
      1,
      [2, 3],
      false,
    ],
    ["the leader while a follower has voting disabled", withVotingDisabled, 2, [1], true],
  ])(
    "predicts whether stopping a node causes a loss of quorum (node to stop: %s)",
    (_label, before, id, remainingVoters, quorumLost) => {
      expect(computeQuorumImpact(before, [id])).toEqual({
        remainingVoters,
        quorum: 2,
        quorumLost,
      });
    },
  );

  it("reports no result if the cluster is not bootstrapped yet", () => {
    expect(computeQuorumImpact({ ...allRunning, bootstrapped: false }, [1]).quorumLost).toBe(null);
  });
});
