/** Tests how the leader orders, deduplicates, holds and rejects append requests. */

import { describe, expect, it, vi } from "vitest";
import {
  AppendQueue,
  type AppendQueueDependencies,
} from "../../../../src/node/replica/append-queue.ts";
import { encodeCommand } from "../../../../src/formats/kv/commands.ts";
import { encodePayloads, NO_CLIENT } from "../../../../src/formats/record.ts";
import type { Response } from "../../../../src/formats/responses.ts";
import { LOG_LIMITS } from "../../../../src/storage/types.ts";
import { op, txnRequest } from "../../../support/etcd/store-fixture.ts";
import {
  CLIENT_A,
  CLIENT_B,
  AppendQueueFixture,
} from "../../../support/node/append-queue-fixture.ts";
import { dummyPayloads } from "../../../support/node/fake-leader.ts";
import { FakeDisk } from "../../../support/storage/fake-disk.ts";
import {
  appendText,
  createTestStorage,
  flushAll,
  openTestStorage,
  appendAndFlush,
} from "../../../support/storage/log-fixture.ts";
import { stub } from "../../../support/stub.ts";

const MIB = 1_048_576;

describe("AppendQueue", () => {
  it("blames the store service for each write that it rejects while the service lags", () => {
    const { queue } = new AppendQueueFixture();
    const request = txnRequest([op.put("a", "", { ignoreValue: true })]);
    const payloads = encodePayloads([encodeCommand({ type: "txn", request })]);
    const fields = { firstSequence: 1, count: 1, sessionStartIndex: 1, ifLast: null, payloads };
    const reasons = new Set<string>();
    const respond = (response: Response) => void reasons.add(JSON.stringify(response));
    // These are more requests than the leader can hold.
    for (let client = 1; client <= 5_000; client++) {
      const clientId = String(client).padStart(32, "a");
      queue.handleRequest({ type: "storeAppend", clientId, ...fields }, respond, 0);
    }
    queue.tick(queue.nextDeadlineMs());
    expect([...reasons]).toEqual([expect.stringContaining("store service has not applied")]);
  });

  it("does not accumulate completed requests in memory under a continuous stream of appends", () => {
    const { queue, send, commit, takeResponses } = new AppendQueueFixture();
    send(CLIENT_A, 1);
    for (let sequence = 2; sequence <= 3_000; sequence++) {
      send(CLIENT_A, sequence);
      commit(sequence - 1);
      expect(takeResponses()).toEqual([`a${sequence - 1} at ${sequence - 1} t1`]);
      expect(queue.sizes.waiting).toBeLessThanOrEqual(1_025);
    }
  });

  it("returns the original indexes if a client retries only part of a batch that is already in the log", () => {
    const { leader, send, commit, takeResponses } = new AppendQueueFixture();
    const encode = (...texts: string[]) => encodePayloads(texts.map((text) => Buffer.from(text)));
    send(CLIENT_A, 1, { count: 3, payloads: encode("", "b", "c") });
    commit();
    takeResponses();
    send(CLIENT_A, 2, { count: 2, label: "part", payloads: encode("b", "c") });
    send(CLIENT_A, 1, { count: 2, label: "other", payloads: encode("b", "c") });
    expect(takeResponses()).toEqual(["part at 2+2 t1 duplicate", "other bad request 1"]);
    expect(leader.lastIndex).toBe(3);
  });

  it("rejects a request that reuses a request ID for different content", () => {
    const { responses, send, commit, takeResponses } = new AppendQueueFixture();
    send(CLIENT_A, 1, { sessionStartIndex: 0 });
    send(CLIENT_A, 1, {
      sessionStartIndex: 0,
      label: "other",
      payloads: encodePayloads([Buffer.from("x")]),
    });
    expect(takeResponses()).toEqual(["other bad request 1"]);
    commit();
    expect(takeResponses()).toEqual(["a1 at 1 t1"]);
    send(CLIENT_A, 1, { sessionStartIndex: 0, label: "more", count: 2 });
    expect(responses[0]?.response).toMatchObject({
      code: "bad request",
      text: "this request ID was already used for a request with fewer entries, which ended at index 1; choose a different request ID",
    });
  });

  it("never appends a retry that is too old to check for duplicates", () => {
    const { leader, send, commit, takeResponses } = new AppendQueueFixture();
    leader.appendRecord(CLIENT_A, 1, 1);
    for (let other = 1; other <= 4_200; other++) leader.appendRecord(CLIENT_B, other, 1);
    leader.appendRecord(CLIENT_A, 2, 1);
    leader.term = 2;
    leader.appendNoop();
    send(CLIENT_A, 1, { label: "early" });
    expect(takeResponses()).toEqual(["early unknown"]);
    commit();
    send(CLIENT_A, 1, { label: "late" });
    expect(takeResponses()).toEqual(["late session expired 2"]);
  });

  it("recognizes a retry as a duplicate, even after many large appends from other clients", () => {
    const { leader, send, commit, takeResponses } = new AppendQueueFixture();
    const others = Array.from({ length: 39 }, (_, i) => String(i + 10).repeat(16));
    for (let round = 0; round < 16; round++)
      for (const client of [CLIENT_A, ...others])
        leader.appendRecord(client, 1 + round * 1_000, 1_000);
    commit();
    send(CLIENT_A, 1, { count: 1_000, label: "oldest" });
    expect(takeResponses()).toEqual(["oldest at 1+1000 t1 duplicate"]);
  });

  it("recognizes a retry of an old request as a duplicate without scanning the whole log", () => {
    const { leader, send, commit, takeResponses } = new AppendQueueFixture();
    for (let sequence = 1; sequence <= 1_000; sequence++)
      leader.appendRecord(CLIENT_A, sequence, 1);
    commit();
    const read = vi.spyOn(leader, "readRetained");
    send(CLIENT_A, 17);
    expect(takeResponses()).toEqual(["a17 at 17 t1 duplicate"]);
    expect(read.mock.calls.length).toBeLessThan(4);
  });

  it("makes a new leader acknowledge a retried request only after the original entry commits", () => {
    const { leader, send, commit, takeResponses } = new AppendQueueFixture();
    leader.appendRecord(CLIENT_A, 1, 2);
    leader.term = 2;
    leader.appendNoop();
    send(CLIENT_A, 1, { count: 2, label: "retry" });
    send(CLIENT_B, 1);
    expect(takeResponses()).toEqual([]);
    commit();
    expect(takeResponses()).toEqual(["retry at 1+2 t1 duplicate", "b1 at 4 t2"]);
  });

  it("appends a client's requests in sequence order if they arrive out of order", () => {
    const { send, commit, takeResponses } = new AppendQueueFixture();
    for (const sequence of [4, 2, 3, 1]) send(CLIENT_A, sequence);
    commit();
    expect(takeResponses()).toEqual(
      [1, 2, 3, 4].map((sequence) => `a${sequence} at ${sequence} t1`),
    );
  });

  it("rejects a client's out-of-order request if the preceding request does not arrive within 200 ms", () => {
    const { leader, queue, send, takeResponses } = new AppendQueueFixture();
    send(CLIENT_A, 1);
    send(CLIENT_A, 3, { nowMs: 10 });
    expect(queue.nextDeadlineMs()).toBe(210);
    queue.tick(209);
    expect(takeResponses()).toEqual([]);
    queue.tick(210);
    expect(takeResponses()).toEqual(["a3 out of order 2"]);
    expect(queue.nextDeadlineMs()).toBe(Infinity);
    expect(leader.lastIndex).toBe(1);
  });

  it("buffers at most 16 out-of-order requests of one client and rejects the rest", () => {
    const { queue, send, takeResponses } = new AppendQueueFixture();
    for (let sequence = 2; sequence <= 40; sequence++) send(CLIENT_A, sequence);
    expect(queue.sizes.held).toBe(16);
    expect(takeResponses()).toHaveLength(23);
  });

  const large = { payloads: encodePayloads([new Uint8Array(MIB)]) };

  it("lets small requests overtake another client's large request while the leader is overloaded", () => {
    const { leader, queue, send, commit } = new AppendQueueFixture();
    leader.uncommittedBytes = MIB;
    for (let attempt = 0; attempt < 3; attempt++) send(CLIENT_A, 1, large);
    expect(queue.sizes.held).toBe(1);
    send(CLIENT_B, 1);
    const appendedClients = (): string =>
      leader.headers.map(({ clientId }) => clientId[0]).join("");
    commit();
    expect(appendedClients()).toBe("b");
    leader.uncommittedBytes = 0;
    commit();
    expect(appendedClients()).toBe("ba");
  });

  it("does not starve large requests: appends one every 100 ms even if the leader is always overloaded", () => {
    const { leader, queue, send } = new AppendQueueFixture();
    leader.uncommittedBytes = MIB;
    for (const client of [CLIENT_A, CLIENT_B]) send(client, 1, large);
    const lastIndexes = [99, 100, 199, 200].map((nowMs) => {
      queue.tick(nowMs);
      return leader.lastIndex;
    });
    expect(lastIndexes).toEqual([0, 1, 1, 2]);
  });

  it("rejects a request whose payloads are malformed or do not match its entry count", () => {
    const { leader, send, takeResponses } = new AppendQueueFixture();
    send(CLIENT_A, 1, { count: 2, payloads: dummyPayloads(1) });
    send(CLIENT_A, 1, { payloads: new Uint8Array(9) });
    expect([takeResponses(), leader.lastIndex]).toEqual([["a1 bad request", "a1 bad request"], 0]);
  });

  it("keeps the data of a queued request intact when the next request overwrites the receive buffer", () => {
    const { leader, send } = new AppendQueueFixture();
    const shared = Buffer.from(dummyPayloads(1));
    shared[shared.length - 1] = 7;
    send(CLIENT_A, 2, { payloads: shared });
    shared[shared.length - 1] = 9;
    send(CLIENT_A, 1, { payloads: shared });
    expect([1, 2].map((index) => leader.payloads[index]?.at(-1))).toEqual([9, 7]);
  });

  it("rejects the requests of an evicted client session, because they could be duplicates", () => {
    const { leader, send, takeResponses } = new AppendQueueFixture();
    for (let i = 0; i < 10; i++) leader.appendNoop();
    leader.evictedUpTo = 5;
    leader.commitIndex = 5;
    send(CLIENT_A, 1, { sessionStartIndex: 4, label: "old" });
    send(CLIENT_A, 3, { sessionStartIndex: 4, label: "old too" });
    send(CLIENT_B, 1, { sessionStartIndex: 5, label: "new" });
    expect(takeResponses()).toEqual(["old session expired", "old too session expired"]);
    expect(leader.lastIndex).toBe(11);
  });

  it("does not tell a client that its session has expired until the eviction of the session is committed", () => {
    const { leader, send, takeResponses } = new AppendQueueFixture();
    for (let i = 0; i < 10; i++) leader.appendNoop();
    leader.evictedUpTo = 5;
    leader.commitIndex = 4;
    send(CLIENT_A, 1, { sessionStartIndex: 4, label: "newest session" });
    expect(takeResponses()).toEqual(["newest session busy"]);
    expect(leader.lastIndex).toBe(10);
  });

  it("tells the client the reason if the Raft core rejects an append or the disks are full", () => {
    const { leader, send, takeResponses } = new AppendQueueFixture();
    for (const reason of ["busy", "transferring", "not leader"] as const) {
      leader.proposeRejection = reason;
      send(CLIENT_A, 1, { label: "x" });
      expect(takeResponses()).toEqual([`x ${reason}`]);
    }
    leader.proposeRejection = null;
    for (const full of [{ acceptsEntries: false }, { acceptsEntries: true, isQuorumFull: true }]) {
      Object.assign(leader, full);
      send(CLIENT_A, 1, { label: "x" });
      expect(takeResponses()).toEqual(["x disk full"]);
    }
  });

  it("responds to every pending request when the node loses leadership", () => {
    const { leader, queue, send, commit, takeResponses } = new AppendQueueFixture();
    for (const sequence of [1, 2]) send(CLIENT_A, sequence);
    send(CLIENT_B, 2);
    commit(1);
    queue.handleLeadershipLost();
    expect(takeResponses()).toEqual(["a1 at 1 t1", "b2 not leader", "a2 unknown"]);
    expect(queue.nextDeadlineMs()).toBe(Infinity);
    leader.truncate(2);
    leader.term = 2;
    leader.appendNoop();
    commit(2);
    expect(takeResponses()).toEqual([]);
  });
});

