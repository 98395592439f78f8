/** Tests how `raft stop` determines whether stopping a node costs the cluster its quorum. */

import { describe, expect, it } from "vitest";
import { computeQuorumImpact } from "../../../src/cli/commands/stop.ts";
import type { ClusterStatus } from "../../../src/client/types.ts";
import { row, status } from "../../support/cli/cli-fixture.ts";

const all = status([row(1, {}), row(2, { role: "leader" }), row(3, {})]);
const without1 = status([
  row(1, { role: "unreachable", stopped: true, lastContactMs: 9_000 }),
  row(2, { role: "leader" }),
  row(3, {}),
]);

const mute = row(3, { votingDisabledReason: "its log is not whole" });
const withMute = { ...all, nodes: [row(1, {}), row(2, { role: "leader" }), mute] };
const leftAlone = status([row(2, { role: "leader" }), row(3, { role: "unreachable" })]);
const others = [row(4, { member: "learner" }), row(9, { member: "none", role: "non-member" })];
const withOthers = { ...without1, nodes: [...without1.nodes, ...others] };

describe("computeQuorumImpact", () => {
  it.each<[string, ClusterStatus, number, number[], boolean]>([
    ["one of three running voters", all, 1, [2, 3], false],
    ["the leader of three running voters", all, 2, [1, 3], false],
    ["the follower among the last two voters", without1, 3, [2], true],
    ["the leader among the last two voters", without1, 2, [3], true],
    [
      "one of the last two voters of a leaderless cluster",
      { ...without1, leader: null },
      3,
      [2],
      false,
    ],
    ["a leader that has already lost its quorum", leftAlone, 2, [], false],
    ["a learner", withOthers, 4, [2, 3], false],
    ["a non-member", withOthers, 9, [2, 3], false],
    ["a follower while the other follower has voting disabled", withMute, 1, [2, 3], false],
    ["the leader while a follower has voting disabled", withMute, 2, [1], true],
  ])(
    "computes the remaining voters and the loss of quorum after stopping %s",
    (_who, before, id, votersLeft, takesMajority) => {
      expect(computeQuorumImpact(before, [id])).toEqual({
        remainingVoters: votersLeft,
        quorum: 2,
        quorumLost: takesMajority,
      });
    },
  );

  it("reports no result if the cluster is not bootstrapped yet", () => {
    expect(computeQuorumImpact({ ...all, bootstrapped: false }, [1]).quorumLost).toBe(null);
  });
});
