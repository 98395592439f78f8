/** What became of what was sent in advance, told by rounds. */

import { describe, expect, it } from "vitest";
import { seededRandom } from "../../../src/base/random.ts";
import { RangeQueue } from "../../../src/raft/range-queue.ts";
import { Inflight } from "../../../src/raft/inflight.ts";

/** Entries 1..5, one a round: 1 in round 11, 2 in round 12... */
function five(): Inflight {
  const inflight = new Inflight();
  for (let index = 1; index <= 5; index++) inflight.push(index, index, 100, 10 + index);
  return inflight;
}

function takeDue(inflight: Inflight, round: number): number[] {
  const taken: number[] = [];
  for (let due = inflight.nextLost(); due !== null; due = inflight.nextLost()) {
    taken.push(due.firstIndex);
    inflight.markRetransmitted(due.firstIndex, due.firstIndex, due.bytes, round++);
  }
  return taken;
}

describe("what is in flight", () => {
  it("is due again when a gap shows that what an older reply verified is not there", () => {
    const inflight = five();
    // The process before this one had all of it in memory; its reply came late.
    inflight.handleReply(15, 5, false);
    expect(inflight.firstUnconfirmedBytes).toBeNull();
    inflight.push(6, 6, 100, 16);
    inflight.handleReply(16, 2, true);
    expect(takeDue(inflight, 20)).toEqual([3, 4, 5]);
    expect(inflight.bytes).toBe(600);
  });

  it("is known range by range in a queue that never empties", () => {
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
    expect(takeDue(inflight, 3_001)).toEqual([2_998, 2_999]);
  });

  it("of unknown size is due as well, and counts nothing before it is sent again", () => {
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

  it("is not due once it is acknowledged", () => {
    const inflight = five();
    inflight.handleReply(15, 0, true);
    inflight.dropThrough(3);
    expect(takeDue(inflight, 20)).toEqual([4]);
    inflight.dropThrough(5);
    expect([inflight.isEmpty, inflight.bytes, inflight.nextLost()]).toEqual([true, 0, null]);
  });

  it("that went out in part leaves the rest due", () => {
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

  it("reaches a peer through any loss, and is sent little more often than it is lost", () => {
    for (const keeps of [true, false]) {
      for (let seed = 1; seed <= 40; seed++) {
        const sendings = deliverAll(seed, 100, 0.3, keeps);
        expect(sendings, `seed ${seed}`).toBeLessThan(keeps ? 240 : 20_000);
      }
    }
  });
});

/** Sends `count` entries through a network that loses this share both ways; the number of
 *  sendings. */
function deliverAll(seed: number, count: number, loss: number, keeps: boolean): number {
  const random = seededRandom(seed);
  const inflight = new Inflight();
  const early = new Set<number>();
  let round = 0;
  let sendings = 0;
  let end = 0;
  const deliver = (index: number): void => {
    sendings += 1;
    if (random() < loss) return;
    const isGap = index > end + 1;
    if (isGap && keeps) early.add(index);
    if (index === end + 1) end += 1;
    while (early.delete(end + 1)) end += 1;
    if (random() >= loss) inflight.handleReply(round, end, isGap);
  };
  for (let index = 1; index <= count; index++) {
    inflight.push(index, index, 1, ++round);
    deliver(index);
  }
  for (let turn = 0; turn < 10_000; turn++) {
    if (end === count) return sendings;
    const due = inflight.nextLost();
    if (due === null) {
      inflight.markFirstUnconfirmedLost();
      continue;
    }
    inflight.markRetransmitted(due.firstIndex, due.firstIndex, 1, ++round);
    deliver(due.firstIndex);
  }
  throw new Error(`seed ${seed}: not delivered`);
}
