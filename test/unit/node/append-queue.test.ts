/** The rules of the leader's append queue. */

import { describe, expect, it, vi } from "vitest";
import {
  AppendQueue,
  type AppendQueueDependencies,
} from "../../../src/node/replica/append-queue.ts";
import { GroupCommit } from "../../../src/node/replica/group-commit.ts";
import { encodePayloads, NO_CLIENT } from "../../../src/protocol/record.ts";
import type { Response } from "../../../src/protocol/responses.ts";
import type { Core } from "../../../src/raft/core.ts";
import type { Role } from "../../../src/raft/types.ts";
import type { LogStore } from "../../../src/storage/log/store.ts";
import { LOG_LIMITS } from "../../../src/storage/types.ts";
import { A, B, QueueStage } from "../../support/node/append-queue-fixture.ts";
import { dummyPayloads } from "../../support/node/fake-leader.ts";
import { FakeDisk } from "../../support/storage/fake-disk.ts";
import {
  appendText,
  createTestStore,
  flushAll,
  openTestStore,
  appendAndFlush,
} from "../../support/storage/log-fixture.ts";
import { stub } from "../../support/stub.ts";

const MIB = 1_048_576;

describe("the leader's append queue", () => {
  it("answers each append once, also where it never has nothing to answer", () => {
    const { queue, offer, commit, answers } = new QueueStage();
    offer(A, 1);
    for (let first = 2; first <= 3_000; first++) {
      offer(A, first);
      commit(first - 1);
      expect(answers()).toEqual([`a${first - 1} at ${first - 1} t1`]);
      expect(queue.sizes.waiting).toBeLessThanOrEqual(1_025);
    }
  });

  it("answers a part of a record with the place of that part", () => {
    const { leader, offer, commit, answers } = new QueueStage();
    const encode = (...texts: string[]) => encodePayloads(texts.map((text) => Buffer.from(text)));
    offer(A, 1, { count: 3, payloads: encode("", "b", "c") });
    commit();
    answers();
    offer(A, 2, { count: 2, name: "part", payloads: encode("b", "c") });
    offer(A, 1, { count: 2, name: "other", payloads: encode("b", "c") });
    expect(answers()).toEqual(["part at 2+2 t1 again", "other bad request 1"]);
    expect(leader.lastIndex).toBe(3);
  });

  it("refuses a name that was used for other text, committed or not, and says where that is", () => {
    const { told, offer, commit, answers } = new QueueStage();
    offer(A, 1, { sessionStartIndex: 0 });
    offer(A, 1, {
      sessionStartIndex: 0,
      name: "other",
      payloads: encodePayloads([Buffer.from("x")]),
    });
    expect(answers()).toEqual(["other bad request 1"]);
    commit();
    expect(answers()).toEqual(["a1 at 1 t1"]);
    offer(A, 1, { sessionStartIndex: 0, name: "more", count: 2 });
    expect(told[0]?.response).toMatchObject({
      code: "bad request",
      text: "this request ID was already used for a request with fewer entries, which ended at index 1; choose a different request ID",
    });
  });

  it("a duplicate that is too far back to be found is called added only when it is committed", () => {
    const { leader, offer, commit, answers } = new QueueStage();
    leader.appendRecord(A, 1, 1);
    for (let other = 1; other <= 4_200; other++) leader.appendRecord(B, other, 1);
    leader.appendRecord(A, 2, 1);
    leader.term = 2;
    leader.appendNoop();
    offer(A, 1, { name: "early" });
    expect(answers()).toEqual(["early unknown"]);
    commit();
    offer(A, 1, { name: "late" });
    expect(answers()).toEqual(["late session expired 2"]);
  });

  it("a duplicate is found among large requests that many clients had under way", () => {
    const { leader, offer, commit, answers } = new QueueStage();
    const others = Array.from({ length: 39 }, (_, at) => String(at + 10).repeat(16));
    for (let turn = 0; turn < 16; turn++)
      for (const client of [A, ...others]) leader.appendRecord(client, 1 + turn * 1_000, 1_000);
    commit();
    offer(A, 1, { count: 1_000, name: "oldest" });
    expect(answers()).toEqual(["oldest at 1+1000 t1 again"]);
  });

  it("a duplicate far back is found at once where its client was alone", () => {
    const { leader, offer, commit, answers } = new QueueStage();
    for (let own = 1; own <= 1_000; own++) leader.appendRecord(A, own, 1);
    commit();
    const read = vi.spyOn(leader, "read");
    offer(A, 17);
    expect(answers()).toEqual(["a17 at 17 t1 again"]);
    expect(read.mock.calls.length).toBeLessThan(4);
  });

  it("a duplicate of an entry inherited from an earlier term is answered when it commits", () => {
    const { leader, offer, commit, answers } = new QueueStage();
    leader.appendRecord(A, 1, 2);
    leader.term = 2;
    leader.appendNoop();
    offer(A, 1, { count: 2, name: "retry" });
    offer(B, 1);
    expect(answers()).toEqual([]);
    commit();
    expect(answers()).toEqual(["retry at 1+2 t1 again", "b1 at 4 t2"]);
  });

  it("what comes early enters in the order of its client", () => {
    const { offer, commit, answers } = new QueueStage();
    for (const first of [4, 2, 3, 1]) offer(A, first);
    commit();
    expect(answers()).toEqual([1, 2, 3, 4].map((first) => `a${first} at ${first} t1`));
  });

  it("a gap that lasts is answered with the sequence that is expected", () => {
    const { leader, queue, offer, answers } = new QueueStage();
    offer(A, 1);
    offer(A, 3, { nowMs: 10 });
    expect(queue.nextDeadlineMs()).toBe(210);
    queue.tick(209);
    expect(answers()).toEqual([]);
    queue.tick(210);
    expect(answers()).toEqual(["a3 out of order 2"]);
    expect(queue.nextDeadlineMs()).toBe(Infinity);
    expect(leader.lastIndex).toBe(1);
  });

  it("holds no more than its bounds", () => {
    const { queue, offer, answers } = new QueueStage();
    for (let first = 2; first <= 40; first++) offer(A, first);
    expect(queue.sizes.held).toBe(16);
    expect(answers()).toHaveLength(23);
  });

  const large = { payloads: encodePayloads([new Uint8Array(MIB)]) };

  it("a large request waits until little is on its way, and small ones of others go past it", () => {
    const { leader, queue, offer, commit } = new QueueStage();
    leader.uncommittedBytes = MIB;
    for (let copy = 0; copy < 3; copy++) offer(A, 1, large);
    expect(queue.sizes.held).toBe(1);
    offer(B, 1);
    const entered = (): string => leader.headers.map(({ clientId }) => clientId[0]).join("");
    commit();
    expect(entered()).toBe("b");
    leader.uncommittedBytes = 0;
    commit();
    expect(entered()).toBe("ba");
  });

  it("one enters every 100 ms, though others' entries never leave a gap", () => {
    const { leader, queue, offer } = new QueueStage();
    leader.uncommittedBytes = MIB;
    for (const client of [A, B]) offer(client, 1, large);
    const entered = [99, 100, 199, 200].map((nowMs) => {
      queue.tick(nowMs);
      return leader.lastIndex;
    });
    expect(entered).toEqual([0, 1, 1, 2]);
  });

  it("what is not an array of that many payloads is refused", () => {
    const { leader, offer, answers } = new QueueStage();
    offer(A, 1, { count: 2, payloads: dummyPayloads(1) });
    offer(A, 1, { payloads: new Uint8Array(9) });
    expect([answers(), leader.lastIndex]).toEqual([["a1 bad request", "a1 bad request"], 0]);
  });

  it("payloads that are held are copied: the datagram's buffer is used again", () => {
    const { leader, offer } = new QueueStage();
    const shared = Buffer.from(dummyPayloads(1));
    shared[shared.length - 1] = 7;
    offer(A, 2, { payloads: shared });
    shared[shared.length - 1] = 9;
    offer(A, 1, { payloads: shared });
    expect([1, 2].map((index) => leader.payloads[index]?.at(-1))).toEqual([9, 7]);
  });

  it("a forgotten session is refused, never executed again", () => {
    const { leader, offer, answers } = new QueueStage();
    for (let at = 0; at < 10; at++) leader.appendNoop();
    leader.evictedUpTo = 5;
    leader.commitIndex = 5;
    offer(A, 1, { sessionStartIndex: 4, name: "old" });
    offer(A, 3, { sessionStartIndex: 4, name: "old too" });
    offer(B, 1, { sessionStartIndex: 5, name: "new" });
    expect(answers()).toEqual(["old session expired", "old too session expired"]);
    expect(leader.lastIndex).toBe(11);
  });

  it("nobody is called forgotten while the leader knows of less than was forgotten", () => {
    const { leader, offer, answers } = new QueueStage();
    for (let at = 0; at < 10; at++) leader.appendNoop();
    leader.evictedUpTo = 5;
    leader.commitIndex = 4;
    offer(A, 1, { sessionStartIndex: 4, name: "as late as can be" });
    expect(answers()).toEqual(["as late as can be busy"]);
    expect(leader.lastIndex).toBe(10);
  });

  it("passes on why the core takes nothing", () => {
    const { leader, offer, answers } = new QueueStage();
    for (const reason of ["busy", "transferring", "not leader"] as const) {
      leader.proposeRejection = reason;
      offer(A, 1, { name: "x" });
      expect(answers()).toEqual([`x ${reason}`]);
    }
    leader.proposeRejection = null;
    for (const full of [{ acceptsEntries: false }, { acceptsEntries: true, isShort: true }]) {
      Object.assign(leader, full);
      offer(A, 1, { name: "x" });
      expect(answers()).toEqual(["x disk full"]);
    }
  });

  describe("when leadership is lost", () => {
    it("what was held is refused, and what was appended is unknown, at once", () => {
      const { leader, queue, offer, commit, answers } = new QueueStage();
      for (const first of [1, 2]) offer(A, first);
      offer(B, 2);
      commit(1);
      queue.handleLeadershipLost();
      expect(answers()).toEqual(["a1 at 1 t1", "b2 not leader", "a2 unknown"]);
      expect(queue.nextDeadlineMs()).toBe(Infinity);
      leader.truncate(2);
      leader.term = 2;
      leader.appendNoop();
      commit(2);
      expect(answers()).toEqual([]);
    });
  });
});

