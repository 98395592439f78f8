/** Log replication by the sentences of §5.3 and Figure 2, and how the leader sends. */

import { describe, expect, it } from "vitest";
import { append, leading, snapshot, Solo } from "../../support/raft/core-fixture.ts";
import { membersOf } from "../../support/raft/node-fixture.ts";

describe("§5.3 the follower", () => {
  it("skips entries that it has and takes the rest of the message", () => {
    const solo = new Solo({ log: [1, 1, 2] });
    solo.step(2, append(3, 1, 1, [1, 3, 3]));
    expect(solo.order).toEqual({ truncateFrom: 3, appendFrom: 3, installSnapshot: false });
    expect(solo.core.lastIndex).toBe(4);
  });
});

describe("§5.3 the leader", () => {
  it("probes a new follower with one message, then sends without waiting", () => {
    const solo = new Solo({ log: [1] }).lead();
    solo.propose(5);
    expect(solo.sends.filter((send) => send.to === 3)).toMatchObject([{ fromIndex: 2 }]);
    solo.sendAllTo(2);
    expect(solo.sends).toEqual([]);
    solo.ack(3, 2);
    for (const fromIndex of [3, 4, 5, 6, 7]) {
      expect(solo.sends.filter((send) => send.to === 3)).toMatchObject([{ fromIndex }]);
      solo.sendAll();
    }
    expect(solo.sends).toEqual([]);
  });

  it("tells the commit index by a heartbeat only where no append has carried it in time", () => {
    const solo = new Solo().lead();
    for (let index = 1; index <= 10; index++) {
      solo.sendAll();
      expect(solo.pass(1)).toEqual([]);
      for (const id of [2, 3]) solo.ack(id, index);
      expect(solo.pass(2)).toEqual([]);
      if (index < 10) solo.core.propose(1, 100);
      solo.settle();
    }
    expect(solo.pass(3)).toMatchObject([{ leaderCommit: 10 }, { leaderCommit: 10 }]);
  });

  it("a peer of which nothing is known yet is probed where the no-op is, also when it is met anew", () => {
    const solo = new Solo({ log: [1, 1, 1] }).lead();
    solo.sendAll();
    for (const id of [2, 3])
      solo.core.reportPeerRestarted({ id, incarnation: `i${id}`, bootId: "again" }, solo.nowMs);
    solo.settle();
    expect(solo.sends).toMatchObject([
      { to: 2, fromIndex: 4 },
      { to: 3, fromIndex: 4 },
    ]);
  });

  it("keeps the bytes in flight within the bound and within the peer's window", () => {
    const solo = leading();
    solo.core.setPeerLimits(2, 500, 1_000);
    solo.propose(30);
    let sent = 0;
    for (; solo.sends.some((send) => send.to === 2); sent++) solo.sendAll(100);
    expect(sent).toBe(5);
    solo.ack(2, 3);
    expect(solo.sends).toMatchObject([{ to: 2, fromIndex: 7, maxBytes: 200 }]);
  });

  it("asks first where much was sent, and sends it again when the answer tells of nothing", () => {
    const solo = leading(1);
    solo.sendAll(2_000);
    solo.pass(5);
    expect(solo.sends).toEqual([]);
    const { round } = solo.lastTo(2, "heartbeat") ?? { round: 0 };
    solo.pass(10);
    expect(solo.sends).toEqual([]);
    expect(solo.lastTo(2, "heartbeat")?.round).toBeGreaterThan(round);
    solo.answerHeartbeat(2);
    expect(solo.sends).toEqual([]);
    solo.pass(20);
    expect(solo.sends).toMatchObject([{ to: 2, fromIndex: 2 }]);
    expect(solo.core.status().peers[0]).toMatchObject({ state: "replicate" });
  });

  it("asks again for an order that the node never reported", () => {
    const solo = new Solo().lead();
    solo.sends = [];
    solo.pass(250);
    expect(solo.sends.map((send) => send.to)).toEqual([2, 3]);
  });

  it("an order of which nothing could be read is given again after a while, not at once", () => {
    const solo = leading(1);
    const order = solo.sends.pop();
    expect(order).toMatchObject({ to: 2, fromIndex: 2 });
    solo.sends = [];
    solo.core.reportSent(2, 1, 1, 1, 0, solo.nowMs);
    solo.settle();
    expect(solo.sends).toEqual([]);
    solo.pass(250);
    expect(solo.sends.filter((send) => send.to === 2)).toMatchObject([{ fromIndex: 2 }]);
  });

  it("sends only heartbeats to a peer that does not answer, and entries again with its first answer", () => {
    const solo = new Solo().lead();
    solo.sendAll();
    for (let i = 0; i < 100; i++) {
      solo.ack(2, 1);
      solo.pass(25);
      solo.sendAll();
    }
    solo.sends = [];
    solo.messages = [];
    solo.pass(300);
    expect(solo.sends.filter((send) => send.to === 3)).toEqual([]);
    expect(solo.lastTo(3, "heartbeat")).toBeDefined();
    solo.answerHeartbeat(3);
    expect(solo.sends.filter((send) => send.to === 3)).toHaveLength(1);
  });
});

describe("§7 InstallSnapshot", () => {
  it("replaces the whole log, and is acknowledged at its last index when durable", () => {
    const solo = new Solo({ log: [1, 1] });
    const configuration = { index: 4, members: membersOf([1]) };
    const reply = { result: "matched", matchIndex: 10 };
    expect(solo.step(2, snapshot(3, 10, 2, configuration))).toMatchObject([reply]);
    expect(solo.order).toEqual({ truncateFrom: null, appendFrom: null, installSnapshot: true });
    expect([solo.core.lastIndex, solo.core.commitIndex, solo.core.termAt(10)]).toEqual([10, 10, 2]);
    expect(solo.core.configuration).toEqual(configuration);
  });
});
