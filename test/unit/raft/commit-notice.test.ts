/** Tests when a leader sends a new commit index in an early heartbeat, called a commit notice. */

import { describe, expect, it } from "vitest";
import type { LogIndex, NodeId } from "../../../src/base/types.ts";
import { BACK_TO_BACK_WINDOW_MS } from "../../../src/raft/heartbeat.ts";
import { CoreFixture } from "../../support/raft/core-fixture.ts";

/**
 * Returns a leader whose followers know that entry 1 is committed. They took 40 ms to acknowledge
 * it, so the leader waits at least that long before it retransmits.
 */
function createIdleLeader(): CoreFixture {
  const node = new CoreFixture({
    timings: { heartbeatMs: 250, electionMinMs: 500, electionMaxMs: 600 },
  }).becomeLeader();
  node.sendAll();
  node.advance(40);
  for (const id of [2, 3]) node.ack(id, 1);
  node.advance(0);
  node.advance(10);
  return node;
}

/** Advances the clock, and returns the commit index in each heartbeat by its receiver. */
function noticesAfter(node: CoreFixture, durationMs: number): Record<NodeId, LogIndex> {
  node.messages = [];
  node.advance(durationMs);
  return Object.fromEntries(
    node.messages.flatMap(({ to, message }) =>
      message.type === "heartbeat" ? [[to, message.leaderCommit]] : [],
    ),
  );
}

/** Replicates one new entry, which the given followers acknowledge after `syncMs`. */
function write(node: CoreFixture, followers: readonly NodeId[], syncMs = 1): void {
  node.propose();
  node.sendAll();
  expect(noticesAfter(node, syncMs)).toEqual({});
  for (const id of followers) node.ack(id, node.core.lastIndex);
}

describe("a leader's commit notice", () => {
  it("is due immediately if the write followed a pause", () => {
    const node = createIdleLeader();
    for (const index of [2, 3, 4]) {
      write(node, [2, 3]);
      expect(node.core.nextDeadlineMs()).toBe(node.nowMs);
      expect(noticesAfter(node, 0)).toEqual({ 2: index, 3: index });
      expect(noticesAfter(node, BACK_TO_BACK_WINDOW_MS)).toEqual({});
    }
  });

  it("is due immediately if the leader's own sync completes the quorum", () => {
    const node = createIdleLeader();
    node.autoSync = false;
    write(node, [2]);
    expect(noticesAfter(node, 1)).toEqual({});
    node.core.reportLogWriteDone(node.core.reportLogWriteStarted(), node.nowMs);
    expect(noticesAfter(node, 0)).toEqual({ 2: 2 });
  });

  it.each([
    { what: "a single write", writes: 1 },
    { what: "back-to-back writes", writes: 3 },
  ])("goes to a slow follower as soon as it has acknowledged $what", ({ writes }) => {
    const node = createIdleLeader();
    for (let i = 0; i < writes; i++) write(node, [2]);
    const { lastIndex } = node.core;
    expect(noticesAfter(node, 20)).toEqual({ 2: lastIndex });
    node.ack(3, lastIndex);
    expect(noticesAfter(node, 0)).toEqual({ 3: lastIndex });
  });

  it.each([
    { what: "that take 0.5 ms", syncMs: 0.5, followers: [2, 3] },
    { what: "that take 8 ms", syncMs: 8, followers: [2, 3] },
    { what: "while a follower is down", syncMs: 0.5, followers: [2] },
  ])("follows only the first and last of back-to-back writes $what", ({ syncMs, followers }) => {
    const node = createIdleLeader();
    const toAll = (index: LogIndex) => Object.fromEntries(followers.map((id) => [id, index]));
    write(node, followers, syncMs);
    expect(noticesAfter(node, 0)).toEqual(toAll(2));
    for (let i = 0; i < 10; i++) {
      write(node, followers, syncMs);
      expect(noticesAfter(node, BACK_TO_BACK_WINDOW_MS - 0.5)).toEqual({});
    }
    expect(node.core.nextDeadlineMs()).toBe(node.nowMs + 0.5);
    expect(noticesAfter(node, 0.5)).toEqual(toAll(12));
  });

  it("is not postponed by further commits", () => {
    const node = createIdleLeader();
    write(node, [2, 3]);
    node.propose(2);
    node.sendAllTo(2);
    node.ack(2, 3);
    expect(noticesAfter(node, BACK_TO_BACK_WINDOW_MS - 0.5)).toEqual({});
    node.ack(2, 4);
    expect(noticesAfter(node, 0.5)).toEqual({ 2: 4 });
  });
});
