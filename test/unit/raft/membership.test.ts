/** Tests membership changes (§6; thesis chapter 4). */

import { describe, expect, it } from "vitest";
import * as fc from "fast-check";
import { MAX_MEMBERS } from "../../../src/base/limits.ts";
import { changeMembers, majorityOf, countVoterChanges } from "../../../src/raft/membership.ts";
import type { Configuration, Member, MembershipChange } from "../../../src/raft/types.ts";
import { ClusterFixture } from "../../support/raft/cluster-fixture.ts";
import { append, createLeader, recordOf, CoreFixture } from "../../support/raft/core-fixture.ts";
import { identityOf, membersOf, TIMINGS, voterIds } from "../../support/raft/node-fixture.ts";

function problem(configuration: Configuration, change: MembershipChange): string | null {
  const changed = changeMembers(configuration, change);
  return "problem" in changed ? changed.problem : null;
}

describe("changeMembers", () => {
  const three: Configuration = { index: 0, members: membersOf([1, 2, 3], [4]) };

  it.each<[string, MembershipChange]>([
    ["node 2 is already a member", { type: "addLearner", id: 2, incarnation: "x" }],
    ["node 9 is not a member", { type: "promote", id: 9 }],
    ["node 2 is not a learner", { type: "promote", id: 2 }],
    ["node 4 is already a learner", { type: "demote", id: 4 }],
    ["node 9 is not a member", { type: "remove", id: 9 }],
    [
      "node 2 is already a member with its current data directory",
      { type: "replace", id: 2, incarnation: "i2" },
    ],
  ])("rejects an invalid membership change and gives the reason: %s", (reason, change) => {
    expect(problem(three, change)).toBe(reason);
  });

  it("rejects removing, demoting or replacing the only voter", () => {
    const one: Configuration = { index: 0, members: membersOf([1], [2]) };
    for (const type of ["remove", "demote"] as const)
      expect(problem(one, { type, id: 1 })).toMatch(/only voter/);
    expect(problem(one, { type: "replace", id: 1, incarnation: "x" })).toMatch(/only voter/);
  });

  it("rejects adding a 17th member", () => {
    const full: Configuration = {
      index: 0,
      members: membersOf(Array.from({ length: MAX_MEMBERS }, (_, at) => at + 1)),
    };
    expect(problem(full, { type: "addLearner", id: 17, incarnation: "x" })).toMatch(/more than 16/);
  });

  it.each([
    [2, "joining", "voter"],
    [4, "learner", "learner"],
    [5, "joining", "joining"],
  ])(
    "gives a replacement node the old member's role, but makes a replacement voter catch up first (node %i, new role: %s, old role: %s)",
    (id, role) => {
      const before = { index: 0, members: membersOf([1, 2, 3], [4], [5]) };
      const changed = changeMembers(before, { type: "replace", id, incarnation: "new" });
      const members = before.members.map((member) =>
        member.id === id ? { id, incarnation: "new", role } : member,
      );
      expect(changed).toEqual({ members });
    },
  );

  it("cancels the pending promotion of a new member if that member is demoted to learner", () => {
    const before = { index: 0, members: membersOf([1, 2, 3], [], [4]) };
    const members = membersOf([1, 2, 3], [4]);
    expect(changeMembers(before, { type: "demote", id: 4 })).toEqual({ members });
  });

  it("changes at most one voter per step, for any sequence of changes", async () => {
    const id = fc.oneof(
      fc.integer({ min: 1, max: 6 }),
      fc.integer({ min: MAX_MEMBERS - 1, max: MAX_MEMBERS + 2 }),
    );
    const voters = fc.constantFrom(1, 2, 3, MAX_MEMBERS - 1, MAX_MEMBERS);
    const incarnation = fc.constantFrom("a", "b", "c");
    const change: fc.Arbitrary<MembershipChange> = fc.oneof(
      fc.record({
        type: fc.constantFrom("add" as const, "addLearner" as const, "replace" as const),
        id,
        incarnation,
      }),
      fc.record({
        type: fc.constantFrom("promote" as const, "demote" as const, "remove" as const),
        id,
      }),
    );
    await fc.assert(
      fc.property(voters, fc.array(change, { maxLength: 40, size: "max" }), (count, changes) => {
        let members: readonly Member[] = membersOf(
          Array.from({ length: count }, (_, at) => at + 1),
        );
        for (const next of changes) {
          const changed = changeMembers({ index: 0, members }, next);
          if ("problem" in changed) continue;
          expect(countVoterChanges(members, changed.members)).toBeLessThanOrEqual(1);
          expect(changed.members.some((member) => member.role === "voter")).toBe(true);
          expect(changed.members.length).toBeLessThanOrEqual(MAX_MEMBERS);
          members = changed.members;
        }
      }),
    );
  });
});

