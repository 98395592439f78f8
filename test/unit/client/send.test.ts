/** Tests `RaftClient.send`: batching, routing to the leader, and the errors of failed calls. */

import { describe, expect, it } from "vitest";
import type { AppendResult } from "../../../src/client/types.ts";
import { RECORD_KIND } from "../../../src/network/protocol/record.ts";
import { FakeCluster } from "../../support/client/fake-cluster.ts";
import { rejectionOf } from "../../support/client/sample-messages.ts";
import {
  connectClient,
  createClient,
  createClientWithEntry,
  expectFailure,
} from "../../support/client/connect-client.ts";

/**
 * Creates a three-node cluster whose leader, node `id`, cannot exchange messages with the client.
 */
function clusterWithUnreachableLeader(id: number): FakeCluster {
  const cluster = new FakeCluster(3);
  cluster.elect(id);
  Object.assign(cluster.node(id), { receivesFromClient: false, reachesClient: false });
  return cluster;
}

describe("RaftClient.send", () => {
  it("stores all entries of one call together in a single log record", async () => {
    const { cluster, client } = await createClient();
    const result = await cluster.time.settled(client.send(["a", "", "c"]));
    expect(result).toMatchObject({ index: 2, count: 3 });
    expect(cluster.log.headers).toHaveLength(2);
  });

  it("batches concurrent calls in call order, with at most four requests in flight", async () => {
    const { cluster, client } = await createClientWithEntry("warm");
    cluster.commitDelayMs = 1_000;
    const all: Promise<AppendResult>[] = [];
    for (let i = 0; i < 5_000; i++) all.push(client.send(`${i}`));
    await cluster.time.run(50);
    const sequences = new Set(
      cluster.requests.map(({ request }) =>
        request.type === "append" ? request.firstSequence : 0,
      ),
    );
    expect(sequences.size).toBeLessThanOrEqual(2 + 4);
    const results = await cluster.time.settled(Promise.all(all));
    expect(results.map(({ index }) => index)).toEqual(results.map((_, i) => 3 + i));
    expect(cluster.committed().slice(1)).toEqual(results.map((_, i) => `${i}`));
    expect(cluster.log.headers.length).toBe(2 + 5);
  });

  it.each([0, 1, 2])(
    "appends through a follower if the client cannot reach the leader (isolated follower, 0 for none: %i)",
    async (isolatedId) => {
      const cluster = clusterWithUnreachableLeader(3);
      if (isolatedId > 0) cluster.intercept("append", () => rejectionOf("no leader"), isolatedId);
      const client = await connectClient(cluster);
      await cluster.time.settled(client.send("forwarded"));
      expect(cluster.time.nowMs).toBeLessThan(isolatedId === 0 ? 700 : 1_000);
      const appends = cluster.requests.filter(({ request }) => request.type === "append");
      expect(new Set(appends.map(({ hops }) => hops))).toEqual(new Set([1]));
      expect(cluster.committed()).toEqual(["forwarded"]);
    },
  );

  it("backs off instead of looping if two nodes name each other as the leader", async () => {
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

  it("prefers the leader hint of a newer term to hints of an older term", async () => {
    const cluster = new FakeCluster(3);
    cluster.elect(1);
    cluster.elect(2);
    cluster.node(1).leader = { id: 1, term: 2, address: cluster.node(1).address };
    cluster.node(3).leader = { id: 1, term: 2, address: cluster.node(1).address };
    const client = await connectClient(cluster);
    await cluster.time.settled(client.send("x"));
    expect(cluster.committed()).toEqual(["x"]);
  });

  describe("errors and outcomes", () => {
    it.each([
      [[], "the leader, node 3, did not respond within 20 ms"],
      [["status"], "the leader, node 3, did not respond within 20 ms"],
      [["status", "leader"], "the timeout of 20 ms was too short to find the leader"],
    ])(
      "reports NO_RESPONSE, not NO_LEADER, if the timeout is too short to reach the leader (ignored requests: %j)",
      async (ignoredTypes, reason) => {
        const cluster = new FakeCluster(3);
        cluster.elect(3);
        cluster.node(3).reachesClient = false;
        for (const node of cluster.nodes.values())
          node.script = ({ type }) => (ignoredTypes.includes(type) ? "drop" : undefined);
        const client = await connectClient(cluster);
        const error = await expectFailure(cluster, client.send("x", { timeoutMs: 20 }));
        const message = `the entry was not appended: ${reason} (nodes 1 and 2 are reachable)\nIt is safe to retry.`;
        expect([error.code, error.message]).toEqual(["NO_RESPONSE", message]);
      },
    );

    it("reports an unknown outcome if an append sent through a follower gets no response", async () => {
      const cluster = clusterWithUnreachableLeader(3);
      cluster.intercept("append", () => "drop");
      const client = await connectClient(cluster);
      const error = await expectFailure(cluster, client.send("x", { timeoutMs: 2_000 }));
      expect(error.code).toBe("OUTCOME_UNKNOWN");
    });

    it("fails with REQUEST_ID_EXPIRED if a retry belongs to an evicted session", async () => {
      const { cluster, client } = await createClientWithEntry("first");
      const { clientId = "" } = cluster.log.headers.at(-1) ?? {};
      cluster.evictSession(clientId, 2);
      const requestId = `${clientId.slice(0, 16)}-1-1`;
      const error = await expectFailure(cluster, client.send("first", { requestId }));
      expect(error.code).toBe("REQUEST_ID_EXPIRED");
      expect(cluster.committed()).toEqual(["first"]);
    });

    it("starts a new session automatically if the idle client's session was evicted", async () => {
      const { cluster, client } = await createClientWithEntry("first");
      const { clientId = "" } = cluster.log.headers.at(-1) ?? {};
      cluster.evictSession(clientId, 15);
      await cluster.time.settled(client.send("second"));
      cluster.log.evictedUpTo = cluster.log.lastIndex + 5;
      for (let i = 0; i < 20; i++) cluster.log.appendNoop();
      cluster.log.commitIndex = cluster.log.lastIndex;
      const last = cluster.log.headers.findLast(
        ({ kind }) => kind === RECORD_KIND.client,
      )?.lastIndex;
      await cluster.time.settled(client.send("third", { ifLast: last ?? 0 }));
      expect(cluster.committed()).toEqual(["first", "second", "third"]);
    });

    it('never appends an entry after reporting its failure as "safe to retry"', async () => {
      const { cluster, client } = await createClient(1);
      await cluster.time.settled(client.send("0"));
      cluster.intercept("append", () => rejectionOf("busy"));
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
      ["in the same request", 0],
      ["in the next request", 1],
    ])(
      "completes a later call after an earlier call times out, and appends each entry once (later entry sent %s)",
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

    it("reports ABORTED if aborted before the request is sent, and OUTCOME_UNKNOWN if aborted afterward", async () => {
      const { cluster, client } = await createClient(1, null);
      const early = new AbortController();
      const first = client.send("x", { signal: early.signal });
      await cluster.time.run(50);
      early.abort();
      expect((await expectFailure(cluster, first)).code).toBe("ABORTED");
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

    it("fails a pending call with a list of the unreachable nodes when the client closes", async () => {
      const { cluster, client } = await createClient(3, null);
      for (const id of [2, 3]) cluster.node(id).alive = false;
      const sent = client.send("x", { timeoutMs: 60_000 });
      cluster.time.after(3_000, () => void client.close());
      expect((await expectFailure(cluster, sent)).message).toContain(
        "Nodes 2 and 3 have not responded",
      );
    });

    it("rejects an oversized entry and an empty list of entries", async () => {
      const { cluster, client } = await createClient(1, null);
      expect((await expectFailure(cluster, client.send(new Uint8Array(2_097_153)))).code).toBe(
        "INVALID_ARGUMENT",
      );
      expect((await expectFailure(cluster, client.send([]))).code).toBe("INVALID_ARGUMENT");
    });
  });
});

describe("RaftClient.diagnoseDelay", () => {
  it("tells the caller which unreachable nodes are delaying a call", async () => {
    const { cluster, client } = await createClient(3, null);
    for (const node of cluster.nodes.values()) node.alive = false;
    const diagnose = (id: number | null) =>
      cluster.time.settled(
        client.diagnoseDelay(id, 1_200).then((reason) => reason?.summary ?? null),
      );
    const sent = client.send("x", { timeoutMs: 60_000 });
    await cluster.time.run(1_200);
    expect(await diagnose(null)).toBe('no node of cluster "raft" has responded yet');
    cluster.node(1).alive = true;
    await cluster.time.run(1_200);
    expect(await diagnose(null)).toBe("no leader is reachable from this machine");
    expect(await diagnose(2)).toMatch(/^node 2 has not/);
    cluster.node(2).alive = true;
    cluster.elect(2);
    await cluster.time.settled(sent);
    expect(await diagnose(null)).toBe(null);
  });
});
