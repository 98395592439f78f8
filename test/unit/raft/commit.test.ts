/** Commitment by the sentences of §5.3, §5.4.2 and §8, and bounds on what is uncommitted. */

import { describe, expect, it } from "vitest";
import { append, heartbeat, Solo, vote } from "../../support/raft/core-fixture.ts";
import { identityOf } from "../../support/raft/node-fixture.ts";

describe("§5.4.2 commitment", () => {
  it("entries of earlier terms are never committed by counting, only with one of the own term", () => {
    const solo = new Solo({ log: [1, 2, 2] }).lead();
    solo.ack(2, 3);
    expect(solo.core.commitIndex).toBe(0);
    solo.ack(2, 4);
    expect(solo.core.commitIndex).toBe(4);
  });

  it("any majority commits: the leader's own disk need not be in it", () => {
    const solo = new Solo().lead();
    solo.autoDisk = false;
    solo.core.propose(1, 100);
    solo.ack(2, 2);
    expect([solo.core.commitIndex, solo.core.durableIndex]).toEqual([1, 1]);
    solo.ack(3, 2);
    expect([solo.core.commitIndex, solo.core.durableIndex]).toEqual([2, 1]);
  });

  /** Elected, but not told so yet. */
  function justElected(): Solo {
    const solo = new Solo({ voters: [1] });
    solo.autoDisk = false;
    solo.pass(0);
    const hardWrite = solo.hardWrites.pop();
    solo.core.reportHardStateWriteDone(hardWrite?.writeId ?? 0, solo.nowMs);
    expect(solo.core.role).toBe("leader");
    return solo;
  }

  it("a no-op that the node has not appended yet is gone when another leads", () => {
    const { core, nowMs } = justElected();
    core.step(identityOf(2), heartbeat(9, 0), nowMs);
    expect([core.role, core.lastIndex, core.takeReady().internalEntry]).toEqual([
      "follower",
      0,
      null,
    ]);
  });

  it("a no-op that the node has not appended yet is not in its batch", () => {
    const solo = justElected();
    expect(solo.core.propose(1, 1)).toMatchObject({ ok: false, reason: "busy" });
    solo.core.reportLogWriteDone(solo.core.reportLogWriteStarted(), solo.nowMs);
    expect([solo.core.durableIndex, solo.core.commitIndex]).toEqual([0, 0]);
    solo.settle();
    solo.core.reportLogWriteDone(solo.core.reportLogWriteStarted(), solo.nowMs);
    expect([solo.core.durableIndex, solo.core.commitIndex]).toEqual([1, 1]);
  });
});

describe("bounds on what is uncommitted", () => {
  it("too many entries: busy, until some are committed", () => {
    const solo = new Solo().lead();
    for (let i = 0; i < 99; i++) expect(solo.core.propose(1, 1).ok).toBe(true);
    expect(solo.core.propose(1, 1)).toEqual({ ok: false, reason: "busy" });
    solo.settle();
    solo.ack(2, 50);
    expect(solo.core.propose(1, 1)).toEqual({ ok: true, firstIndex: 101, term: 1 });
  });

  it("too many bytes: busy; a single record larger than the bound passes alone", () => {
    const solo = new Solo().lead();
    expect(solo.core.propose(1, 50_000).ok).toBe(true);
    expect(solo.core.propose(1, 1)).toMatchObject({ ok: false, reason: "busy" });
    solo.settle();
    solo.ack(2, 2);
    expect(solo.core.propose(1, 1).ok).toBe(true);
  });

  it("whoever does not lead names the leader", () => {
    const solo = new Solo();
    solo.step(3, heartbeat(1, 0));
    expect(solo.core.propose(1, 1)).toEqual({ ok: false, reason: "not leader" });
  });
});

describe("receipts", () => {
  it("name the voters whose disks hold an entry", () => {
    const solo = new Solo({ learners: [4] }).lead();
    solo.ack(3, 1);
    solo.ack(4, 1);
    expect(solo.core.persistedOn(1)).toEqual([1, 3]);
  });
});

describe("divergence on committed ground", () => {
  it("another term at or below the commit index stops voting and appending, and truncates nothing", () => {
    const solo = new Solo({ log: [1, 1, 1], commitIndex: 3 });
    expect(solo.step(2, append(2, 1, 1, [2]))).toMatchObject([
      { result: "diverged", matchIndex: 2 },
    ]);
    expect(solo.order).toBeNull();
    expect([solo.core.lastIndex, solo.core.status().votingDisabledReason]).toEqual([
      3,
      expect.stringContaining("index 2"),
    ]);
    expect(solo.events).toContainEqual({ type: "diverged", peer: 2, index: 2 });
    expect(solo.step(2, append(2, 3, 1, [2]))).toMatchObject([{ result: "diverged" }]);
    expect(solo.core.lastIndex).toBe(3);
  });

  it("another chain at the same index and term does the same, and the leader is told", () => {
    const solo = new Solo({ log: [1, 1] });
    expect(solo.step(2, append(2, 2, 1, [2]), 2)).toMatchObject([
      { result: "diverged", matchIndex: 2 },
    ]);
    solo.nowMs += 1000;
    expect(solo.step(3, vote(9, 9, 9))).toMatchObject([{ result: "rejected" }]);
    const leader = new Solo().lead();
    leader.ack(2, 1, { result: "diverged" });
    expect(leader.core.status().peers[0]?.state).toBe("diverged");
    expect(leader.events).toContainEqual({ type: "diverged", peer: 2, index: 1 });
  });
});
