/** Known bugs of real Raft implementations that no test of the paper's rules finds. */

import { describe, expect, it } from "vitest";
import { Cluster } from "../../support/raft/cluster-fixture.ts";
import { identityOf, TIMINGS } from "../../support/raft/node-fixture.ts";
import {
  append,
  conflict,
  heartbeat,
  leading,
  preVote,
  recordOf,
} from "../../support/raft/core-fixture.ts";
import { snapshot, Solo, vote } from "../../support/raft/core-fixture.ts";

describe("votes and elections", () => {
  it("term and vote are written together, one write at a time", () => {
    const solo = new Solo();
    solo.autoDisk = false;
    solo.step(2, vote(1, 0, 0));
    solo.step(3, vote(2, 0, 0));
    expect(solo.hardWrites).toHaveLength(1);
    expect(solo.hardWrites[0]?.hardState).toMatchObject({ term: 1, votedFor: { id: 2 } });
    expect(solo.finishHardWrite()).toEqual([]);
    expect(solo.hardWrites[0]?.hardState).toMatchObject({ term: 2, votedFor: { id: 3 } });
    expect(solo.finishHardWrite()).toMatchObject([
      { type: "voteReply", term: 2, result: "granted" },
    ]);
  });

  it("a vote of an older term or candidacy is not counted", () => {
    const solo = new Solo({ term: 4 });
    solo.pass(TIMINGS.electionMaxMs);
    solo.answerLast(2, "preVote");
    const old = solo.lastTo(2, "vote");
    solo.pass(TIMINGS.electionMaxMs);
    solo.answerLast(2, "preVote");
    expect([solo.core.role, solo.core.term]).toEqual(["candidate", 6]);
    solo.step(2, { type: "voteReply", term: 5, round: old?.round ?? 0, result: "granted" });
    solo.step(2, { type: "voteReply", term: 5, round: solo.lastRound(), result: "granted" });
    solo.step(2, { type: "voteReply", term: 6, round: old?.round ?? 0, result: "granted" });
    expect(solo.core.role).toBe("candidate");
  });

  it("the same candidate may ask again and gets the same answer", () => {
    const solo = new Solo();
    for (let i = 0; i < 3; i++)
      expect(solo.step(2, vote(1, 0, 0))).toMatchObject([{ result: "granted" }]);
    expect(solo.step(identityOf(2, "i2", "other"), vote(1, 0, 0))).toMatchObject([
      { result: "rejected" },
    ]);
  });
});

describe("replication", () => {
  it("a follower never commits beyond what this message verified", () => {
    const solo = new Solo({ log: [1, 1, 2, 2] });
    solo.step(3, append(3, 1, 1, [1], 4));
    expect([solo.core.commitIndex, solo.core.lastIndex]).toEqual([2, 4]);
  });

  it("an acknowledgement states exactly what was verified, not the follower's last index", () => {
    const solo = new Solo({ log: [1, 1, 2, 2] });
    expect(solo.step(3, append(3, 1, 1, []))).toMatchObject([
      { result: "matched", matchIndex: 1, durableIndex: 4 },
    ]);
    expect(solo.step(3, append(3, 1, 1, [1]))).toMatchObject([
      { result: "matched", matchIndex: 2 },
    ]);
    expect(solo.step(3, heartbeat(3, 0))).toMatchObject([
      { type: "heartbeatReply", durableIndex: 4 },
      // The heartbeat names less than was verified: the acknowledgement is repeated.
      { type: "appendReply", result: "matched", matchIndex: 2 },
    ]);
  });

  it("an append with a gap or with falling terms is dropped", () => {
    const solo = new Solo();
    for (const second of [recordOf(3, 1), recordOf(2, 1, 1), recordOf(2, 0)]) {
      expect(solo.step(2, append(1, 0, 0, [1, second]))).toEqual([]);
      expect([solo.order, solo.core.lastIndex]).toEqual([null, 0]);
    }
  });
});