/**
 * Creates an append queue on a real log, which it creates on `disk` if the disk is empty. The
 * fake Raft core reports every entry as committed, as if the followers were very fast.
 */
function createLeader(disk = new FakeDisk(), firstIndex = 1) {
  if (disk.list().length === 0) createTestStorage(disk, { ...LOG_LIMITS, firstIndex });
  const { log } = openTestStorage(disk, LOG_LIMITS);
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
  const diskQuorum = { isFull: () => false, hasSpaceForSave: () => true };
  const clusterClock = { timeMs: () => 1 };
  const queue = new AppendQueue(
    stub<AppendQueueDependencies>({
      core,
      log,
      diskQuorum,
      clusterClock,
      recorder: { recordAppend: () => {} },
    }),
  );
  /** Sends an append request. Returns the immediate response, or null if the request is pending. */
  const send = (clientId: string, firstSequence: number, payload: Uint8Array): Response | null => {
    const fields = { clientId, firstSequence, sessionStartIndex: 1, count: 1, ifLast: null };
    const responses: Response[] = [];
    const request = { type: "append", ...fields, payloads: encodePayloads([payload]) } as const;
    queue.handleRequest(request, (response) => void responses.push(response), 1);
    return responses[0] ?? null;
  };
  return { log, send };
}

