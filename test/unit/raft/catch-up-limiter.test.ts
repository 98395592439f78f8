/**
 * Tests the limit on how fast a lagging follower catches up while the cluster commits without it.
 */

import { describe, expect, it } from "vitest";
import { CatchUpLimiter } from "../../../src/raft/catch-up-limiter.ts";
import { replyWithConflict, CoreFixture } from "../../support/raft/core-fixture.ts";
import { LIMITS } from "../../support/raft/node-fixture.ts";

const ENTRY_BYTES = 100;
const MAX_BURST_MS = 64;
const BACKLOG_ENTRIES = 2_000;
const HIGH_LIMITS = {
  maxInflightBytes: 1e6,
  maxUncommittedBytes: 1e6,
  maxUncommittedEntries: 10_000,
};

/**
 * The leader (node 1) of three voters, with a backlog of entries that node 2 has and node 3 lacks.
 * Node 3 may catch up at `rate` bytes per millisecond. Each message carries one entry.
 */
class CatchUpFixture {
  readonly node = new CoreFixture({
    log: Array<number>(BACKLOG_ENTRIES).fill(1),
    limits: { ...LIMITS, ...HIGH_LIMITS },
  }).becomeLeader();
  /** The number of times that the leader sent each log index to node 3. */
  readonly sentTo3 = new Map<number, number>();
  #lastTo2 = 0;

  constructor(rate: number) {
    const { node } = this;
    for (const id of [2, 3]) node.core.setPeerLimits(id, 1_000_000, rate);
    const [probe] = node.sends.filter(({ to }) => to === 3);
    node.sendAll();
    node.ack(2, BACKLOG_ENTRIES + 1);
    replyWithConflict(node, 3, probe?.round ?? 0, BACKLOG_ENTRIES, 0, 0);
    node.sendAll();
    node.ack(3, 1);
    this.send();
  }

  get lastTo3(): number {
    return Math.max(1, ...this.sentTo3.keys());
  }

