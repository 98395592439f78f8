/** Tests linearizable reads (§8; thesis §6.4). */

import { describe, expect, it } from "vitest";
import { CoreFixture } from "../../support/raft/core-fixture.ts";

describe("Core.readIndex (thesis §6.4)", () => {
  it("does not count replies from learners toward confirming a read", () => {
    const node = new CoreFixture({ learners: [4, 5] }).becomeLeader();
    for (const id of [2, 4, 5]) node.ack(id, 1);
    node.core.readIndex(1, node.nowMs);
    node.drain();
    const round = node.lastTo(4, "heartbeat")?.round ?? 0;
    node.replyToHeartbeat(4, round);
    node.replyToHeartbeat(5, round);
    expect(node.reads.size).toBe(0);
    node.replyToHeartbeat(2, round);
    expect([...node.reads]).toEqual([[1, 1]]);
  });

  it("confirms a read through the timer's heartbeat if a silent member replies again", () => {
    const node = new CoreFixture({}).becomeLeader();
    node.ack(2, 1);
    node.core.readIndex(1, node.nowMs);
    node.drain();
    node.replyToHeartbeat(3, node.lastTo(3, "heartbeat")!.round);
    expect(node.reads.size).toBe(0);
    node.advance(node.core.timings.heartbeatMs);
    node.replyToHeartbeat(3, node.lastTo(3, "heartbeat")!.round);
    expect([...node.reads]).toEqual([[1, 1]]);
  });

  it("completes a read immediately in a one-voter cluster once the leader's no-op entry is committed", () => {
    const node = new CoreFixture({ voters: [1] });
    node.advance(1);
    expect(node.core.commitIndex).toBe(1);
    node.core.readIndex(1, node.nowMs);
    node.drain();
    expect([...node.reads]).toEqual([[1, 1]]);
  });

  it("fails a read if the leader commits no entry of its term within an election timeout", () => {
    const node = new CoreFixture({ voters: [1, 2, 3] }).becomeLeader();
    node.core.readIndex(1, node.nowMs);
    node.replyRepeatedly(2, 13);
    expect([...node.reads]).toEqual([[1, null]]);
  });
});
