/**
 * Tests `RaftClient.send` with the `requestId` option, which makes a retry safe across processes.
 */

import { describe, expect, it } from "vitest";
import { parseRequestId } from "../../../src/client/request-id.ts";
import { FakeCluster } from "../../support/client/fake-cluster.ts";
import {
  connectClient,
  createClient,
  createClientWithEntry,
  expectFailure,
} from "../../support/client/connect-client.ts";

const CUSTOM_ID = { requestId: "order 66" };

describe("RaftClient.send with a request ID", () => {
  it("appends the entry only once if two clients use the same request ID", async () => {
    const { cluster, client } = await createClient();
    expect(await cluster.time.settled(client.send("x", CUSTOM_ID))).toMatchObject({
      duplicate: false,
    });
    const other = await connectClient(cluster);
    expect(await cluster.time.settled(other.send("x", CUSTOM_ID))).toMatchObject({
      index: 2,
      duplicate: true,
    });
    expect(cluster.committed()).toEqual(["x"]);
  });

  it("appends no duplicate when the caller retries after an unknown outcome", async () => {
    const { cluster, client } = await createClient();
    cluster.commitDelayMs = 60_000;
    const error = await expectFailure(cluster, client.send("x", { ...CUSTOM_ID, timeoutMs: 300 }));
    expect(error.code).toBe("OUTCOME_UNKNOWN");
    expect(error.requestId).toBe(CUSTOM_ID.requestId);
    cluster.commitDelayMs = 2;
    const other = await connectClient(cluster);
    const requestId = error.requestId ?? "";
    await cluster.time.settled(other.send("x", { requestId }));
    expect(cluster.committed()).toEqual(["x"]);
  });

  it.each([
    ["custom request ID", true],
    ["generated request ID", false],
  ])(
    "warns that an earlier attempt may have succeeded if a retry finds no leader (%s)",
    async (_, isCustomId) => {
      const { cluster, client } = await createClient();
      cluster.commitDelayMs = 2_000;
      const first = { ...(isCustomId && CUSTOM_ID), timeoutMs: 300 };
      const { requestId } = await expectFailure(cluster, client.send("x", first));
      const options = { requestId: requestId ?? "", timeoutMs: 300 };
      cluster.clearLeader();
      const other = await connectClient(cluster);
      const error = await expectFailure(cluster, other.send("x", options));
      expect([error.code, error.requestId]).toEqual(["NO_LEADER", requestId]);
      expect(error.message).toMatch(
        /^the entry was not appended by this attempt: .*no leader[^]*\nIt is safe to retry with the same request ID\. .* an earlier attempt may have succeeded\.$/,
      );
      for (const node of cluster.nodes.values()) node.alive = false;
      const unreachableError = await expectFailure(
        cluster,
        other.send("x", { ...options, timeoutMs: 3_000 }),
      );
      expect([unreachableError.code, unreachableError.requestId]).toEqual([
        "UNREACHABLE",
        requestId,
      ]);
      for (const node of cluster.nodes.values()) node.alive = true;
      cluster.elect(2);
      await cluster.time.run(5_000);
      expect(cluster.committed()).toEqual(["x"]);
    },
  );

  it("fails with REQUEST_ID_EXPIRED and appends no duplicate if the session is evicted during the call", async () => {
    const { cluster, client } = await createClient();
    cluster.commitDelayMs = 60_000;
    const sent = client.send("x", { ...CUSTOM_ID, timeoutMs: 5_000 });
    await cluster.time.run(20);
    const entryIndex = cluster.log.lastIndex;
    const { clientId } = parseRequestId(CUSTOM_ID.requestId);
    expect(cluster.log.headers.at(-1)?.clientId).toBe(clientId);
    cluster.log.evictedSessions.add(clientId);
    cluster.log.evictedUpTo = entryIndex;
    cluster.log.commitIndex = entryIndex;
    const error = await expectFailure(cluster, sent);
    expect(error.code).toBe("REQUEST_ID_EXPIRED");
    expect(error.message).toContain("Check the log before you retry");
    expect(cluster.log.lastIndex).toBe(entryIndex);
  });

  it("accepts a new request ID even if the cluster has evicted old sessions while the client was idle", async () => {
    const { cluster, client } = await createClientWithEntry("first");
    for (let i = 0; i < 20; i++) cluster.log.appendNoop();
    cluster.log.commitIndex = cluster.log.lastIndex;
    cluster.log.evictedUpTo = cluster.log.lastIndex;
    await cluster.time.settled(client.send("x", CUSTOM_ID));
    expect(cluster.committed()).toEqual(["first", "x"]);
  });

  it("sends few queries while it waits for a new cluster to become ready", async () => {
    const cluster = new FakeCluster(3);
    cluster.commitDelayMs = 300;
    cluster.elect(1);
    const client = await connectClient(cluster);
    const sent = client.send("x", CUSTOM_ID);
    await cluster.time.run(250);
    const queryCount = cluster.requests.filter(({ request }) => request.type === "leader").length;
    expect(queryCount).toBeGreaterThan(3);
    expect(queryCount).toBeLessThan(20);
    expect(cluster.committed()).toEqual([]);
    await cluster.time.settled(sent);
    expect(cluster.committed()).toEqual(["x"]);
  });
});
