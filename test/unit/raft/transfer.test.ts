/** Tests leadership transfer (thesis §3.10). */

import { describe, expect, it } from "vitest";
import { ClusterFixture } from "../../support/raft/cluster-fixture.ts";
import { TIMINGS } from "../../support/raft/node-fixture.ts";
import { heartbeat, CoreFixture } from "../../support/raft/core-fixture.ts";

describe("Raft leadership transfer (thesis §3.10)", () => {
  it("rejects proposals during a transfer, and accepts them again after it times out", () => {
    const node = new CoreFixture().becomeLeader();
    node.ack(2, 1);
    expect(node.core.transferLeadership(2, node.nowMs)).toMatchObject({ ok: true, to: 2 });
    expect(node.core.propose(1, 1)).toMatchObject({ ok: false, reason: "transferring" });
    node.replyRepeatedly(2, TIMINGS.electionMaxMs / 50);
    expect(node.events).toContainEqual({ type: "transfer", to: 2, outcome: "timed out" });
    expect(node.core.propose(1, 1).ok).toBe(true);
  });

  it("sends TimeoutNow only once the transferee has the complete log", () => {
    const node = new CoreFixture().becomeLeader();
    node.ack(2, 1);
    node.core.propose(1, 100);
    node.core.transferLeadership(2, node.nowMs);
    node.drain();
    expect(node.lastTo(2, "timeoutNow")).toBeUndefined();
    node.ack(2, 2);
    expect(node.lastTo(2, "timeoutNow")).toBeDefined();
    expect(node.events).toContainEqual({ type: "transfer", to: 2, outcome: "ordered" });
  });

  it("chooses the voter with the most entries if no transferee is specified", () => {
    const node = new CoreFixture({ learners: [4] }).becomeLeader();
    node.propose();
    node.ack(2, 1);
    node.ack(3, 2);
    node.ack(4, 2);
    expect(node.core.transferLeadership(null, node.nowMs).to).toBe(3);
  });

  it("chooses a different voter after a transfer has timed out", () => {
    const node = new CoreFixture().becomeLeader();
    const transferees = [1, 2, 3, 4].map(() => {
      node.ack(2, 1);
      node.ack(3, 1);
      const { to } = node.core.transferLeadership(null, node.nowMs);
      node.advanceWithReplies(TIMINGS.electionMaxMs, [2, 3]);
      return to;
    });
    expect(transferees).toEqual([2, 3, 2, 3]);
  });

  it("does not transfer leadership to an unresponsive voter, even on request", () => {
    const node = new CoreFixture().becomeLeader();
    for (const id of [2, 3]) node.ack(id, 1);
    node.advanceWithReplies(TIMINGS.electionMinMs, [3]);
    expect(node.core.transferLeadership(2, node.nowMs).ok).toBe(false);
    expect(node.core.transferLeadership(null, node.nowMs).to).toBe(3);
  });

  it("rejects a transfer to a learner, a non-member or the leader, or during another transfer", () => {
    const node = new CoreFixture({ learners: [4] }).becomeLeader();
    for (const id of [1, 4, 9]) expect(node.core.transferLeadership(id, node.nowMs).ok).toBe(false);
    expect(node.core.transferLeadership(2, node.nowMs).ok).toBe(true);
    expect(node.core.transferLeadership(3, node.nowMs)).toMatchObject({ ok: false, to: 2 });
  });

  it("makes a follower campaign on TimeoutNow only if it comes from the current leader", () => {
    const node = new CoreFixture();
    node.step(2, heartbeat(3, 0));
    node.step(3, { type: "timeoutNow", term: 3, round: 1 });
    node.step(2, { type: "timeoutNow", term: 2, round: 1 });
    expect(node.core.role).toBe("follower");
    node.step(2, { type: "timeoutNow", term: 3, round: 1 });
    expect(node.core.role).toBe("candidate");
    expect(node.lastTo(3, "vote")).toMatchObject({ term: 4, isLeadershipTransfer: true });
  });

  it("sends TimeoutNow again if the first message is lost", () => {
    const cluster = new ClusterFixture({ voters: [1, 2, 3] });
    cluster.elect(1);
    cluster.run(100);
    cluster.transfer(1, 2);
    cluster.drop();
    cluster.run(60);
    expect(cluster.core(2).role).toBe("leader");
    expect(cluster.core(2).term).toBe(2);
  });
});
