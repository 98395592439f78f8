/** Tests when entries are committed (§5.3, §5.4.2), and the limits on uncommitted entries. */

import { describe, expect, it } from "vitest";
import { append, heartbeat, CoreFixture, vote } from "../../support/raft/core-fixture.ts";
import { identityOf } from "../../support/raft/node-fixture.ts";

describe("Raft commit rule (§5.4.2)", () => {
  it("commits entries of earlier terms only together with an entry of the leader's term", () => {
    const node = new CoreFixture({ log: [1, 2, 2] }).becomeLeader();
    node.ack(2, 3);
    expect(node.core.commitIndex).toBe(0);
    node.ack(2, 4);
    expect(node.core.commitIndex).toBe(4);
  });

  it("commits an entry once a quorum of followers has synced it, even if the leader has not", () => {
    const node = new CoreFixture().becomeLeader();
    node.autoSync = false;
    node.core.propose(1, 100);
    node.ack(2, 2);
    expect([node.core.commitIndex, node.core.durableIndex]).toEqual([1, 1]);
    node.ack(3, 2);
    expect([node.core.commitIndex, node.core.durableIndex]).toEqual([2, 1]);
  });

  /** Returns a new leader whose no-op entry the caller has not taken from the core yet. */
  function justElected(): CoreFixture {
    const node = new CoreFixture({ voters: [1] });
    node.autoSync = false;
    node.advance(0);
    const hardWrite = node.hardStateWrites.pop();
    node.core.reportHardStateWriteDone(hardWrite?.writeId ?? 0, node.nowMs);
    expect(node.core.role).toBe("leader");
    return node;
  }

  it("discards a new leader's no-op entry if the leader steps down before the entry reaches the log", () => {
    const { core, nowMs } = justElected();
    core.step(identityOf(2), heartbeat(9, 0), nowMs);
    expect([core.role, core.lastIndex, core.takeReady().coreEntry]).toEqual(["follower", 0, null]);
  });

  it("does not commit a new leader's no-op entry before that entry is on disk", () => {
    const node = justElected();
    expect(node.core.propose(1, 1)).toMatchObject({ ok: false, reason: "busy" });
    node.core.reportLogWriteDone(node.core.reportLogWriteStarted(), node.nowMs);
    expect([node.core.durableIndex, node.core.commitIndex]).toEqual([0, 0]);
    node.drain();
    node.core.reportLogWriteDone(node.core.reportLogWriteStarted(), node.nowMs);
    expect([node.core.durableIndex, node.core.commitIndex]).toEqual([1, 1]);
  });
});

describe("Core.reportCommitted", () => {
  it.each([
    ["an entry that the follower has", 3, 2, 3],
    ["an entry of another term", 3, 3, 0],
    ["an entry that the follower lacks", 4, 2, 0],
  ])("handles %s (§5.3)", (_, index, term, commitIndex) => {
    const node = new CoreFixture({ log: [1] });
    node.step(2, append(2, 1, 1, [2, 2]));
    node.core.reportCommitted(index, term);
    expect(node.core.commitIndex).toBe(commitIndex);
  });
});

describe("Core.propose", () => {
  it("rejects proposals at the limit of uncommitted entries until some are committed", () => {
    const node = new CoreFixture().becomeLeader();
    for (let i = 0; i < 99; i++) expect(node.core.propose(1, 1).ok).toBe(true);
    expect(node.core.propose(1, 1)).toEqual({ ok: false, reason: "busy" });
    node.drain();
    node.ack(2, 50);
    expect(node.core.propose(1, 1)).toEqual({ ok: true, firstIndex: 101, term: 1 });
  });

  it("accepts a single oversized proposal, but rejects further proposals as busy until it commits", () => {
    const node = new CoreFixture().becomeLeader();
    expect(node.core.propose(1, 50_000).ok).toBe(true);
    expect(node.core.propose(1, 1)).toMatchObject({ ok: false, reason: "busy" });
    node.drain();
    node.ack(2, 2);
    expect(node.core.propose(1, 1).ok).toBe(true);
  });

  it("rejects a proposal on a follower", () => {
    const node = new CoreFixture();
    node.step(3, heartbeat(1, 0));
    expect(node.core.propose(1, 1)).toEqual({ ok: false, reason: "not leader" });
  });
});

describe("Core.persistedOn", () => {
  it("lists the voters that have synced an entry, and omits learners", () => {
    const node = new CoreFixture({ learners: [4] }).becomeLeader();
    node.ack(3, 1);
    node.ack(4, 1);
    expect(node.core.persistedOn(1)).toEqual([1, 3]);
  });
});

describe("Raft divergence detection", () => {
  it("makes a follower refuse to overwrite a committed entry that conflicts with the leader's log", () => {
    const node = new CoreFixture({ log: [1, 1, 1], commitIndex: 3 });
    expect(node.step(2, append(2, 1, 1, [2]))).toMatchObject([
      { result: "diverged", matchIndex: 2 },
    ]);
    expect(node.appendAction).toBeNull();
    expect([node.core.lastIndex, node.core.status().votingDisabledReason]).toEqual([
      3,
      expect.stringContaining("index 2"),
    ]);
    expect(node.events).toContainEqual({ type: "diverged", peer: 2, index: 2 });
    expect(node.step(2, append(2, 3, 1, [2]))).toMatchObject([{ result: "diverged" }]);
    expect(node.core.lastIndex).toBe(3);
  });

  it("makes a follower stop voting if an entry matches the leader's index and term but not the leader's checksum", () => {
    const node = new CoreFixture({ log: [1, 1] });
    expect(node.step(2, append(2, 2, 1, [2]), 2)).toMatchObject([
      { result: "diverged", matchIndex: 2 },
    ]);
    node.nowMs += 1000;
    expect(node.step(3, vote(9, 9, 9))).toMatchObject([{ result: "rejected" }]);
    const leader = new CoreFixture().becomeLeader();
    leader.ack(2, 1, { result: "diverged" });
    expect(leader.core.status().peers[0]?.state).toBe("diverged");
    expect(leader.events).toContainEqual({ type: "diverged", peer: 2, index: 1 });
  });
});
