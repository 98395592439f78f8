/**
 * Tests that a leader steps down without a quorum or a working disk (thesis §6.2), and tests the
 * core's deadlines and its elections with slow disks (§5.6).
 */

import { describe, expect, it } from "vitest";
import type { MonotonicMs, NodeId } from "../../../src/base/types.ts";
import { ClusterFixture } from "../../support/raft/cluster-fixture.ts";
import { CoreFixture } from "../../support/raft/core-fixture.ts";
import { TIMINGS } from "../../support/raft/node-fixture.ts";

describe("Raft CheckQuorum (thesis §6.2)", () => {
  it("makes the leader step down if only a learner replies", () => {
    const node = new CoreFixture({ voters: [1, 2], learners: [3] }).becomeLeader();
    node.replyRepeatedly(3, 13);
    expect(node.core.role).toBe("follower");
  });

  it("makes a leader step down if its disk stalls", () => {
    const node = new CoreFixture().becomeLeader();
    node.autoSync = false;
    node.core.propose(1, 100);
    const write = node.core.reportLogWriteStarted();
    for (const follower of [2, 3]) node.ack(follower, 2);
    const heartbeats = (4 * TIMINGS.electionMaxMs) / TIMINGS.heartbeatMs;
    for (let i = 0; i < heartbeats; i++) {
      expect(node.core.role).toBe("leader");
      node.ack(2, 2);
      node.advance(50);
    }
    expect(node.core.role).toBe("follower");
    const reason = node.events.findLast((event) => event.type === "role")?.reason;
    expect(reason).toBe("this node's disk has not completed a write for 2400 ms");
    node.advance(5 * TIMINGS.electionMaxMs);
    expect(node.core.role).toBe("follower");
    node.core.reportLogWriteDone(write, node.nowMs);
    node.advance(1);
    expect(node.core.role).toBe("pre-candidate");
  });

  it("waits four times as long for its disk if the followers have not synced the entry either", () => {
    const node = new CoreFixture().becomeLeader();
    node.autoSync = false;
    node.core.propose(1, 100);
    node.core.reportLogWriteStarted();
    node.replyRepeatedly(2, 200);
    const reason = node.events.find((event) => event.type === "leader" && event.leader === null);
    expect(reason).toMatchObject({
      reason: "this node's disk has not completed a write for 9600 ms",
    });
  });
});

describe("Core.nextDeadlineMs", () => {
  it("tells the caller how long it can sleep without missing a heartbeat or timeout", () => {
    const node = new CoreFixture().becomeLeader();
    node.ack(2, 1);
    node.ack(3, 1);
    // The commit notices are due immediately.
    node.advance(0);
    for (let i = 0; i < 200; i++) {
      const deadlineMs = node.core.nextDeadlineMs();
      expect(deadlineMs).toBeGreaterThan(node.nowMs);
      node.messages = [];
      node.advance(deadlineMs - node.nowMs - 0.001);
      expect(node.messages).toEqual([]);
      expect(node.core.nextDeadlineMs()).toBe(deadlineMs);
      node.advance(0.002);
      node.replyToHeartbeat(2);
    }
    expect(node.core.role).toBe("leader");
  });

  it("lets a learner without a leader sleep for an hour, because a learner never starts an election", () => {
    const node = new CoreFixture({ id: 4, learners: [4] });
    expect(node.core.nextDeadlineMs() - node.nowMs).toBe(3_600_000);
  });
});

/**
 * Returns the time until a new cluster commits its first entry if every disk write takes `syncMs`.
 * Returns null if that takes more than a minute.
 */
function committedAfterMs(voters: readonly NodeId[], syncMs: number): MonotonicMs | null {
  const cluster = new ClusterFixture({ voters });
  const startedMs = cluster.nowMs;
  const writes = new Map<object, MonotonicMs>();
  const isComplete = (write: object | null): boolean => {
    if (write === null) return false;
    const sinceMs = writes.get(write) ?? cluster.nowMs;
    writes.set(write, sinceMs);
    return cluster.nowMs - sinceMs >= syncMs;
  };
  for (const id of voters) cluster.node(id).autoSync = false;
  while (cluster.nowMs - startedMs < 60_000) {
    cluster.advance(1);
    cluster.deliverAll();
    for (const id of voters) {
      const node = cluster.node(id);
      if (isComplete(node.hardStateWrite)) cluster.finishHardStateWrite(id);
      if (isComplete(node.logWrite)) cluster.finishLogWrite(id);
      if (node.core.nextDeadlineMs() <= cluster.nowMs) cluster.tick(id);
      if (node.core.commitIndex > 0) return cluster.nowMs - startedMs;
    }
  }
  return null;
}

describe("Raft elections with slow disks (§5.6)", () => {
  it.each([
    [[1], 1],
    [[1], 1.5],
    [[1, 2, 3], 0.5],
    [[1, 2, 3], 1],
    [[1, 2, 3, 4, 5], 1],
  ])(
    "elects a leader even if disk syncs take about an election timeout (voters: %j, timeouts per sync: %d)",
    (voters, timeouts) => {
      const syncMs = timeouts * TIMINGS.electionMaxMs;
      expect(committedAfterMs(voters, syncMs)).toBeLessThan(20 * TIMINGS.electionMaxMs);
    },
  );
});
