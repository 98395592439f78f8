/** Sending against scripted nodes, on virtual time: redirects, losses, leader changes, outcomes. */

import { describe, expect, it } from "vitest";
import type { AppendResult } from "../../../src/client/types.ts";
import { RECORD_KIND } from "../../../src/protocol/record.ts";
import { FakeCluster } from "../../support/client/fake-cluster.ts";
import { rejectionOf } from "../../support/client/sample-messages.ts";
import {
  connectClient,
  createClient,
  createClientWithEntry,
  expectFailure,
} from "../../support/client/connect-client.ts";

/** Node `id` leads, and there is no way between it and the client. */
function clusterWithUnreachableLeader(id: number): FakeCluster {
  const cluster = new FakeCluster(3);
  cluster.elect(id);
  Object.assign(cluster.node(id), { receivesFromClient: false, reachesClient: false });
  return cluster;
}

describe("send", () => {
  it("several entries of one call are one record", async () => {
    const { cluster, client } = await createClient();
    const result = await cluster.time.settled(client.send(["a", "", "c"]));
    expect(result).toMatchObject({ index: 2, count: 3 });
    expect(cluster.log.headers).toHaveLength(2);
  });

  it("calls of one turn share a record, in the order of the calls, and at most four requests are under way", async () => {
    const { cluster, client } = await createClientWithEntry("warm");
    cluster.commitDelayMs = 1_000;
    const all: Promise<AppendResult>[] = [];
    for (let position = 0; position < 5_000; position++) all.push(client.send(`${position}`));
    await cluster.time.run(50);
    const sequences = new Set(
      cluster.requests.map(({ request }) =>
        request.type === "append" ? request.firstSequence : 0,
      ),
    );
    expect(sequences.size).toBeLessThanOrEqual(2 + 4);
    const results = await cluster.time.settled(Promise.all(all));
    expect(results.map(({ index }) => index)).toEqual(results.map((_, at) => 3 + at));
    expect(cluster.committed().slice(1)).toEqual(results.map((_, at) => `${at}`));
    expect(cluster.log.headers.length).toBe(2 + 5);
  });

  it.each([0, 1, 2])(
    "goes through another node to a leader that cannot be met, one hop, and not through one that does not hear it either (node %i)",
    async (isolatedId) => {
      const cluster = clusterWithUnreachableLeader(3);
      if (isolatedId > 0) cluster.answer("append", () => rejectionOf("no leader"), isolatedId);
      const client = await connectClient(cluster);
      await cluster.time.settled(client.send("over a friend"));
      expect(cluster.time.nowMs).toBeLessThan(isolatedId === 0 ? 700 : 1_000);
      const appends = cluster.requests.filter(({ request }) => request.type === "append");
      expect(new Set(appends.map(({ hops }) => hops))).toEqual(new Set([1]));
      expect(cluster.committed()).toEqual(["over a friend"]);
    },
  );

  it("two nodes that name each other as leader do not make a loop", async () => {
    const cluster = new FakeCluster(2);
    const hint = (id: number) => ({ id, term: 5, address: cluster.node(id).address });
    cluster.node(1).leader = hint(2);
    cluster.node(2).leader = hint(1);
    const client = await connectClient(cluster);
    const error = await expectFailure(cluster, client.send("x", { timeoutMs: 2_000 }));
    expect(error.code).toBe("NO_RESPONSE");
    expect(cluster.requests.filter(({ request }) => request.type === "append").length).toBeLessThan(
      60,
    );
  });

  it("a stale hint of an older term loses against a newer one", async () => {
    const cluster = new FakeCluster(3);
    cluster.elect(1);
    cluster.elect(2);
    cluster.node(1).leader = { id: 1, term: 2, address: cluster.node(1).address };
    cluster.node(3).leader = { id: 1, term: 2, address: cluster.node(1).address };
    const client = await connectClient(cluster);
    await cluster.time.settled(client.send("x"));
    expect(cluster.committed()).toEqual(["x"]);
  });

  describe("outcomes", () => {
    it.each([
      [[], "the leader, node 3, did not respond within 20 ms"],
      [["status"], "the leader, node 3, did not respond within 20 ms"],
      [["status", "leader"], "the timeout of 20 ms was too short to find the leader"],
    ])(
      "no time to find a leader is not called no leader (silence: %j)",
      async (ignoredTypes, reason) => {
        const cluster = new FakeCluster(3);
        cluster.elect(3);
        cluster.node(3).reachesClient = false;
        for (const node of cluster.nodes.values())
          node.script = ({ type }) => (ignoredTypes.includes(type) ? "silence" : undefined);
        const client = await connectClient(cluster);
        const error = await expectFailure(cluster, client.send("x", { timeoutMs: 20 }));
        const message = `the entry was not appended: ${reason} (nodes 1 and 2 are reachable)\nIt is safe to retry.`;
        expect([error.code, error.message]).toEqual(["NO_RESPONSE", message]);
      },
    );

    it("a copy handed on counts as sent until its refusal came back", async () => {
      const cluster = clusterWithUnreachableLeader(3);
      cluster.answer("append", () => "silence");
      const client = await connectClient(cluster);
      const error = await expectFailure(cluster, client.send("x", { timeoutMs: 2_000 }));
      expect(error.code).toBe("OUTCOME_UNKNOWN");
    });

    it("what was printed for a session that was forgotten is refused", async () => {
      const { cluster, client } = await createClientWithEntry("first");
      const { clientId = "" } = cluster.log.headers.at(-1) ?? {};
      cluster.evictSession(clientId, 2);
      const requestId = `${clientId.slice(0, 16)}-1-1`;
      const error = await expectFailure(cluster, client.send("first", { requestId }));
      expect(error.code).toBe("REQUEST_ID_EXPIRED");
      expect(cluster.committed()).toEqual(["first"]);
    });

    it("a session is born anew after what the leader has committed, when all that was heard is older", async () => {
      const { cluster, client } = await createClientWithEntry("first");
      const { clientId = "" } = cluster.log.headers.at(-1) ?? {};
      cluster.evictSession(clientId, 15);
      await cluster.time.settled(client.send("second"));
      cluster.log.evictedUpTo = cluster.log.lastIndex + 5;
      for (let position = 0; position < 20; position++) cluster.log.appendNoop();
      cluster.log.commitIndex = cluster.log.lastIndex;
      const last = cluster.log.headers.findLast(({ kind }) => kind === RECORD_KIND.user)?.lastIndex;
      await cluster.time.settled(client.send("third", { ifLast: last ?? 0 }));
      expect(cluster.committed()).toEqual(["first", "second", "third"]);
    });

    it("what failed as safe is not added later, and the calls behind it still are", async () => {
      const { cluster, client } = await createClient(1);
      await cluster.time.settled(client.send("0"));
      cluster.answer("append", () => rejectionOf("busy"));
      const short = client.send("short", { timeoutMs: 500 });
      const long = client.send("long", { timeoutMs: 5_000 });
      const error = await expectFailure(cluster, short);
      expect(error.code).toBe("BUSY");
      cluster.node(1).script = null;
      await cluster.time.settled(long);
      await cluster.time.settled(client.send("after"));
      expect(cluster.committed()).toEqual(["0", "long", "after"]);
    });

    it.each([
      ["in one request", 0],
      ["in the next request", 1],
    ])(
      "a call %s with one of unknown outcome waits on, and both are added once",
      async (_, pauseMs) => {
        const { cluster, client } = await createClient(1);
        await cluster.time.settled(client.send("0"));
        cluster.node(1).reachesClient = false;
        const shortCall = client.send("a", { timeoutMs: 500 });
        if (pauseMs > 0) await cluster.time.run(pauseMs);
        const longCall = client.send("b", { timeoutMs: 10_000 });
        expect((await expectFailure(cluster, shortCall)).code).toBe("OUTCOME_UNKNOWN");
        await cluster.time.run(100);
        cluster.node(1).reachesClient = true;
        expect(await cluster.time.settled(longCall)).toMatchObject({ index: 4 });
        await cluster.time.settled(client.send("c"));
        expect(cluster.committed()).toEqual(["0", "a", "b", "c"]);
      },
    );

    it("an abort before anything was sent is safe, after that unknown", async () => {
      const { cluster, client } = await createClient(1, null);
      const early = new AbortController();
      const first = client.send("x", { signal: early.signal });
      await cluster.time.run(50);
      early.abort();
      expect((await expectFailure(cluster, first)).code).toBe("NO_RESPONSE");
      cluster.elect(1);
      cluster.commitDelayMs = 10_000;
      const late = new AbortController();
      const second = client.send("y", { signal: late.signal });
      await cluster.time.run(1_000);
      late.abort();
      const error = await expectFailure(cluster, second);
      expect(error.code).toBe("OUTCOME_UNKNOWN");
      expect(error.requestId).not.toBe(null);
    });

    it("refuses what no record can hold", async () => {
      const { cluster, client } = await createClient(1, null);
      expect((await expectFailure(cluster, client.send(new Uint8Array(1_048_577)))).code).toBe(
        "INVALID_ARGUMENT",
      );
      expect((await expectFailure(cluster, client.send([]))).code).toBe("INVALID_ARGUMENT");
    });
  });
});

