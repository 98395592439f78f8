/**
 * Tests for bugs that other Raft implementations have had, and that tests of the paper's rules
 * miss.
 */

import { describe, expect, it } from "vitest";
import { ClusterFixture } from "../../support/raft/cluster-fixture.ts";
import { identityOf, TIMINGS } from "../../support/raft/node-fixture.ts";
import {
  append,
  replyWithConflict,
  heartbeat,
  createLeader,
  preVote,
  recordOf,
  snapshot,
  CoreFixture,
  vote,
} from "../../support/raft/core-fixture.ts";

describe("Raft voting", () => {
  it("persists the term and the vote in a single write before it grants the vote", () => {
    const node = new CoreFixture();
    node.autoSync = false;
    node.step(2, vote(1, 0, 0));
    node.step(3, vote(2, 0, 0));
    expect(node.hardStateWrites).toHaveLength(1);
    expect(node.hardStateWrites[0]?.hardState).toMatchObject({ term: 1, votedFor: { id: 2 } });
    expect(node.finishHardStateWrite()).toEqual([]);
    expect(node.hardStateWrites[0]?.hardState).toMatchObject({ term: 2, votedFor: { id: 3 } });
    expect(node.finishHardStateWrite()).toMatchObject([
      { type: "voteReply", term: 2, result: "granted" },
    ]);
  });

  it("ignores a vote from an earlier term or an earlier election", () => {
    const node = new CoreFixture({ term: 4 });
    node.advance(TIMINGS.electionMaxMs);
    node.grantLast(2, "preVote");
    const old = node.lastTo(2, "vote");
    node.advance(TIMINGS.electionMaxMs);
    node.grantLast(2, "preVote");
    expect([node.core.role, node.core.term]).toEqual(["candidate", 6]);
    node.step(2, { type: "voteReply", term: 5, round: old?.round ?? 0, result: "granted" });
    node.step(2, { type: "voteReply", term: 5, round: node.lastRound(), result: "granted" });
    node.step(2, { type: "voteReply", term: 6, round: old?.round ?? 0, result: "granted" });
    expect(node.core.role).toBe("candidate");
  });

  it("grants a repeated vote request from the same process, but not from another process with the same node ID", () => {
    const node = new CoreFixture();
    for (let i = 0; i < 3; i++)
      expect(node.step(2, vote(1, 0, 0))).toMatchObject([{ result: "granted" }]);
    expect(node.step(identityOf(2, "i2", "other"), vote(1, 0, 0))).toMatchObject([
      { result: "rejected" },
    ]);
  });
});

describe("Raft follower", () => {
  it("does not commit beyond the last entry of the AppendEntries message", () => {
    const node = new CoreFixture({ log: [1, 1, 2, 2] });
    node.step(3, append(3, 1, 1, [1], 4));
    expect([node.core.commitIndex, node.core.lastIndex]).toEqual([2, 4]);
  });

  it("acknowledges only the entries known to match the leader's log, not the whole local log", () => {
    const node = new CoreFixture({ log: [1, 1, 2, 2] });
    expect(node.step(3, append(3, 1, 1, []))).toMatchObject([
      { result: "matched", matchIndex: 1, durableIndex: 4 },
    ]);
    expect(node.step(3, append(3, 1, 1, [1]))).toMatchObject([
      { result: "matched", matchIndex: 2 },
    ]);
    expect(node.step(3, heartbeat(3, 0))).toMatchObject([
      { type: "heartbeatReply", durableIndex: 4 },
      // The follower acknowledges again, because the heartbeat's commit index is below entry 2.
      { type: "appendReply", result: "matched", matchIndex: 2 },
    ]);
  });

  it("drops an AppendEntries message with invalid indexes or decreasing terms", () => {
    const node = new CoreFixture();
    for (const second of [recordOf(3, 1), recordOf(2, 1, 1), recordOf(2, 0)]) {
      expect(node.step(2, append(1, 0, 0, [1, second]))).toEqual([]);
      expect([node.appendAction, node.core.lastIndex]).toEqual([null, 0]);
    }
  });
});