describe("AppendQueue with a real log", () => {
  it("stops accepting entries while the leader's disk lags behind, even if the followers commit quickly", async () => {
    const { log, send } = createLeader();
    const payload = new Uint8Array(MIB);
    let accepted = 0;
    while (accepted < 200 && send(NO_CLIENT, accepted + 1, payload) === null) accepted++;
    expect(accepted).toBeGreaterThan(16);
    expect(accepted).toBeLessThan(48);
    await flushAll(log);
    expect(send(NO_CLIENT, accepted + 1, payload)).toBeNull();
    log.close();
  });

  it.each([1, 1_001])(
    "recognizes an old request's retry without scanning the whole log, even after a restart (first log index: %i)",
    async (firstIndex) => {
      const disk = new FakeDisk();
      const before = createLeader(disk, firstIndex).log;
      appendText(before, 1, ["first"], { clientId: CLIENT_A });
      for (let i = 0; i < 3_000; i++) appendText(before, 1, ["between"], { clientId: CLIENT_B });
      await appendAndFlush(before, 1, ["second"], { clientId: CLIENT_A });
      before.close();
      const { log, send } = createLeader(disk);
      const read = vi.spyOn(log, "read");
      const response = send(CLIENT_A, 1, new TextEncoder().encode("first"));
      expect(response).toMatchObject({ index: firstIndex, duplicate: true });
      expect(read.mock.calls.length).toBeLessThan(100);
      log.close();
    },
  );
});