// ---------------------------------------------------------------------------------------------
// What a leader takes, and what it reads of its log for one request, is bounded.

/** A leader with a log of its own; everything commits at once, elsewhere. */
function leader(disk = new FakeDisk(), firstIndex = 1) {
  if (disk.list().length === 0) createTestStore(disk, { ...LOG_LIMITS, firstIndex });
  const { log } = openTestStore(disk, LOG_LIMITS);
  const core = {
    commitIndex: Infinity,
    persistedOn: () => [],
    propose: (entries: number) => ({
      ok: true as const,
      firstIndex: log.lastIndex + 1,
      term: 1,
      entries,
    }),
  };
  const diskQuorum = { isFull: () => false };
  const clusterClock = { timeMs: () => 1 };
  const queue = new AppendQueue(
    stub<AppendQueueDependencies>({ core, log, diskQuorum, clusterClock }),
  );
  /** Null: it was taken, and is not committed. */
  const offer = (clientId: string, firstSequence: number, payload: Uint8Array): Response | null => {
    const given = { clientId, firstSequence, sessionStartIndex: 1, count: 1, ifLast: null };
    const told: Response[] = [];
    const request = { type: "append", ...given, payloads: encodePayloads([payload]) } as const;
    queue.handleRequest(request, (response) => void told.push(response), 1);
    return told[0] ?? null;
  };
  return { log, offer };
}