describe("Raft automatic promotion of a new member to voter (thesis §4.2.1)", () => {
  it("promotes a caught-up member only after the leader has committed an entry in its term", () => {
    const node = new CoreFixture({ voters: [1, 2, 3, 5], joining: [4] }).becomeLeader([2, 3]);
    for (const id of [2, 3]) node.replyToHeartbeat(id);
    node.ack(4, 1);
    expect(voterIds(node.core)).not.toContain(4);
    for (const id of [2, 3]) node.ack(id, 1);
    expect(voterIds(node.core)).toContain(4);
  });

  it("promotes the member only once it can catch up with the leader's log within an election timeout", () => {
    const node = new CoreFixture({ joining: [4] }).becomeLeader();
    node.ack(2, 1);
    node.advanceWithReplies(TIMINGS.electionMinMs, [2, 3]);
    node.core.propose(1, 100);
    node.ack(4, 1);
    expect(voterIds(node.core)).toEqual([1, 2, 3]);
    node.ack(4, 2);
    expect(voterIds(node.core)).toEqual([1, 2, 3, 4]);
  });

  it("does not promote a caught-up member while it is unresponsive", () => {
    const node = new CoreFixture({ joining: [4] }).becomeLeader();
    for (const id of [2, 4]) node.ack(id, 1);
    node.advanceWithReplies(TIMINGS.electionMaxMs, [2]);
    node.ack(3, 1);
    expect(voterIds(node.core)).toEqual([1, 2, 3]);
    node.ack(4, 1);
    expect(voterIds(node.core)).toEqual([1, 2, 3, 4]);
  });

  it.each([
    [[1, 2, 3], [2, 4], "only after the last voter replies, because the quorum grows"],
    [[1, 2, 3, 5], [2, 3, 4], "immediately, because the quorum stays the same"],
  ])(
    "promotes a member only if the larger quorum would be reachable (voters: %j, replies: %j, promoted %s)",
    (voters, responders, when) => {
      const node = new CoreFixture({ voters, joining: [4] }).becomeLeader([2, 3]);
      for (const id of responders) node.ack(id, 1);
      expect(voterIds(node.core).includes(4)).toBe(when.startsWith("immediately"));
      node.ack(voters.at(-1) ?? 0, 1);
      expect(voterIds(node.core)).toContain(4);
    },
  );

  it("promotes a second member only after the first promotion is committed", () => {
    const node = new CoreFixture({ joining: [4, 5] }).becomeLeader();
    for (const id of [3, 4, 5, 2]) node.ack(id, 1);
    expect(voterIds(node.core)).toEqual([1, 2, 3, 4]);
    node.ack(2, 2);
    for (const id of [4, 5]) node.replyToHeartbeat(id);
    expect(voterIds(node.core)).toEqual([1, 2, 3, 4]);
    for (const id of [3, 5]) node.ack(id, 2);
    expect(voterIds(node.core)).toEqual([1, 2, 3, 4, 5]);
  });

  it("does not promote a member during a leadership transfer", () => {
    const node = new CoreFixture({ joining: [4] }).becomeLeader();
    for (const id of [2, 3]) node.ack(id, 1);
    expect(node.core.transferLeadership(2, node.nowMs).ok).toBe(true);
    node.ack(4, 1);
    expect(voterIds(node.core)).toEqual([1, 2, 3]);
  });

  it("completes a blocked promotion once an unreachable voter is removed", () => {
    const cluster = new ClusterFixture({ voters: [1, 2, 3], nonMembers: [4] });
    cluster.elect(1);
    cluster.crash(3);
    cluster.run(2 * TIMINGS.electionMaxMs);
    expect(cluster.changeMembers(1, { type: "add", id: 4, incarnation: "i4" })).toBeNull();
    cluster.run(2 * TIMINGS.electionMaxMs);
    expect(voterIds(cluster.core(1))).toEqual([1, 2, 3]);
    expect(cluster.changeMembers(1, { type: "remove", id: 3 })).toBeNull();
    cluster.run(300);
    for (const id of [1, 2, 4]) expect(voterIds(cluster.core(id))).toEqual([1, 2, 4]);
  });
});

