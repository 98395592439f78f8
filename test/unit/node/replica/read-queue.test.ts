/** Tests linearizable reads, stale reads and long polls, using a fake Raft core and log. */

import { describe, expect, it } from "vitest";
import { ReadQueue } from "../../../../src/node/replica/read-queue.ts";
import { TIME_SLICE_MS } from "../../../../src/node/time-slice.ts";
import type { ReadRequest } from "../../../../src/formats/requests.ts";
import type { Response } from "../../../../src/formats/responses.ts";
import type { Connection } from "../../../../src/network/transport/types.ts";
import { FakeLeader } from "../../../support/node/fake-leader.ts";
import { stub } from "../../../support/stub.ts";

/**
 * Creates a read queue on a fully committed log. Each argument is the entry count of one record.
 */
function setUp(...sizes: readonly number[]) {
  const leader = new FakeLeader();
  for (const size of sizes) leader.appendRecord("a".repeat(32), 1, size);
  leader.commitIndex = leader.lastIndex;
  const reads = new ReadQueue(leader.deps);
  const responses: Response[] = [];
  const send = (overrides: Partial<ReadRequest> = {}): void => {
    const defaults = { from: 1, maxBytes: 1 << 20, waitMs: 0 };
    const request = {
      type: "read",
      consistency: "linearizable",
      ...defaults,
      ...overrides,
    } as const;
    reads.handleRequest(request, (response) => void responses.push(response), 0);
  };
  return { leader, reads, responses, send };
}

describe("ReadQueue with linearizable reads", () => {
  it("rejects a read of trimmed entries, even if they are still on disk", () => {
    const { leader, reads, responses, send } = setUp(2, 3, 1);
    leader.firstReadableIndex = 6;
    for (let from = 1; from <= 6; from++) send({ from });
    for (const readId of leader.localReadIds) reads.handleReadIndex(readId, 6, 1);
    const rejections = responses.slice(0, -1);
    expect(rejections).toHaveLength(5);
    for (const rejection of rejections)
      expect(rejection).toMatchObject({ code: "trimmed", number: 6 });
    expect(responses.at(-1)).toMatchObject({ type: "records", firstIndex: 6, lastIndex: 6 });
  });

  it("returns no uncommitted entry among several that are requested by index", () => {
    const { leader, reads, responses } = setUp(1, 1, 1);
    leader.commitIndex = 2;
    reads.handleEntriesRequest([1, 2, 3], (response) => void responses.push(response), 0, null);
    for (const readId of leader.localReadIds) reads.handleReadIndex(readId, 2, 1);
    const payload = expect.any(Uint8Array);
    expect(responses).toEqual([{ type: "entries", payloads: [payload, payload, null] }]);
  });

  it("spreads many large reads over time, so that they do not block the event loop", () => {
    const { leader, reads, responses, send } = setUp(...Array.from({ length: 50 }, () => 1_000));
    for (let reader = 0; reader < 30; reader++) send();
    for (const readId of leader.localReadIds) reads.handleReadIndex(readId, 50_000, 1);
    expect(responses.length).toBeGreaterThan(0);
    expect(responses.length).toBeLessThan(15);
    for (let iteration = 1; iteration < 5; iteration++) {
      const nowMs = iteration * 1_000;
      reads.beginIteration();
      reads.processPending(nowMs);
      if (responses.length < 30) expect(reads.nextDeadlineMs()).toBe(nowMs + 1);
    }
    expect(responses.filter(({ type }) => type === "records")).toHaveLength(30);
  });

  it("spreads expensive responses over several iterations, even if they read no records", () => {
    const { leader, reads } = setUp(1);
    let responses = 0;
    const respondSlowly = (): void => {
      responses += 1;
      leader.nowMs += TIME_SLICE_MS;
    };
    for (let reader = 0; reader < 3; reader++) reads.handleRequest(null, respondSlowly, 0);
    for (const readId of leader.localReadIds) reads.handleReadIndex(readId, 1, 0);
    for (const expected of [1, 2, 3]) {
      expect(responses).toBe(expected);
      reads.beginIteration();
      if (leader.nowMs >= reads.nextDeadlineMs()) reads.processPending(leader.nowMs);
    }
  });
});

