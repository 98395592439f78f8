/** A leader without a majority, or without a disk, steps down (thesis §6.2). */

import { describe, expect, it } from "vitest";
import type { MonotonicMs, NodeId } from "../../../src/base/types.ts";
import { Cluster } from "../../support/raft/cluster-fixture.ts";
import { Solo } from "../../support/raft/core-fixture.ts";
import { TIMINGS } from "../../support/raft/node-fixture.ts";

describe("check-quorum", () => {
  it("a learner's answers do not keep a leader", () => {
    const solo = new Solo({ voters: [1, 2], learners: [3] }).lead();
    solo.answerAlone(3, 13);
    expect(solo.core.role).toBe("follower");
  });

  it("a leader whose own disk owes a write for four election timeouts steps down and does not campaign", () => {
    const solo = new Solo().lead();
    solo.autoDisk = false;
    solo.core.propose(1, 100);
    const write = solo.core.reportLogWriteStarted();
    const heartbeats = (4 * TIMINGS.electionMaxMs) / TIMINGS.heartbeatMs;
    for (let i = 0; i < heartbeats; i++) {
      expect(solo.core.role).toBe("leader");
      solo.answerHeartbeat(2);
      solo.pass(50);
    }
    expect(solo.core.role).toBe("follower");
    const reason = solo.events.findLast((event) => event.type === "role")?.reason;
    expect(reason).toBe("this node's disk has not completed a write for 2400 ms");
    solo.pass(5 * TIMINGS.electionMaxMs);
    expect(solo.core.role).toBe("follower");
    solo.core.reportLogWriteDone(write, solo.nowMs);
    solo.pass(1);
    expect(solo.core.role).toBe("pre-candidate");
  });
});

describe("deadlines", () => {
  it("a tick before the deadline does nothing, a tick at it moves it", () => {
    const solo = new Solo().lead();
    solo.ack(2, 1);
    solo.ack(3, 1);
    for (let i = 0; i < 200; i++) {
      const deadlineMs = solo.core.nextDeadlineMs();
      expect(deadlineMs).toBeGreaterThan(solo.nowMs);
      solo.messages = [];
      solo.pass(deadlineMs - solo.nowMs - 0.001);
      expect(solo.messages).toEqual([]);
      expect(solo.core.nextDeadlineMs()).toBe(deadlineMs);
      solo.pass(0.002);
      solo.answerHeartbeat(2);
    }
    expect(solo.core.role).toBe("leader");
  });

  it("a learner without a leader has nothing to wake up for", () => {
    const solo = new Solo({ id: 4, learners: [4] });
    expect(solo.core.nextDeadlineMs() - solo.nowMs).toBe(3_600_000);
  });
});

// ---------------------------------------------------------------------------------------------
// Elections while every disk takes longer for a sync than an election timeout leaves it (§5.6).

/** When the first entry is committed, if each write ends after `syncMs`; null: not in a minute. */
function committedAfterMs(voters: readonly NodeId[], syncMs: number): MonotonicMs | null {
  const cluster = new Cluster({ voters });
  const startedMs = cluster.nowMs;
  const writes = new Map<object, MonotonicMs>();
  const hasEnded = (write: object | null): boolean => {
    if (write === null) return false;
    const sinceMs = writes.get(write) ?? cluster.nowMs;
    writes.set(write, sinceMs);
    return cluster.nowMs - sinceMs >= syncMs;
  };
  for (const id of voters) cluster.node(id).autoDisk = false;
  while (cluster.nowMs - startedMs < 60_000) {
    cluster.pass(1);
    cluster.deliverAll();
    for (const id of voters) {
      const node = cluster.node(id);
      if (hasEnded(node.hardWrite)) cluster.finishHardWrite(id);
      if (hasEnded(node.logWrite)) cluster.finishLogWrite(id);
      if (node.core.nextDeadlineMs() <= cluster.nowMs) cluster.tick(id);
      if (node.core.commitIndex > 0) return cluster.nowMs - startedMs;
    }
  }
  return null;
}

it.each([
  [[1], 1],
  [[1], 1.5],
  [[1, 2, 3], 0.5],
  [[1, 2, 3], 1],
  [[1, 2, 3, 4, 5], 1],
])("voters %j elect a leader with syncs of %d election timeouts", (voters, timeouts) => {
  const syncMs = timeouts * TIMINGS.electionMaxMs;
  expect(committedAfterMs(voters, syncMs)).toBeLessThan(20 * TIMINGS.electionMaxMs);
});