it("a call that is given up long before its time is over knows why it waited", async () => {
  const { cluster, client } = await createClient(3, null);
  for (const id of [2, 3]) cluster.node(id).alive = false;
  const sent = client.send("x", { timeoutMs: 60_000 });
  cluster.time.after(3_000, () => void client.close());
  expect((await expectFailure(cluster, sent)).message).toContain("but nodes 2 and 3 are not");
});

it("a call that is not over yet says for whom it waits, and for nobody who is heard", async () => {
  const { cluster, client } = await createClient(3, null);
  for (const node of cluster.nodes.values()) node.alive = false;
  const diagnose = (id: number | null) =>
    cluster.time.settled(client.diagnoseDelay(id, 1_200).then((reason) => reason?.summary ?? null));
  const sent = client.send("x", { timeoutMs: 60_000 });
  await cluster.time.run(1_200);
  expect(await diagnose(null)).toBe('no node of cluster "raft" has responded yet');
  cluster.node(1).alive = true;
  await cluster.time.run(1_200);
  expect(await diagnose(null)).toBe(
    "no leader is reachable from this machine\nElecting a leader requires a quorum of 2 out of 3 voters. Node 1 is reachable, but nodes 2 and 3 are not. If the network is partitioned, the unreachable nodes may still have a leader and accept writes.",
  );
  expect(await diagnose(2)).toMatch(/^node 2 has not/);
  cluster.node(2).alive = true;
  cluster.elect(2);
  await cluster.time.settled(sent);
  expect(await diagnose(null)).toBe(null);
});