it("a leader whose own disk is slow takes a bounded number of bytes, however fast they commit", async () => {
  const { log, offer } = leader();
  const payload = new Uint8Array(MIB);
  let taken = 0;
  while (taken < 200 && offer(NO_CLIENT, taken + 1, payload) === null) taken++;
  expect(taken).toBeGreaterThan(16);
  expect(taken).toBeLessThan(48);
  await flushAll(log);
  expect(offer(NO_CLIENT, taken + 1, payload)).toBeNull();
  log.close();
});

it.each([1, 1_001])(
  "a request that is repeated after a restart takes few looks into a log that begins at %i, however much others have added since",
  async (firstIndex) => {
    const disk = new FakeDisk();
    const before = leader(disk, firstIndex).log;
    const [own, other] = ["a".repeat(32), "b".repeat(32)];
    appendText(before, 1, ["first"], { clientId: own });
    for (let at = 0; at < 3_000; at++) appendText(before, 1, ["between"], { clientId: other });
    await appendAndFlush(before, 1, ["second"], { clientId: own });
    before.close();
    const { log, offer } = leader(disk);
    const read = vi.spyOn(log, "read");
    const answer = offer(own, 1, new TextEncoder().encode("first"));
    expect(answer).toMatchObject({ index: firstIndex, duplicate: true });
    expect(read.mock.calls.length).toBeLessThan(100);
    log.close();
  },
);

