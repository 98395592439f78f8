/** Tests `RaftClient.send`: batching, routing to the leader, and the errors of failed calls. */

import { describe, expect, it } from "vitest";
import { MAX_ENTRIES_PER_RECORD } from "../../../src/base/limits.ts";
import type { AppendResult } from "../../../src/client/types.ts";
import { InterceptedCluster, MAX_SESSIONS } from "../../support/client/intercepted-cluster.ts";
import { rejectionOf } from "../../support/client/sample-messages.ts";
import {
  createClient,
  createClientWithEntry,
  expectFailure,
} from "../../support/client/connect-client.ts";

/**
 * Creates a three-node cluster whose leader, node `id`, cannot exchange messages with the client.
 */
async function clusterWithUnreachableLeader(id: number): Promise<InterceptedCluster> {
  const cluster = new InterceptedCluster(3);
  await cluster.bootstrap(id);
  cluster.cutRequestsTo(id);
  cluster.cutResponsesFrom(id);
  return cluster;
}

/** Returns a leader hint that names node `id`. */
const hintOf = (id: number, term: number) => ({ id, term, address: null });

describe("RaftClient.send", () => {
  it("stores all entries of one call together in a single log record", async () => {
    const { cluster, client } = await createClient();
    const result = await cluster.settled(client.send(["a", "", "c"]));
    expect(result).toMatchObject({ index: 2, count: 3 });
    expect(cluster.committedRecords()).toHaveLength(2);
  });

  it("does not split a call that has more entries than a batch of several calls", async () => {
    const { cluster, client } = await createClient();
    const longest = Array.from({ length: MAX_ENTRIES_PER_RECORD }, () => "x");
    await cluster.settled(Promise.all([client.send("a"), client.send(longest), client.send("b")]));
    const counts = cluster.committedRecords().map(({ texts }) => texts.length);
    expect(counts).toEqual([0, 1, MAX_ENTRIES_PER_RECORD, 1]);
  });

  it("batches concurrent calls in call order, with at most four requests in flight", async () => {
    const { cluster, client } = await createClientWithEntry("warm");
    cluster.confirmationDelayMs = 1_000;
    const all: Promise<AppendResult>[] = [];
    for (let i = 0; i < 5_000; i++) all.push(client.send(`${i}`));
    await cluster.runFor(50);
    const sequences = new Set(
      cluster.requests.map(({ request }) =>
        request.type === "append" ? request.firstSequence : 0,
      ),
    );
    expect(sequences.size).toBeLessThanOrEqual(2 + 4);
    const results = await cluster.settled(Promise.all(all));
    expect(results.map(({ index }) => index)).toEqual(results.map((_, i) => 3 + i));
    expect(cluster.committed().slice(1)).toEqual(results.map((_, i) => `${i}`));
    expect(cluster.committedRecords().length).toBe(2 + 5);
  });

  it.each([0, 1, 2])(
    "appends through a follower if the client cannot reach the leader (isolated follower, 0 for none: %i)",
    async (isolatedId) => {
      const cluster = await clusterWithUnreachableLeader(3);
      cluster.intercept("append", (_, node) =>
        node === isolatedId ? rejectionOf("no leader") : undefined,
      );
      const client = await cluster.connect();
      await cluster.settled(client.send("forwarded"), isolatedId === 0 ? 700 : 1_000);
      const appends = cluster.requestsOf("append");
      expect(new Set(appends.map(({ hops }) => hops))).toEqual(new Set([1]));
      expect(cluster.committed()).toEqual(["forwarded"]);
    },
  );

  it("backs off instead of looping if two nodes name each other as the leader", async () => {
    const { cluster, client } = await createClient(2);
    const otherNode = (node: number) => ({ leader: hintOf(3 - node, 5) });
    cluster.alter("leader", (_, node) => otherNode(node));
    cluster.intercept("append", (_, node) => rejectionOf("not leader", "", otherNode(node)));
    const error = await expectFailure(cluster, client.send("x", { timeoutMs: 2_000 }));
    // The code depends on whether the client believes one of the hints at the deadline.
    expect(["NO_RESPONSE", "NO_LEADER"]).toContain(error.code);
    expect(cluster.requestsOf("append").length).toBeLessThan(60);
  });

  it("prefers the leader hint of a newer term to hints of an older term", async () => {
    const cluster = new InterceptedCluster(3);
    await cluster.bootstrap(1);
    await cluster.elect(2);
    cluster.alter("leader", (_, node) => (node === 2 ? {} : { leader: hintOf(1, 1) }));
    const client = await cluster.connect();
    await cluster.settled(client.send("x"));
    expect(cluster.committed()).toEqual(["x"]);
  });

  describe("errors and outcomes", () => {
    it.each<[("status" | "leader")[], string]>([
      [[], "the leader, node 3, did not respond within 20 ms"],
      [["status"], "the leader, node 3, did not respond within 20 ms"],
      [["status", "leader"], "the timeout of 20 ms was too short to find the leader"],
    ])(
      "reports NO_RESPONSE, not NO_LEADER, if the timeout is too short to reach the leader (ignored requests: %j)",
      async (ignoredTypes, reason) => {
        const cluster = new InterceptedCluster(3);
        await cluster.bootstrap(3);
        cluster.cutResponsesFrom(3);
        for (const type of ignoredTypes) cluster.intercept(type, () => "drop");
        const client = await cluster.connect();
        const error = await expectFailure(cluster, client.send("x", { timeoutMs: 20 }));
        const message = `the entry was not appended: ${reason} (nodes 1 and 2 are reachable)\nIt is safe to retry.`;
        expect([error.code, error.message]).toEqual(["NO_RESPONSE", message]);
      },
    );

    it("reports an unknown outcome if an append sent through a follower gets no response", async () => {
      const cluster = await clusterWithUnreachableLeader(3);
      cluster.intercept("append", () => "drop");
      const client = await cluster.connect();
      const error = await expectFailure(cluster, client.send("x", { timeoutMs: 2_000 }));
      expect(error.code).toBe("OUTCOME_UNKNOWN");
    });

    it("fails with REQUEST_ID_EXPIRED if a retry belongs to an evicted session", async () => {
      const { cluster, client } = await createClientWithEntry("first");
      const { clientId } = cluster.requestsOf("append")[0]!.request;
      await cluster.openSessions();
      const requestId = `${clientId.slice(0, 16)}-1-1`;
      const error = await expectFailure(cluster, client.send("first", { requestId }));
      expect(error.code).toBe("REQUEST_ID_EXPIRED");
      expect(cluster.committed()).toEqual(["first"]);
    });

    it("starts a new session automatically if the idle client's session was evicted", async () => {
      const { cluster, client } = await createClientWithEntry("first");
      await cluster.openSessions();
      await cluster.settled(client.send("second"));
      await cluster.openSessions(2 * MAX_SESSIONS);
      await cluster.settled(client.send("third", { ifLast: cluster.leader.log.lastIndex }));
      expect(cluster.committed()).toEqual(["first", "second", "third"]);
    });

    it('never appends an entry after reporting its failure as "safe to retry"', async () => {
      const { cluster, client } = await createClient(1);
      await cluster.settled(client.send("0"));
      cluster.intercept("append", () => rejectionOf("busy"));
      const short = client.send("short", { timeoutMs: 500 });
      const long = client.send("long", { timeoutMs: 5_000 });
      const error = await expectFailure(cluster, short);
      expect(error.code).toBe("BUSY");
      cluster.stopIntercepting();
      await cluster.settled(long);
      await cluster.settled(client.send("after"));
      expect(cluster.committed()).toEqual(["0", "long", "after"]);
    });

    it.each([
      ["in the same request", 0],
      ["in the next request", 1],
    ])(
      "completes a later call after an earlier call times out, and appends each entry once (later entry sent %s)",
      async (_, pauseMs) => {
        const { cluster, client } = await createClient(1);
        await cluster.settled(client.send("0"));
        cluster.cutResponsesFrom(1);
        const shortCall = client.send("a", { timeoutMs: 500 });
        if (pauseMs > 0) await cluster.runFor(pauseMs);
        const longCall = client.send("b", { timeoutMs: 10_000 });
        expect((await expectFailure(cluster, shortCall)).code).toBe("OUTCOME_UNKNOWN");
        await cluster.runFor(100);
        cluster.network.healAll();
        expect(await cluster.settled(longCall)).toMatchObject({ index: 4 });
        await cluster.settled(client.send("c"));
        expect(cluster.committed()).toEqual(["0", "a", "b", "c"]);
      },
    );

    it("reports ABORTED if aborted before the request is sent, and OUTCOME_UNKNOWN if aborted afterward", async () => {
      const { cluster, client } = await createClient();
      await cluster.loseLeader();
      const early = new AbortController();
      const first = client.send("x", { signal: early.signal });
      await cluster.runFor(50);
      early.abort();
      expect((await expectFailure(cluster, first)).code).toBe("ABORTED");
      await cluster.elect(1);
      cluster.confirmationDelayMs = 10_000;
      const late = new AbortController();
      const second = client.send("y", { signal: late.signal });
      await cluster.runFor(1_000);
      late.abort();
      const error = await expectFailure(cluster, second);
      expect(error.code).toBe("OUTCOME_UNKNOWN");
      expect(error.requestId).not.toBe(null);
    });

    it("fails a pending call with a list of the unreachable nodes when the client closes", async () => {
      const { cluster, client } = await createClient();
      for (const id of [2, 3]) cluster.machine(id).kill();
      await cluster.loseLeader();
      const sent = client.send("x", { timeoutMs: 60_000 });
      cluster.after(3_000, () => void client.close());
      expect((await expectFailure(cluster, sent)).message).toContain(
        "Nodes 2 and 3 have not responded",
      );
    });

    it("rejects an oversized entry and an empty list of entries", async () => {
      const { cluster, client } = await createClient(1);
      expect((await expectFailure(cluster, client.send(new Uint8Array(2_097_153)))).code).toBe(
        "INVALID_ARGUMENT",
      );
      expect((await expectFailure(cluster, client.send([]))).code).toBe("INVALID_ARGUMENT");
    });
  });
});

describe("RaftClient.diagnoseDelay", () => {
  it("tells the caller which unreachable nodes are delaying a call", async () => {
    const { cluster, client } = await createClient();
    for (const id of [2, 3]) cluster.machine(id).kill();
    cluster.cutResponsesFrom(1);
    const diagnose = (id: number | null) =>
      cluster.settled(client.diagnoseDelay(id, 1_200).then((reason) => reason?.summary ?? null));
    const sent = client.send("x", { timeoutMs: 60_000 });
    await cluster.runFor(1_200);
    expect(await diagnose(null)).toBe('no node of cluster "sim" has responded yet');
    cluster.network.healAll();
    await cluster.runFor(1_200);
    expect(await diagnose(null)).toBe("no leader is reachable from this machine");
    expect(await diagnose(2)).toMatch(/^node 2 has not/);
    cluster.machine(2).start();
    await cluster.elect(2);
    await cluster.settled(sent);
    expect(await diagnose(null)).toBe(null);
  });
});