// ---------------------------------------------------------------------------------------------
// Large entries: what is on its way, or waits for its turn there, is not sent beside itself.

const LARGE_ENTRY = new Uint8Array(300_000);

/** When a large request leaves for a leader that answers no append; it is heard until `responsiveMs`,
 *  and the request has not arrived whole before `uploadMs`. */
async function largeRequestAttemptTimes(
  uploadMs: number,
  responsiveMs: number,
): Promise<readonly number[]> {
  const { cluster, client } = await createClientWithEntry("found");
  const startMs = cluster.time.nowMs;
  const elapsedMs = (): number => cluster.time.nowMs - startMs;
  const sent: number[] = [];
  cluster.answer("append", () => {
    sent.push(elapsedMs());
    return "silence";
  });
  cluster.isSending = () => elapsedMs() < uploadMs;
  void client.send(LARGE_ENTRY, { timeoutMs: 60_000 }).catch(() => undefined);
  while (elapsedMs() < 8_000) {
    if (elapsedMs() >= responsiveMs) cluster.node(1).reachesClient = false;
    else
      for (const connection of cluster.connections)
        Object.assign(connection, { lastContactMs: cluster.time.nowMs });
    await cluster.time.run(200);
  }
  return sent;
}

it("a large request that has not arrived whole at a living node is not sent again", async () => {
  expect(await largeRequestAttemptTimes(Infinity, Infinity)).toHaveLength(1);
});

it("a large request on its way is not sent through another node for a moment's silence", async () => {
  const { cluster, client } = await createClientWithEntry("found");
  await cluster.time.run(60);
  const before = cluster.requests.length;
  cluster.isSending = () => true;
  cluster.node(1).receivesFromClient = false;
  void client.send(LARGE_ENTRY).catch(() => undefined);
  await cluster.time.run(900);
  expect(cluster.requests.slice(before).filter(({ hops }) => hops > 0)).toEqual([]);
});

it("and has the time of an answer once it has arrived, before it is sent again", async () => {
  const [, second] = await largeRequestAttemptTimes(5_000, Infinity);
  expect(second).toBeGreaterThan(5_200);
});

it("but goes again when nothing is heard of that node any more", async () => {
  expect((await largeRequestAttemptTimes(Infinity, 0)).length).toBeGreaterThan(1);
});
