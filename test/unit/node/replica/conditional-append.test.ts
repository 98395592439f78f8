/**
 * Tests appends with an `ifLast` condition, which succeed only if the last client entry has a given
 * index (compare-and-set).
 */

import { describe, expect, it } from "vitest";
import {
  CLIENT_A,
  CLIENT_B,
  AppendQueueFixture,
} from "../../../support/node/append-queue-fixture.ts";

describe("AppendQueue with a conditional (compare-and-swap) append", () => {
  it("ignores no-op entries when it compares the expected index with the end of the log", () => {
    const { leader, send } = new AppendQueueFixture();
    leader.appendNoop();
    send(CLIENT_A, 1, { ifLast: 0 });
    leader.appendNoop();
    send(CLIENT_B, 1, { ifLast: 2 });
    expect(leader.lastIndex).toBe(4);
  });

  it.each([0, 9])(
    "confirms its leadership with a quorum before it reports a failed condition (expected index: %i)",
    (ifLast) => {
      const { leader, send, commit, takeResponses } = new AppendQueueFixture();
      send(CLIENT_A, 1);
      commit();
      takeResponses();
      send(CLIENT_B, 1, { ifLast });
      expect(takeResponses()).toEqual([]);
      leader.respondToReadIndexes();
      expect(takeResponses()).toEqual(["b1 last index mismatch 1"]);
    },
  );

  it.each([0, 9])(
    "does not report a failed condition if the leader cannot confirm its leadership (expected index: %i)",
    (ifLast) => {
      const { leader, queue, send, commit, takeResponses } = new AppendQueueFixture();
      send(CLIENT_A, 1);
      commit();
      takeResponses();
      send(CLIENT_B, 1, { ifLast, label: "expired" });
      queue.tick(200);
      expect(takeResponses()).toEqual(["expired busy"]);
      leader.respondToReadIndexes();
      send(CLIENT_B, 1, { ifLast, label: "unconfirmed" });
      leader.respondToReadIndexes(null);
      expect(takeResponses()).toEqual(["unconfirmed busy"]);
      send(CLIENT_B, 1, { ifLast, label: "deposed" });
      queue.handleLeadershipLost();
      leader.respondToReadIndexes();
      expect(takeResponses()).toEqual(["deposed not leader"]);
      expect(queue.sizes).toEqual({ held: 0, waiting: 0 });
    },
  );

  it("accepts an append whose condition fails on arrival but becomes true before the leader can reject it", () => {
    const { leader, send, commit, takeResponses } = new AppendQueueFixture();
    send(CLIENT_A, 1);
    commit();
    takeResponses();
    send(CLIENT_B, 1, { ifLast: 2, label: "first" });
    send(CLIENT_A, 2);
    leader.respondToReadIndexes();
    expect(leader.lastIndex).toBe(3);
    send(CLIENT_B, 1, { ifLast: 2, label: "retry" });
    commit();
    expect(takeResponses()).toEqual(["a2 at 2 t1", "first at 3 t1", "retry at 3 t1 duplicate"]);
    send("c".repeat(32), 1, { ifLast: 2 });
    leader.respondToReadIndexes(4);
    expect(takeResponses()).toEqual([]);
    leader.appendNoop();
    commit();
    expect(takeResponses()).toEqual(["c1 last index mismatch 3"]);
  });

  it("rejects a request only after the conflicting entry has been committed", () => {
    const { leader, send, commit, takeResponses } = new AppendQueueFixture();
    send(CLIENT_A, 1);
    send(CLIENT_B, 1, { ifLast: 0 });
    leader.respondToReadIndexes();
    expect(takeResponses()).toEqual([]);
    commit();
    expect(takeResponses()).toEqual(["a1 at 1 t1", "b1 last index mismatch 1"]);
  });

  it("reports a failed condition only once the conflicting entry is known to be committed, even after a restart", () => {
    const { leader, send, commit, takeResponses } = new AppendQueueFixture();
    for (const sequence of [1, 2, 3]) leader.appendRecord(CLIENT_A, sequence, 1);
    // Simulate a restart. The snapshot in the segment header names entry 2 as the last client
    // entry and has no older history. The new leader does not know the commit index yet.
    const lastClientIndexAt = leader.lastClientIndexAt.bind(leader);
    leader.lastClientIndexAt = (index) => Math.max(2, lastClientIndexAt(index));
    send(CLIENT_B, 1, { ifLast: 1 });
    leader.respondToReadIndexes();
    expect(takeResponses()).toEqual([]);
    commit(2);
    expect(takeResponses()).toEqual(["b1 last index mismatch 2"]);
  });

  it("recognizes a retry of a successful append as a duplicate, even though the condition no longer holds", () => {
    const { send, commit, takeResponses } = new AppendQueueFixture();
    send(CLIENT_A, 1, { ifLast: 0 });
    send(CLIENT_B, 1);
    commit();
    takeResponses();
    send(CLIENT_A, 1, { ifLast: 0, label: "retry" });
    expect(takeResponses()).toEqual(["retry at 1 t1 duplicate"]);
  });
});
