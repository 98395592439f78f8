/** Requests under a name of the user's own, against scripted nodes on virtual time. */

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

describe("a name of the user's own", () => {
  it("is added once, in whichever process", async () => {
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

  it("is what an unknown outcome tells to repeat, and the repetition finishes it once", async () => {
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
    ["a name", true],
    ["a printed id", false],
  ])(
    "that was not sent again is not called absent: an earlier call may have added it (%s)",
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

  it("never enters again by a late copy of one call, when it was forgotten meanwhile", async () => {
    const { cluster, client } = await createClient();
    cluster.commitDelayMs = 60_000;
    const sent = client.send("x", { ...CUSTOM_ID, timeoutMs: 5_000 });
    await cluster.time.run(20);
    const at = cluster.log.lastIndex;
    const { clientId } = parseRequestId(CUSTOM_ID.requestId);
    expect(cluster.log.headers.at(-1)?.clientId).toBe(clientId);
    cluster.log.evictedSessions.add(clientId);
    cluster.log.evictedUpTo = at;
    cluster.log.commitIndex = at;
    const error = await expectFailure(cluster, sent);
    expect(error.code).toBe("REQUEST_ID_EXPIRED");
    expect(error.message).toContain("Check the log before you retry");
    expect(cluster.log.lastIndex).toBe(at);
  });

  it("is born anew where nothing of it is open and all that was heard is too old", async () => {
    const { cluster, client } = await createClientWithEntry("first");
    for (let at = 0; at < 20; at++) cluster.log.appendNoop();
    cluster.log.commitIndex = cluster.log.lastIndex;
    cluster.log.evictedUpTo = cluster.log.lastIndex;
    await cluster.time.settled(client.send("x", CUSTOM_ID));
    expect(cluster.committed()).toEqual(["first", "x"]);
  });

  it("waits for a session start where nobody knows of anything committed, and asks 50 times a second at most", async () => {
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
