/** Membership by the sentences of §6 and thesis chapter 4. */

import { describe, expect, it } from "vitest";
import * as fc from "fast-check";
import { MAX_MEMBERS } from "../../../src/base/limits.ts";
import { changeMembers, majorityOf, countVoterChanges } from "../../../src/raft/membership.ts";
import type { Configuration, Member, MembershipChange } from "../../../src/raft/types.ts";
import { Cluster } from "../../support/raft/cluster-fixture.ts";
import { append, leading, recordOf, Solo } from "../../support/raft/core-fixture.ts";
import { identityOf, membersOf, TIMINGS, voterIds } from "../../support/raft/node-fixture.ts";

function problem(configuration: Configuration, change: MembershipChange): string | null {
  const changed = changeMembers(configuration, change);
  return "problem" in changed ? changed.problem : null;
}

describe("changes of a configuration", () => {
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
  ])("%s", (reason, change) => {
    expect(problem(three, change)).toBe(reason);
  });

  it("the last voter can be neither removed nor demoted nor replaced", () => {
    const one: Configuration = { index: 0, members: membersOf([1], [2]) };
    for (const type of ["remove", "demote"] as const)
      expect(problem(one, { type, id: 1 })).toMatch(/only voter/);
    expect(problem(one, { type: "replace", id: 1, incarnation: "x" })).toMatch(/only voter/);
  });

  it("a cluster has at most 16 members", () => {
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
  ])("replacing node %i takes the old pair out and the new one in as %s, for a %s", (id, role) => {
    const before = { index: 0, members: membersOf([1, 2, 3], [4], [5]) };
    const changed = changeMembers(before, { type: "replace", id, incarnation: "new" });
    const members = before.members.map((one) =>
      one.id === id ? { id, incarnation: "new", role } : one,
    );
    expect(changed).toEqual({ members });
  });

  it("a joining member can be told to stay a learner", () => {
    const before = { index: 0, members: membersOf([1, 2, 3], [], [4]) };
    const members = membersOf([1, 2, 3], [4]);
    expect(changeMembers(before, { type: "demote", id: 4 })).toEqual({ members });
  });

  it("any change moves at most one voting pair, so that old and new majorities share a voter", () => {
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
    fc.assert(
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

describe("a joining member gets its vote from the leader (thesis §4.2.1)", () => {
  it("when it has caught up, once the leader has committed an entry of its term", () => {
    const solo = new Solo({ voters: [1, 2, 3, 5], joining: [4] }).lead([2, 3]);
    for (const id of [2, 3]) solo.answerHeartbeat(id);
    solo.ack(4, 1);
    expect(voterIds(solo.core)).not.toContain(4);
    for (const id of [2, 3]) solo.ack(id, 1);
    expect(voterIds(solo.core)).toContain(4);
  });

  it("when a round of copying took less than an election timeout", () => {
    const solo = new Solo({ joining: [4] }).lead();
    solo.ack(2, 1);
    solo.passAnswered(TIMINGS.electionMinMs, [2, 3]);
    solo.core.propose(1, 100);
    solo.ack(4, 1);
    expect(voterIds(solo.core)).toEqual([1, 2, 3]);
    solo.ack(4, 2);
    expect(voterIds(solo.core)).toEqual([1, 2, 3, 4]);
  });

  it("and not when it has fallen silent, however much it holds", () => {
    const solo = new Solo({ joining: [4] }).lead();
    for (const id of [2, 4]) solo.ack(id, 1);
    solo.passAnswered(TIMINGS.electionMaxMs, [2]);
    solo.ack(3, 1);
    expect(voterIds(solo.core)).toEqual([1, 2, 3]);
    solo.ack(4, 1);
    expect(voterIds(solo.core)).toEqual([1, 2, 3, 4]);
  });

  it.each([
    [[1, 2, 3], [2, 4], "only when that one answers, for the majority rises"],
    [[1, 2, 3, 5], [2, 3, 4], "at once, for the majority stays"],
  ])("of voters %j all but one answer (%j): %s", (voters, answering, when) => {
    const solo = new Solo({ voters, joining: [4] }).lead([2, 3]);
    for (const id of answering) solo.ack(id, 1);
    expect(voterIds(solo.core).includes(4)).toBe(when.startsWith("at once"));
    solo.ack(voters.at(-1) ?? 0, 1);
    expect(voterIds(solo.core)).toContain(4);
  });

  it("one at a time, the next one when that is committed", () => {
    const solo = new Solo({ joining: [4, 5] }).lead();
    for (const id of [3, 4, 5, 2]) solo.ack(id, 1);
    expect(voterIds(solo.core)).toEqual([1, 2, 3, 4]);
    solo.ack(2, 2);
    for (const id of [4, 5]) solo.answerHeartbeat(id);
    expect(voterIds(solo.core)).toEqual([1, 2, 3, 4]);
    for (const id of [3, 5]) solo.ack(id, 2);
    expect(voterIds(solo.core)).toEqual([1, 2, 3, 4, 5]);
  });

  it("and not while leadership is handed over, for the heir would not have that entry", () => {
    const solo = new Solo({ joining: [4] }).lead();
    for (const id of [2, 3]) solo.ack(id, 1);
    expect(solo.core.transferLeadership(2, solo.nowMs).ok).toBe(true);
    solo.ack(4, 1);
    expect(voterIds(solo.core)).toEqual([1, 2, 3]);
  });

  it("once the one that is missing for good was removed", () => {
    const cluster = new Cluster({ voters: [1, 2, 3], outsiders: [4] });
    cluster.elect(1);
    cluster.crash(3);
    cluster.run(2 * TIMINGS.electionMaxMs);
    expect(cluster.change(1, { type: "add", id: 4, incarnation: "i4" })).toBeNull();
    cluster.run(2 * TIMINGS.electionMaxMs);
    expect(voterIds(cluster.core(1))).toEqual([1, 2, 3]);
    expect(cluster.change(1, { type: "remove", id: 3 })).toBeNull();
    cluster.run(300);
    for (const id of [1, 2, 4]) expect(voterIds(cluster.core(id))).toEqual([1, 2, 4]);
  });
});

describe("§6 membership changes in the log", () => {
  it("a change names the configuration that it builds on", () => {
    const solo = new Solo({ learners: [4] }).lead();
    solo.ack(2, 1);
    expect(solo.core.proposeConfiguration({ type: "remove", id: 4 }, 5)).toMatchObject({
      ok: false,
      reason: expect.stringContaining("another membership change"),
    });
  });

  it("a leader that is to be removed leads on while older entries commit, and orders nobody who lacks one", () => {
    const solo = leading(1);
    solo.ack(3, 1);
    expect(solo.core.proposeConfiguration({ type: "remove", id: 1 }, 0).ok).toBe(true);
    solo.core.propose(1, 100);
    for (const id of [2, 3]) solo.ack(id, 2);
    expect([solo.core.commitIndex, solo.core.role]).toEqual([2, "leader"]);
    for (const id of [2, 3]) solo.ack(id, 3);
    expect([solo.core.commitIndex, solo.core.role]).toEqual([3, "follower"]);
    expect([2, 3].map((id) => solo.lastTo(id, "timeoutNow"))).toEqual([undefined, undefined]);
  });

  it("a node that an uncommitted entry removes still campaigns when only its log is complete (thesis §4.2.2)", () => {
    const cluster = new Cluster({ voters: [1, 2] });
    cluster.elect(1);
    cluster.run(100);
    cluster.change(1, { type: "remove", id: 1 });
    cluster.drop();
    cluster.restart(1);
    cluster.run(10 * TIMINGS.electionMaxMs);
    expect(cluster.core(2).role).toBe("leader");
    expect(voterIds(cluster.core(2))).toEqual([2]);
  });

  it("a node that is shown a committed configuration without it campaigns no more, until a later one names it", () => {
    const solo = new Solo({ id: 4, voters: [1, 2, 3, 4], log: [1] });
    solo.pass(2 * TIMINGS.electionMaxMs);
    expect(solo.core.role).toBe("pre-candidate");
    solo.core.reportRemoved(2);
    solo.core.reportRemoved(0);
    expect(solo.core.role).toBe("follower");
    solo.pass(10 * TIMINGS.electionMaxMs);
    expect([solo.core.role, solo.core.term]).toEqual(["follower", 1]);
    solo.step(2, append(2, 1, 1, [1]));
    const configuration = { ...recordOf(3, 2), members: membersOf([1, 2, 3, 4]) };
    solo.step(2, append(2, 2, 1, [configuration], 2));
    solo.settle();
    solo.pass(2 * TIMINGS.electionMaxMs);
    expect(solo.core.role).toBe("pre-candidate");
  });

  it("a replaced voter's old incarnation counts no more", () => {
    const solo = new Solo().lead();
    solo.ack(2, 1);
    const change = { type: "replace", id: 3, incarnation: "new" } as const;
    expect(solo.core.proposeConfiguration(change, 0).ok).toBe(true);
    solo.settle();
    solo.ack(identityOf(3), 2);
    expect(solo.core.commitIndex).toBe(1);
    solo.ack(2, 2);
    expect(solo.core.commitIndex).toBe(2);
  });
});

it.each([
  [1, 1],
  [2, 2],
  [3, 2],
  [4, 3],
  [5, 3],
])("of %i voters %i are a majority", (voters, majority) => {
  expect(majorityOf(voters)).toBe(majority);
});
