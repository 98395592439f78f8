/** Linearizable reads by the sentences of thesis §6.4 and §8. */

import { describe, expect, it } from "vitest";
import { Solo } from "../../support/raft/core-fixture.ts";

describe("thesis §6.4 ReadIndex", () => {
  it("learners do not confirm it", () => {
    const solo = new Solo({ learners: [4, 5] }).lead();
    solo.ack(2, 1);
    solo.core.readIndex(1, solo.nowMs);
    solo.settle();
    const round = solo.lastTo(4, "heartbeat")?.round ?? 0;
    solo.answerHeartbeat(4, round);
    solo.answerHeartbeat(5, round);
    expect(solo.reads.size).toBe(0);
    solo.answerHeartbeat(2, round);
    expect([...solo.reads]).toEqual([[1, 1]]);
  });

  it("a single voter answers at once after its own commit", () => {
    const solo = new Solo({ voters: [1] });
    solo.pass(1);
    expect(solo.core.commitIndex).toBe(1);
    solo.core.readIndex(1, solo.nowMs);
    solo.settle();
    expect([...solo.reads]).toEqual([[1, 1]]);
  });

  it("gives up when no entry of the term commits within an election timeout", () => {
    const solo = new Solo({ voters: [1, 2, 3] }).lead();
    solo.core.readIndex(1, solo.nowMs);
    solo.answerAlone(2, 13);
    expect([...solo.reads]).toEqual([[1, null]]);
  });
});
