/**
 * Tests `RaftClient.send` with the `requestId` option, which makes a retry safe across processes.
 */

import { describe, expect, it } from "vitest";
import { MAX_SESSIONS } from "../../support/client/intercepted-cluster.ts";
import {
  createClient,
  createClientWithEntry,
  expectFailure,
} from "../../support/client/connect-client.ts";

const CUSTOM_ID = { requestId: "order 66" };

describe("RaftClient.send with a request ID", () => {
  it("appends the entry only once if two clients use the same request ID", async () => {
    const { cluster, client } = await createClient();
    expect(await cluster.settled(client.send("x", CUSTOM_ID))).toMatchObject({
      duplicate: false,
    });
    const other = await cluster.connect();
    expect(await cluster.settled(other.send("x", CUSTOM_ID))).toMatchObject({
      index: 2,
      duplicate: true,
    });
    expect(cluster.committed()).toEqual(["x"]);
  });

  it("accepts an ID of 1,024 characters, and appends nothing with a longer one", async () => {
    const { cluster, client } = await createClient();
    const requestId = "i".repeat(1_024);
    await cluster.settled(client.send("x", { requestId }));
    const error = await expectFailure(cluster, client.send("y", { requestId: `${requestId}i` }));
    expect(error.code).toBe("INVALID_ARGUMENT");
    expect(error.message).toContain("at most 1024 characters");
    expect(cluster.committed()).toEqual(["x"]);
  });

  it("appends no duplicate when the caller retries after an unknown outcome", async () => {
    const { cluster, client } = await createClient();
    cluster.confirmationDelayMs = 60_000;
    const error = await expectFailure(cluster, client.send("x", { ...CUSTOM_ID, timeoutMs: 300 }));
    expect(error.code).toBe("OUTCOME_UNKNOWN");
    expect(error.requestId).toBe(CUSTOM_ID.requestId);
    cluster.confirmationDelayMs = 0;
    const other = await cluster.connect();
    const requestId = error.requestId ?? "";
    await cluster.settled(other.send("x", { requestId }));
    expect(cluster.committed()).toEqual(["x"]);
  });

  it.each([
    ["custom request ID", true],
    ["generated request ID", false],
  ])(
    "warns that an earlier attempt may have succeeded if a retry finds no leader (%s)",
    async (_, isCustomId) => {
      const { cluster, client } = await createClient();
      cluster.confirmationDelayMs = 2_000;
      const first = { ...(isCustomId && CUSTOM_ID), timeoutMs: 300 };
      const { requestId } = await expectFailure(cluster, client.send("x", first));
      const options = { requestId: requestId ?? "", timeoutMs: 300 };
      await cluster.loseLeader();
      const other = await cluster.connect();
      const error = await expectFailure(cluster, other.send("x", options));
      expect([error.code, error.requestId]).toEqual(["NO_LEADER", requestId]);
      expect(error.message).toMatch(
        /^the entry was not appended by this attempt: .*no leader[^]*\nIt is safe to retry with the same request ID\. .* an earlier attempt may have succeeded\.$/,
      );
      for (const machine of cluster.machines.values()) machine.kill();
      const unreachableError = await expectFailure(
        cluster,
        other.send("x", { ...options, timeoutMs: 3_000 }),
      );
      expect([unreachableError.code, unreachableError.requestId]).toEqual([
        "UNREACHABLE",
        requestId,
      ]);
      for (const machine of cluster.machines.values()) machine.start();
      await cluster.elect(2);
      await cluster.runFor(5_000);
      expect(cluster.committed()).toEqual(["x"]);
    },
  );

  it("fails with REQUEST_ID_EXPIRED and appends no duplicate if the ID is forgotten during the call", async () => {
    const { cluster, client } = await createClient();
    cluster.confirmationDelayMs = 600_000;
    const sent = client.send("x", { ...CUSTOM_ID, timeoutMs: 100_000 });
    // The call fails before the test awaits it.
    sent.catch(() => {});
    await cluster.runFor(20);
    await cluster.openSessions();
    for (let second = 0; second < 61; second++) {
      await cluster.runFor(1_000);
      await cluster.openSessions(1);
    }
    const error = await expectFailure(cluster, sent);
    expect(error.code, error.message).toBe("REQUEST_ID_EXPIRED");
    expect(error.message).toContain("Check the log before you retry");
    expect(cluster.committed()).toEqual(["x"]);
  });

  it("accepts a new request ID even if the cluster has evicted old sessions while the client was idle", async () => {
    const { cluster, client } = await createClientWithEntry("first");
    await cluster.openSessions(2 * MAX_SESSIONS);
    await cluster.settled(client.send("x", CUSTOM_ID));
    expect(cluster.committed()).toEqual(["first", "x"]);
  });

  it("sends few queries while it waits for a new cluster to become ready", async () => {
    const { cluster, client } = await createClient();
    // A new leader reports the commit index 0 until it has committed its first entry.
    const readyMs = cluster.nowMs + 300;
    cluster.alter("leader", () => (cluster.nowMs < readyMs ? { commitIndex: 0 } : {}));
    const sent = client.send("x", CUSTOM_ID);
    await cluster.runFor(250);
    const queryCount = cluster.requestsOf("leader").length;
    expect(queryCount).toBeGreaterThan(3);
    expect(queryCount).toBeLessThan(20);
    expect(cluster.committed()).toEqual([]);
    await cluster.settled(sent);
    expect(cluster.committed()).toEqual(["x"]);
  });
});
