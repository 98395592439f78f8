/** Tests how a leader tracks the entries in flight to a follower and detects which were lost. */

import { describe, expect, it } from "vitest";
import { seededRandom } from "../../../src/base/random.ts";
import { RangeQueue } from "../../../src/raft/range-queue.ts";
import { Inflight } from "../../../src/raft/inflight.ts";

/** Returns a tracker in which entries 1 to 5 were sent in rounds 11 to 15, one entry per round. */
function createInflight(): Inflight {
  const inflight = new Inflight();
  for (let index = 1; index <= 5; index++) inflight.push(index, index, 100, 10 + index);
  return inflight;
}

function retransmitLost(inflight: Inflight, round: number): number[] {
  const indexes: number[] = [];
  for (let lost = inflight.nextLost(); lost !== null; lost = inflight.nextLost()) {
    indexes.push(lost.firstIndex);
    inflight.markRetransmitted(lost.firstIndex, lost.firstIndex, lost.bytes, round++);
  }
  return indexes;
}

describe("Inflight (the leader's record of entries that a follower has not acknowledged)", () => {
  it("retransmits entries if a follower first reports them as received and later as missing", () => {
    const inflight = createInflight();
    // A late reply from the follower's previous process reports all five entries, unsynced.
    inflight.handleReply(15, 5, false);
    expect(inflight.firstUnconfirmedBytes).toBeNull();
    inflight.push(6, 6, 100, 16);
    inflight.handleReply(16, 2, true);
    expect(retransmitLost(inflight, 20)).toEqual([3, 4, 5]);
    expect(inflight.bytes).toBe(600);
  });

  it("confirms the buffered entries once the follower reports that it has appended them", () => {
    const inflight = createInflight();
    for (const round of [13, 14, 15]) inflight.handleReply(round, 1, true);
    expect(retransmitLost(inflight, 20)).toEqual([2]);
    inflight.handleReply(20, 5, false);
    expect(inflight.firstUnconfirmedBytes).toBeNull();
  });

  it("keeps an exact count of the unacknowledged bytes over 3,000 overlapping messages", () => {
    const inflight = new Inflight();
    const uncommitted = new RangeQueue();
    const bytesOf = (index: number): number => (index < 1 ? 0 : 100 + (index % 7));
    for (let index = 1; index <= 3_000; index++) {
      inflight.push(index, index, bytesOf(index), index);
      uncommitted.push(index, bytesOf(index));
      for (const queue of [inflight, uncommitted]) {
        queue.dropThrough(index - 3);
        expect(queue.bytes).toBe(bytesOf(index - 2) + bytesOf(index - 1) + bytesOf(index));
      }
    }
    inflight.handleReply(3_000, 2_997, true);
    expect(retransmitLost(inflight, 3_001)).toEqual([2_998, 2_999]);
  });

  it("keeps the byte count correct when it retransmits lost entries whose size was unknown", () => {
    const inflight = new Inflight();
    inflight.pushVerified(1, 4, 10);
    inflight.push(5, 5, 100, 11);
    inflight.handleReply(11, 0, true);
    expect(inflight.nextLost()).toMatchObject({ firstIndex: 1, bytes: 0 });
    inflight.markRetransmitted(1, 2, 50, 12);
    expect(inflight.nextLost()).toMatchObject({ firstIndex: 3, bytes: 0 });
    inflight.markRetransmitted(3, 4, 60, 13);
    expect(inflight.bytes).toBe(210);
    inflight.dropThrough(5);
    expect(inflight.bytes).toBe(0);
  });

  it("cancels a retransmission if the follower acknowledges the entries after all", () => {
    const inflight = createInflight();
    inflight.handleReply(15, 0, true);
    inflight.dropThrough(3);
    expect(retransmitLost(inflight, 20)).toEqual([4]);
    inflight.dropThrough(5);
    expect([inflight.isEmpty, inflight.bytes, inflight.nextLost()]).toEqual([true, 0, null]);
  });

  it("retransmits all of a lost batch, even if that takes several smaller messages", () => {
    const inflight = new Inflight();
    inflight.push(1, 10, 1_000, 1);
    inflight.markFirstUnconfirmedLost();
    inflight.markRetransmitted(1, 4, 400, 2);
    expect(inflight.nextLost()).toMatchObject({ firstIndex: 5, bytes: 600 });
    inflight.markRetransmitted(5, 10, 600, 3);
    inflight.handleReply(4, 4, false);
    expect(inflight.nextLost()).toMatchObject({ firstIndex: 5, bytes: 600 });
    expect(inflight.bytes).toBe(1_000);
  });

  it("delivers all entries with a bounded number of transmissions at 30% message loss", () => {
    for (const buffersOutOfOrder of [true, false]) {
      for (let seed = 1; seed <= 40; seed++) {
        const transmissions = deliverAll(seed, 100, 0.3, buffersOutOfOrder);
        expect(transmissions, `seed ${seed}`).toBeLessThan(buffersOutOfOrder ? 240 : 20_000);
      }
    }
  });
});

/**
 * Sends `count` entries over a network that loses messages in both directions.
 *
 * @returns The number of transmissions until the follower has every entry.
 */
function deliverAll(
  seed: number,
  count: number,
  lossRate: number,
  buffersOutOfOrder: boolean,
): number {
  const random = seededRandom(seed);
  const inflight = new Inflight();
  const buffered = new Set<number>();
  let round = 0;
  let transmissions = 0;
  let followerLastIndex = 0;
  const deliver = (index: number): void => {
    transmissions += 1;
    if (random() < lossRate) return;
    const isGap = index > followerLastIndex + 1;
    if (isGap && buffersOutOfOrder) buffered.add(index);
    if (index === followerLastIndex + 1) followerLastIndex += 1;
    while (buffered.delete(followerLastIndex + 1)) followerLastIndex += 1;
    if (random() >= lossRate) inflight.handleReply(round, followerLastIndex, isGap);
  };
  for (let index = 1; index <= count; index++) {
    inflight.push(index, index, 1, ++round);
    deliver(index);
  }
  for (let attempt = 0; attempt < 10_000; attempt++) {
    if (followerLastIndex === count) return transmissions;
    const lost = inflight.nextLost();
    if (lost === null) {
      inflight.markFirstUnconfirmedLost();
      continue;
    }
    inflight.markRetransmitted(lost.firstIndex, lost.firstIndex, 1, ++round);
    deliver(lost.firstIndex);
  }
  throw new Error(`seed ${seed}: not delivered`);
}