describe("Raft node identity", () => {
  it("does not let a removed node disrupt the leader by restarting with its old configuration", () => {
    const cluster = new ClusterFixture({ voters: [1, 2, 3, 4] });
    cluster.elect(1);
    cluster.run(100);
    cluster.crash(4);
    cluster.changeMembers(1, { type: "remove", id: 4 });
    cluster.run(300);
    cluster.restart(4);
    cluster.run(20 * TIMINGS.electionMaxMs);
    expect([cluster.core(1).role, cluster.core(1).term]).toEqual(["leader", 1]);
    expect(cluster.core(4).term).toBe(1);
  });

  it("never counts the votes or acknowledgments of a wiped voter, and never lets that voter campaign", () => {
    const node = new CoreFixture({ voters: [1, 2, 3] });
    node.advance(TIMINGS.electionMaxMs);
    const wiped = identityOf(2, "wiped", "b9");
    node.step(wiped, {
      type: "preVoteReply",
      term: 1,
      round: 1,
      result: "granted",
      requestTerm: 1,
    });
    expect(node.core.role).toBe("pre-candidate");
    node.grantLast(3, "preVote");
    node.step(wiped, { type: "voteReply", term: 1, round: 2, result: "granted" });
    expect(node.core.role).toBe("candidate");
    node.grantLast(3, "vote");
    node.ack(wiped, 1);
    expect(node.core.commitIndex).toBe(0);
    const cluster = new ClusterFixture({ voters: [1, 2, 3] });
    cluster.wipe(2, "new");
    cluster.run(5000, () => true);
    expect(cluster.core(2).role).toBe("follower");
  });

  it("throws an Election Safety error when two leaders claim the same term", () => {
    const node = new CoreFixture();
    node.step(2, heartbeat(1, 0));
    expect(() => node.step(3, heartbeat(1, 0))).toThrow(/Election Safety/);
  });
});

describe("Raft timers and late messages", () => {
  it("resets the election timer for a granted vote, but not for stale or rejected requests", () => {
    const node = new CoreFixture({ term: 5, log: [1, 5] });
    const deadlineMs = node.core.nextDeadlineMs();
    node.nowMs += 50;
    for (const message of [
      heartbeat(4, 0),
      append(4, 0, 0, [4]),
      vote(4, 9, 9),
      vote(6, 1, 1),
      preVote(9, 9, 9),
      { type: "heartbeatReply", term: 5, round: 0, durableIndex: 0, commitIndex: 0 } as const,
    ]) {
      node.step(2, message);
      expect(node.core.nextDeadlineMs()).toBe(deadlineMs);
    }
    node.step(2, vote(7, 9, 9));
    expect(node.core.nextDeadlineMs()).not.toBe(deadlineMs);
  });

  it("keeps a leader's role and timers unchanged if the clock goes backward", () => {
    const node = new CoreFixture().becomeLeader();
    const deadlineMs = node.core.nextDeadlineMs();
    node.core.tick(-1e9);
    expect([node.core.role, node.core.nextDeadlineMs()]).toEqual(["leader", deadlineMs]);
  });

  it("ignores an acknowledgment from an older term", () => {
    const node = new CoreFixture({ term: 4 }).becomeLeader();
    node.ack(2, 1, { term: 4 });
    expect(node.core.commitIndex).toBe(0);
    expect(node.core.status().peers[0]).toMatchObject({ matchIndex: 0 });
  });

  it("makes the leader step down if it receives only duplicates of an old reply", () => {
    const node = new CoreFixture().becomeLeader();
    const round = node.lastRound();
    node.replyRepeatedly(2, 13, round);
    expect(node.core.role).toBe("follower");
  });

  it("makes a leader step down and accept the entries when AppendEntries has a higher term", () => {
    const node = createLeader(2);
    expect(node.step(3, append(9, 1, 1, [9], 2))).toMatchObject([
      { type: "appendReply", term: 9, matchIndex: 2 },
    ]);
    expect([node.core.role, node.core.lastIndex, node.core.commitIndex]).toEqual([
      "follower",
      2,
      2,
    ]);
  });

  it("acknowledges a delayed snapshot without installing it if the follower already has the entries", () => {
    const node = new CoreFixture({ log: [1, 1, 1, 2], commitIndex: 2 });
    for (const matchIndex of [2, 3]) {
      const reply = { result: "matched", matchIndex };
      expect(node.step(2, snapshot(2, matchIndex, 1))).toMatchObject([reply]);
      expect([node.appendAction, node.core.lastIndex]).toEqual([null, 4]);
    }
  });

  it("ignores a follower's late rejection of entries that the leader has already sent again", () => {
    const node = createLeader(4);
    const rounds = node.sendAllTo(2);
    replyWithConflict(node, 2, rounds[1] ?? 0, 2, 1, 1);
    while (node.sends.length > 0) node.sendAll();
    for (const round of rounds) replyWithConflict(node, 2, round, 3, 1, 1);
    expect(node.core.status().peers[0]).toMatchObject({ state: "replicate", nextIndex: 6 });
  });

  it("ignores a follower's old rejections once the follower's log matches the leader's", () => {
    const node = createLeader(4);
    const rounds = node.sendAllTo(2);
    replyWithConflict(node, 2, rounds[1] ?? 0, 2, 1, 0);
    expect(node.core.status().peers[0]).toMatchObject({ state: "probe" });
    while (node.sends.length > 0) node.sendAll();
    node.ack(2, 1);
    for (const round of rounds) replyWithConflict(node, 2, round, 3, 1, 0);
    expect(node.core.status().peers[0]).toMatchObject({ state: "replicate", matchIndex: 1 });
  });
});