// ---------------------------------------------------------------------------------------------
// When a follower's disk may wait: never while the leader may need it.

/** A follower that holds 1,000 bytes which are not written, all of them committed. */
class Stage {
  readonly groupCommit = new GroupCommit(2_097_152);
  role: Role = "follower";
  commitIndex = 7;
  unflushedBytes = 1_000;
  writing = false;

  goesOn(nowMs: number): boolean {
    const { role, commitIndex, unflushedBytes, writing } = this;
    const core = { role, commitIndex, lastIndex: 7 } as Core;
    return this.groupCommit.shouldDelayWrite(
      core,
      { unflushedBytes, isFlushing: writing } as LogStore,
      nowMs,
    );
  }
}

it("lets what is committed wait for more, for 4 ms at most, and anew after a write", () => {
  const stage = new Stage();
  expect(stage.goesOn(100)).toBe(true);
  expect(stage.groupCommit.nextDeadlineMs()).toBe(104);
  expect(stage.goesOn(103)).toBe(true);
  expect(stage.goesOn(104)).toBe(false);
  stage.writing = true;
  expect(stage.goesOn(105)).toBe(false);
  expect(stage.groupCommit.nextDeadlineMs()).toBe(Infinity);
  stage.writing = false;
  expect(stage.goesOn(106)).toBe(true);
  expect(stage.groupCommit.nextDeadlineMs()).toBe(110);
});

it.each([
  ["an entry that is not known to be committed is here", { commitIndex: 6 }],
  ["this node leads", { role: "leader" }],
  ["this node campaigns", { role: "candidate" }],
  ["a large batch is here", { unflushedBytes: 262_144 }],
  ["nothing is to be written but what replaces the log", { unflushedBytes: 0 }],
] as const)("ends at once when %s", (_, change) => {
  const stage = new Stage();
  expect(stage.goesOn(100)).toBe(true);
  Object.assign(stage, change);
  expect(stage.goesOn(101)).toBe(false);
  expect(stage.groupCommit.nextDeadlineMs()).toBe(Infinity);
});

it("never waits for as much as the leader may have in flight to it", () => {
  const groupCommit = new GroupCommit(212_992);
  const core = { role: "follower", commitIndex: 7, lastIndex: 7 } as Core;
  const goesOn = (unflushedBytes: number): boolean =>
    groupCommit.shouldDelayWrite(core, { unflushedBytes, isFlushing: false } as LogStore, 100);
  expect(goesOn(50_000)).toBe(true);
  expect(goesOn(212_992 / 4)).toBe(false);
});