describe("membership and identity", () => {
  it("a removed node that never learns of it disturbs nobody", () => {
    const cluster = new Cluster({ voters: [1, 2, 3, 4] });
    cluster.elect(1);
    cluster.run(100);
    cluster.crash(4);
    cluster.change(1, { type: "remove", id: 4 });
    cluster.run(300);
    cluster.restart(4);
    cluster.run(20 * TIMINGS.electionMaxMs);
    expect([cluster.core(1).role, cluster.core(1).term]).toEqual(["leader", 1]);
    expect(cluster.core(4).term).toBe(1);
  });

  it("a wiped voter under a new incarnation is not counted, nor does it campaign", () => {
    const solo = new Solo({ voters: [1, 2, 3] });
    solo.pass(TIMINGS.electionMaxMs);
    const wiped = identityOf(2, "wiped", "b9");
    solo.step(wiped, {
      type: "preVoteReply",
      term: 1,
      round: 1,
      result: "granted",
      requestTerm: 1,
    });
    expect(solo.core.role).toBe("pre-candidate");
    solo.answerLast(3, "preVote");
    solo.step(wiped, { type: "voteReply", term: 1, round: 2, result: "granted" });
    expect(solo.core.role).toBe("candidate");
    solo.answerLast(3, "vote");
    solo.ack(wiped, 1);
    expect(solo.core.commitIndex).toBe(0);
    const cluster = new Cluster({ voters: [1, 2, 3] });
    cluster.wipe(2, "new");
    cluster.run(5000, () => true);
    expect(cluster.core(2).role).toBe("follower");
  });

  it("two leaders in one term stop the node that sees them, loudly", () => {
    const solo = new Solo();
    solo.step(2, heartbeat(1, 0));
    expect(() => solo.step(3, heartbeat(1, 0))).toThrow(/Election Safety/);
  });
});

describe("time, and late answers", () => {
  it("only the current leader, a granted vote and the own election restart the election timer", () => {
    const solo = new Solo({ term: 5, log: [1, 5] });
    const deadlineMs = solo.core.nextDeadlineMs();
    solo.nowMs += 50;
    for (const message of [
      heartbeat(4, 0),
      append(4, 0, 0, [4]),
      vote(4, 9, 9),
      vote(6, 1, 1),
      preVote(9, 9, 9),
      { type: "heartbeatReply", term: 5, round: 0, durableIndex: 0, commitIndex: 0 } as const,
    ]) {
      solo.step(2, message);
      expect(solo.core.nextDeadlineMs()).toBe(deadlineMs);
    }
    solo.step(2, vote(7, 9, 9));
    expect(solo.core.nextDeadlineMs()).not.toBe(deadlineMs);
  });

  it("a clock that steps back changes nothing", () => {
    const solo = new Solo().lead();
    const deadlineMs = solo.core.nextDeadlineMs();
    solo.core.tick(-1e9);
    expect([solo.core.role, solo.core.nextDeadlineMs()]).toEqual(["leader", deadlineMs]);
  });

  it("answers of an older term count neither as acknowledgement nor as contact", () => {
    const solo = new Solo({ term: 4 }).lead();
    solo.ack(2, 1, { term: 4 });
    expect(solo.core.commitIndex).toBe(0);
    expect(solo.core.status().peers[0]).toMatchObject({ matchIndex: 0 });
  });

  it("the same late answer over and over does not keep a leader", () => {
    const solo = new Solo().lead();
    const round = solo.lastRound();
    solo.answerAlone(2, 13, round);
    expect(solo.core.role).toBe("follower");
  });

  it("a leader that learns of a newer term handles the message as a follower of that term", () => {
    const solo = leading(2);
    expect(solo.step(3, append(9, 1, 1, [9], 2))).toMatchObject([
      { type: "appendReply", term: 9, matchIndex: 2 },
    ]);
    expect([solo.core.role, solo.core.lastIndex, solo.core.commitIndex]).toEqual([
      "follower",
      2,
      2,
    ]);
  });

  it("a late snapshot is acknowledged and changes nothing", () => {
    const solo = new Solo({ log: [1, 1, 1, 2], commitIndex: 2 });
    for (const matchIndex of [2, 3]) {
      const reply = { result: "matched", matchIndex };
      expect(solo.step(2, snapshot(2, matchIndex, 1))).toMatchObject([reply]);
      expect([solo.order, solo.core.lastIndex]).toEqual([null, 4]);
    }
  });

  it("answers to old rounds move nothing back", () => {
    const solo = leading(4);
    const rounds = solo.sendAllTo(2);
    conflict(solo, 2, rounds[1] ?? 0, 2, 1, 1);
    while (solo.sends.length > 0) solo.sendAll();
    for (const round of rounds) conflict(solo, 2, round, 3, 1, 1);
    expect(solo.core.status().peers[0]).toMatchObject({ state: "replicate", nextIndex: 6 });
  });

  it("nor do those that name another term than the leader's, once one has led to a probe", () => {
    const solo = leading(4);
    const rounds = solo.sendAllTo(2);
    conflict(solo, 2, rounds[1] ?? 0, 2, 1, 0);
    expect(solo.core.status().peers[0]).toMatchObject({ state: "probe" });
    while (solo.sends.length > 0) solo.sendAll();
    solo.ack(2, 1);
    for (const round of rounds) conflict(solo, 2, round, 3, 1, 0);
    expect(solo.core.status().peers[0]).toMatchObject({ state: "replicate", matchIndex: 1 });
  });
});
