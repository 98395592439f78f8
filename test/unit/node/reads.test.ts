/** Linearizable reads and long polls against a scripted core and log. */

import { describe, expect, it } from "vitest";
import { ReadQueue } from "../../../src/node/replica/read-queue.ts";
import type { ReadRequest } from "../../../src/protocol/requests.ts";
import type { Response } from "../../../src/protocol/responses.ts";
import { FakeLeader } from "../../support/node/fake-leader.ts";

/** Before records of so many entries each, all committed. */
function setUp(...sizes: readonly number[]) {
  const leader = new FakeLeader();
  for (const size of sizes) leader.appendRecord("a".repeat(32), 1, size);
  leader.commitIndex = leader.lastIndex;
  const reads = new ReadQueue(leader.deps);
  const answers: Response[] = [];
  const offer = (change: Partial<ReadRequest> = {}): void => {
    const from = { from: 1, maxBytes: 1 << 20, waitMs: 0 };
    const request = { type: "read", consistency: "linearizable", ...from, ...change } as const;
    reads.handleRequest(request, (response) => void answers.push(response), 0);
  };
  return { leader, reads, answers, offer };
}

describe("a linearizable read", () => {
  it("of a log that let entries go says where it begins, though some of them are still here", () => {
    const { leader, reads, answers, offer } = setUp(2, 3, 1);
    leader.firstEntry = 6;
    for (let from = 1; from <= 6; from++) offer({ from });
    for (const readId of leader.localReadIds) reads.handleReadIndex(readId, 6, 1);
    const refusals = answers.slice(0, -1);
    expect(refusals).toHaveLength(5);
    for (const refusal of refusals) expect(refusal).toMatchObject({ code: "trimmed", number: 6 });
    expect(answers.at(-1)).toMatchObject({ type: "records", firstIndex: 6, lastIndex: 6 });
  });

  it("does not hold the loop with many others: each turn answers some", () => {
    const { leader, reads, answers, offer } = setUp(...Array.from({ length: 50 }, () => 1_000));
    for (let reader = 0; reader < 30; reader++) offer();
    for (const readId of leader.localReadIds) reads.handleReadIndex(readId, 50_000, 1);
    expect(answers.length).toBeGreaterThan(0);
    expect(answers.length).toBeLessThan(15);
    for (let turn = 1; turn < 5; turn++) {
      const nowMs = turn * 1_000;
      reads.beginIteration();
      reads.processPending(nowMs);
      if (answers.length < 30) expect(reads.nextDeadlineMs()).toBe(nowMs + 1);
    }
    expect(answers.filter(({ type }) => type === "records")).toHaveLength(30);
  });
});

describe("a stale read", () => {
  const consistency = "stale";

  it("is answered at once with what this node has committed", () => {
    const { leader, answers, offer } = setUp(2, 3);
    leader.commitIndex = 2;
    offer({ consistency });
    expect(answers[0]).toMatchObject({ type: "records", lastIndex: 2, commitIndex: 2 });
  });

  it("from behind the end gives nothing and tells where the end is", () => {
    const { answers, offer } = setUp(2, 3, 1);
    offer({ consistency, from: Number.MAX_SAFE_INTEGER });
    expect(answers[0]).toMatchObject({ type: "records", commitIndex: 6 });
    expect(answers[0]).toHaveProperty("bytes.length", 0);
  });

  it("that waits is answered when something at or after its index commits, or its time is over", () => {
    const { leader, reads, answers, offer } = setUp(2, 3);
    leader.commitIndex = 2;
    for (const from of [3, 6]) offer({ consistency, from, waitMs: 1_000 });
    expect([answers, reads.nextDeadlineMs()]).toEqual([[], 1_000]);
    leader.commitIndex = 5;
    reads.processPending(10);
    expect(answers).toMatchObject([{ firstIndex: 3, lastIndex: 5 }]);
    reads.processPending(1_000);
    expect(answers[1]).toMatchObject({ type: "records", firstIndex: 6, lastIndex: 5 });
  });
});