describe("ReadQueue on a node whose log differs from the leader's log", () => {
  const refusal = { type: "rejected", code: "busy", text: expect.stringContaining("differs") };

  it("rejects a linearizable read without asking the leader", () => {
    const { leader, responses, send } = setUp(1);
    Object.assign(leader, { role: "follower", isDiverged: true });
    send();
    expect(responses).toMatchObject([refusal]);
    expect(leader.forwardedReadCount).toBe(0);
  });

  it("rejects a read that was waiting for its read index", () => {
    const { leader, reads, responses, send } = setUp(1);
    leader.role = "follower";
    send();
    leader.isDiverged = true;
    reads.handleReadIndex(1, 1, 0);
    expect(responses).toMatchObject([refusal]);
  });

  it("serves a stale read, and does not claim to follow the leader", () => {
    const { leader, reads, responses, send } = setUp(1);
    Object.assign(leader, { role: "follower", isDiverged: true });
    reads.lastLeaderContactMs = 0;
    send({ consistency: "stale" });
    expect(responses).toMatchObject([{ type: "records", lastIndex: 1, staleMs: null }]);
  });

  it("keeps serving as the leader, if a deposed leader has reported the difference", () => {
    const { leader, reads, responses, send } = setUp(1);
    leader.isDiverged = true;
    send();
    reads.handleReadIndex(1, 1, 0);
    expect(responses).toMatchObject([{ type: "records", lastIndex: 1 }]);
  });
});

describe("ReadQueue with stale reads", () => {
  const consistency = "stale";

  it("responds immediately with the entries that this node knows to be committed", () => {
    const { leader, responses, send } = setUp(2, 3);
    leader.commitIndex = 2;
    send({ consistency });
    expect(responses[0]).toMatchObject({ type: "records", lastIndex: 2, commitIndex: 2 });
  });

  it("returns no entries and the commit index for a read after the end of the log", () => {
    const { responses, send } = setUp(2, 3, 1);
    send({ consistency, from: Number.MAX_SAFE_INTEGER });
    expect(responses[0]).toMatchObject({ type: "records", commitIndex: 6 });
    expect(responses[0]).toHaveProperty("bytes.length", 0);
  });

  it("responds to a long poll when the requested entry commits or the wait times out", () => {
    const { leader, reads, responses, send } = setUp(2, 3);
    leader.commitIndex = 2;
    for (const from of [3, 6]) send({ consistency, from, waitMs: 1_000 });
    expect([responses, reads.nextDeadlineMs()]).toEqual([[], 1_000]);
    leader.commitIndex = 5;
    reads.processPending(10);
    expect(responses).toMatchObject([{ firstIndex: 3, lastIndex: 5 }]);
    reads.processPending(1_000);
    expect(responses[1]).toMatchObject({ type: "records", firstIndex: 6, lastIndex: 5 });
  });
});

describe("ReadQueue with several readers", () => {
  const connections = Array.from({ length: 4 }, () => stub<Connection>({}));

  it("keeps room for another reader, however many long polls the first ones send", () => {
    const { reads, responses, send } = setUp(1);
    const poll = { type: "read", from: 9, maxBytes: 0, consistency: "stale", waitMs: 99 } as const;
    const flood = (reader: number): number => {
      let accepted = 10_000;
      for (let count = 0; count < 10_000; count++)
        reads.handleRequest(poll, () => accepted--, 0, connections[reader]);
      return accepted;
    };
    expect([1, 2, 3].map(flood)).toEqual([5_000, 2_500, 1_250]);
    send({ consistency: "stale" });
    expect(responses).toMatchObject([{ type: "records" }]);
    reads.processPending(99);
    expect(flood(1)).toBe(5_000);
  });

  it("lets the readers take turns if each response uses up an iteration", () => {
    const { leader, reads } = setUp(1);
    const served: number[] = [];
    for (const reader of [1, 1, 1, 1, 1, 2, 2, 3]) {
      const respondSlowly = (): void => {
        served.push(reader);
        leader.nowMs += TIME_SLICE_MS;
      };
      reads.handleRequest(null, respondSlowly, 0, connections[reader]);
    }
    for (const readId of leader.localReadIds) reads.handleReadIndex(readId, 1, 0);
    for (let iteration = 0; iteration < 7; iteration++) {
      reads.beginIteration();
      reads.processPending(leader.nowMs);
    }
    expect(served).toEqual([1, 2, 3, 1, 2, 1, 1, 1]);
  });
});
