/** Tests how a leader treats a follower that has announced its shutdown. */

import { describe, expect, it } from "vitest";
import { CoreFixture } from "../../support/raft/core-fixture.ts";
import { identityOf } from "../../support/raft/node-fixture.ts";

const RESTARTED = identityOf(2, "i2", "restarted");

/** Returns the leader of three voters, to which both followers have just replied. */
function createLeader(): CoreFixture {
  const node = new CoreFixture({ voters: [1, 2, 3] }).becomeLeader();
  node.sendAll();
  for (const id of [2, 3]) node.ack(id, 1);
  return node;
}

/** Lets a process of node 2 reply to the next heartbeat. */
function reply(node: CoreFixture, from = identityOf(2)): void {
  node.advance(50);
  const round = node.lastRound();
  node.step(from, { type: "heartbeatReply", term: 1, round, durableIndex: 1, commitIndex: 1 });
}

const remove = (node: CoreFixture, id: number) =>
  node.core.proposeConfiguration({ type: "remove", id }, 0);

describe("a leader whose follower has announced its shutdown", () => {
  it("rejects the removal of the other follower, even after a delayed reply", () => {
    const node = createLeader();
    node.core.reportPeerStopped(identityOf(2));
    reply(node);
    expect(remove(node, 3)).toMatchObject({ reason: expect.stringContaining("unsafe") });
    expect(remove(node, 2).ok).toBe(true);
  });

  it("counts the follower again only when its next process has replied", () => {
    const node = createLeader();
    node.core.reportPeerStopped(identityOf(2));
    node.core.reportPeerRestarted(RESTARTED, node.nowMs);
    expect(remove(node, 3).ok).toBe(false);
    reply(node, RESTARTED);
    expect(remove(node, 3).ok).toBe(true);
  });

  it("transfers its leadership to the other follower", () => {
    for (const [stopped, other] of [
      [2, 3],
      [3, 2],
    ] as const) {
      const node = createLeader();
      node.core.reportPeerStopped(identityOf(stopped));
      expect(node.core.transferLeadership(null, node.nowMs).to).toBe(other);
    }
  });
});