  /** Performs all pending sends. Node 2 acknowledges its entries immediately if it is up. */
  send(isNode2Up = true): void {
    const { node } = this;
    for (let actions = node.sendAll(ENTRY_BYTES); actions.length > 0;) {
      for (const { to, fromIndex } of actions) {
        if (to === 2) this.#lastTo2 = fromIndex;
        else this.sentTo3.set(fromIndex, (this.sentTo3.get(fromIndex) ?? 0) + 1);
      }
      if (isNode2Up && this.#lastTo2 > 0) node.ack(2, this.#lastTo2);
      actions = node.sendAll(ENTRY_BYTES);
    }
  }

  /**
   * Advances 1 ms and proposes `proposed` entries. Node 3 acknowledges the entries it already had.
   */
  advanceOneMs(proposed: number, isNode2Up = true): void {
    const { node } = this;
    const lastTo3 = this.lastTo3;
    node.advance(1);
    for (let at = 0; at < proposed; at++) node.core.propose(1, ENTRY_BYTES);
    node.drain();
    this.send(isNode2Up);
    node.ack(3, lastTo3);
    this.send(isNode2Up);
  }
}

describe("Raft rate limit for a follower that is catching up", () => {
  it("throttles the entries sent to the follower while the other nodes are committing new entries", () => {
    const fixture = new CatchUpFixture(200);
    const first = fixture.lastTo3;
    for (let ms = 0; ms < 100; ms++) fixture.advanceOneMs(1);
    // Each millisecond allows 200 bytes plus the log's growth of 100 bytes, which is 3 entries.
    expect(fixture.lastTo3 - first).toBeGreaterThan(290);
    expect(fixture.lastTo3 - first).toBeLessThan(310);
  });

  it("sends each entry to a lagging follower only once, however long the limit delays the entry", () => {
    const fixture = new CatchUpFixture(2);
    for (let ms = 0; ms < 2_000; ms++) fixture.advanceOneMs(ms % 40 === 0 ? 1 : 0);
    expect(Math.max(...fixture.sentTo3.values())).toBe(1);
    expect(fixture.lastTo3).toBeLessThan(200);
  });

  it("stops throttling the follower when the cluster has committed nothing for 50 ms", () => {
    const fixture = new CatchUpFixture(2);
    fixture.advanceOneMs(1);
    expect(fixture.lastTo3).toBeLessThan(100);
    for (let ms = 0; ms < 60; ms++) fixture.advanceOneMs(0);
    expect(fixture.lastTo3).toBe(BACKLOG_ENTRIES + 2);
  });

  it("stops throttling the follower if the quorum depends on that follower", () => {
    const fixture = new CatchUpFixture(2);
    for (let ms = 0; ms < 60; ms++) fixture.advanceOneMs(1, false);
    fixture.advanceOneMs(0, false);
    expect(fixture.node.core.commitIndex).toBe(fixture.lastTo3);
    expect(fixture.lastTo3).toBe(BACKLOG_ENTRIES + 1 + 60);
  });

  it("applies only to committed entries, so new entries are sent without delay", () => {
    const fixture = new CatchUpFixture(2);
    for (let ms = 0; ms < 60; ms++) fixture.advanceOneMs(0);
    fixture.advanceOneMs(0);
    const { core } = fixture.node;
    // Node 3 is now 100 ms over its rate limit. The limit applies because entries are committing.
    for (let entry = 0; entry < 2; entry++) fixture.advanceOneMs(1);
    expect(fixture.lastTo3).toBe(core.lastIndex);
    expect(core.commitIndex).toBe(core.lastIndex);
  });

  it("lets a lagging follower catch up even if the log grows faster than its rate limit", () => {
    const fixture = new CatchUpFixture(1_000);
    let ms = 0;
    for (; fixture.lastTo3 < fixture.node.core.lastIndex && ms < 1_000; ms++)
      fixture.advanceOneMs(50);
    expect(ms).toBeGreaterThan(120);
    expect(ms).toBeLessThan(250);
    expect(Math.max(...fixture.sentTo3.values())).toBe(1);
  });

  it("sets a timer for an entry that the limit delays, and sends the entry when the timer fires", () => {
    const fixture = new CatchUpFixture(50);
    fixture.advanceOneMs(1);
    const { node, lastTo3 } = fixture;
    const waitMs = node.core.nextDeadlineMs() - node.nowMs;
    expect(waitMs).toBeGreaterThan(0);
    expect(waitMs).toBeLessThanOrEqual(2);
    node.advance(waitMs);
    expect(node.sends).toMatchObject([{ to: 3, fromIndex: lastTo3 + 1 }]);
    expect(node.core.nextDeadlineMs()).toBeGreaterThan(node.nowMs);
  });
});

describe("CatchUpLimiter (token bucket for a lagging follower)", () => {
  it("discards unused tokens within a second, so that an idle follower cannot save them up", () => {
    const limiter = new CatchUpLimiter();
    limiter.reset(0, 0);
    expect(limiter.readyAtMs(10, 0, 1_000)).toBe(1_000);
    limiter.consume(641, 10, 0, 1_000);
    expect(limiter.readyAtMs(10, 0, 1_000)).toBeCloseTo(1_000.1);
    expect(limiter.readyAtMs(10, 5_640, 1_000)).toBe(1_000);
    limiter.consume(5_000, 10, 5_640, 1_010);
    expect(limiter.readyAtMs(10, 5_640, 1_010)).toBe(1_010);
    expect(limiter.readyAtMs(10, 10_640, 1_010)).toBe(1_010);
    limiter.consume(5_000, 10, 10_640, 2_010);
    expect(limiter.readyAtMs(10, 10_640, 2_010)).toBeGreaterThan(2_050);
  });

  it("allows only a bounded burst after the follower has used less than its rate for a minute", () => {
    const growthBytesPerMs = 100_000;
    const limiter = new CatchUpLimiter();
    limiter.reset(0, 0);
    const minuteMs = 60_000;
    for (let ms = 1; ms <= minuteMs; ms++)
      limiter.consume(growthBytesPerMs / 2, 65_536, growthBytesPerMs * ms, ms);
    let bytes = 0;
    while (limiter.readyAtMs(65_536, growthBytesPerMs * minuteMs, minuteMs) <= minuteMs) {
      limiter.consume(60_000, 65_536, growthBytesPerMs * minuteMs, minuteMs);
      bytes += 60_000;
    }
    expect(bytes).toBeGreaterThan(MAX_BURST_MS * 65_536);
    expect(bytes).toBeLessThan(MAX_BURST_MS * 65_536 + 1_000 * growthBytesPerMs);
  });

  it("pauses replication for at most 100 ms, even after a burst far above the rate limit", () => {
    const limiter = new CatchUpLimiter();
    limiter.reset(0, 0);
    limiter.consume(1_000_000, 10, 0, 0);
    expect(limiter.readyAtMs(10, 0, 0)).toBe(100);
  });
});
