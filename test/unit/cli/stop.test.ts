/** What `raft stop` says of the majority that it leaves. */

import { expect, it } from "vitest";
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

it.each<[string, ClusterStatus, number, number[], boolean]>([
  ["one of three", all, 1, [2, 3], false],
  ["the leader of three", all, 2, [1, 3], false],
  ["one of two that are left", without1, 3, [2], true],
  ["the leader of two that are left", without1, 2, [3], true],
  ["one of two without a leader", { ...without1, leader: null }, 3, [2], false],
  ["a leader that was left alone", leftAlone, 2, [], false],
  ["a learner", withOthers, 4, [2, 3], false],
  ["a stranger", withOthers, 9, [2, 3], false],
  ["one beside a voter that cannot vote, and helps the leader", withMute, 1, [2, 3], false],
  ["the leader, where one that cannot vote elects nobody", withMute, 2, [1], true],
])("stopping %s leaves these voters", (_who, before, id, votersLeft, takesMajority) => {
  expect(computeQuorumImpact(before, [id])).toEqual({
    remainingVoters: votersLeft,
    quorum: 2,
    quorumLost: takesMajority,
  });
});

it("stopping a node takes nothing away before founding", () => {
  expect(computeQuorumImpact({ ...all, bootstrapped: false }, [1]).quorumLost).toBe(null);
});