describe("Raft membership changes (§6)", () => {
  it("rejects a change that is based on a configuration other than the latest", () => {
    const node = new CoreFixture({ learners: [4] }).becomeLeader();
    node.ack(2, 1);
    expect(node.core.proposeConfiguration({ type: "remove", id: 4 }, 5)).toMatchObject({
      ok: false,
      reason: expect.stringContaining("another membership change"),
    });
  });

  it("keeps a leader in office until its own removal is committed", () => {
    const node = createLeader(1);
    node.ack(3, 1);
    expect(node.core.proposeConfiguration({ type: "remove", id: 1 }, 0).ok).toBe(true);
    node.core.propose(1, 100);
    for (const id of [2, 3]) node.ack(id, 2);
    expect([node.core.commitIndex, node.core.role]).toEqual([2, "leader"]);
    for (const id of [2, 3]) node.ack(id, 3);
    expect([node.core.commitIndex, node.core.role]).toEqual([3, "follower"]);
    expect([2, 3].map((id) => node.lastTo(id, "timeoutNow"))).toEqual([undefined, undefined]);
  });

  it("lets a voter campaign while its removal is uncommitted, so that the removal can commit", () => {
    const cluster = new ClusterFixture({ voters: [1, 2] });
    cluster.elect(1);
    cluster.run(100);
    cluster.changeMembers(1, { type: "remove", id: 1 });
    cluster.drop();
    cluster.restart(1);
    cluster.run(10 * TIMINGS.electionMaxMs);
    expect(cluster.core(2).role).toBe("leader");
    expect(voterIds(cluster.core(2))).toEqual([2]);
  });

  it("lets a removed node campaign again only after it has been added back", () => {
    const node = new CoreFixture({ id: 4, voters: [1, 2, 3, 4], log: [1] });
    node.advance(2 * TIMINGS.electionMaxMs);
    expect(node.core.role).toBe("pre-candidate");
    node.core.reportRemoved(2);
    node.core.reportRemoved(0);
    expect(node.core.role).toBe("follower");
    node.advance(10 * TIMINGS.electionMaxMs);
    expect([node.core.role, node.core.term]).toEqual(["follower", 1]);
    node.step(2, append(2, 1, 1, [1]));
    const configuration = { ...recordOf(3, 2), members: membersOf([1, 2, 3, 4]) };
    node.step(2, append(2, 2, 1, [configuration], 2));
    node.drain();
    node.advance(2 * TIMINGS.electionMaxMs);
    expect(node.core.role).toBe("pre-candidate");
  });

  it("ignores acknowledgments from a voter's old process after the voter has been replaced", () => {
    const node = new CoreFixture().becomeLeader();
    node.ack(2, 1);
    const change = { type: "replace", id: 3, incarnation: "new" } as const;
    expect(node.core.proposeConfiguration(change, 0).ok).toBe(true);
    node.drain();
    node.ack(identityOf(3), 2);
    expect(node.core.commitIndex).toBe(1);
    node.ack(2, 2);
    expect(node.core.commitIndex).toBe(2);
  });
});

describe("majorityOf", () => {
  it.each([
    [1, 1],
    [2, 2],
    [3, 2],
    [4, 3],
    [5, 3],
  ])(
    "returns the quorum size for a number of voters (voters: %i, quorum: %i)",
    (voters, majority) => {
      expect(majorityOf(voters)).toBe(majority);
    },
  );
});
