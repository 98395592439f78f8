/** Requests under a name of the user's own, against scripted nodes on virtual time. */

import { describe, expect, it } from "vitest";
import { parseRequestId } from "../../../src/client/request-id.ts";
import {
  connect,
  connected,
  connectedWith,
  failure,
  FakeCluster,
} from "../../support/client/fake-cluster.ts";

const NAME = { requestId: "order 66" };

describe("a name of the user's own", () => {
  it("is added once, in whichever process", async () => {
    const { cluster, client } = await connected();
    expect(await cluster.time.settled(client.send("x", NAME))).toMatchObject({ duplicate: false });
    const other = await connect(cluster);
    expect(await cluster.time.settled(other.send("x", NAME))).toMatchObject({
      index: 2,
      duplicate: true,
    });
    expect(cluster.committed()).toEqual(["x"]);
  });

  it("is what an unknown outcome tells to repeat, and the repetition finishes it once", async () => {
    const { cluster, client } = await connected();
    cluster.commitMs = 60_000;
    const error = await failure(cluster, client.send("x", { ...NAME, timeoutMs: 300 }));
    expect(error.code).toBe("OUTCOME_UNKNOWN");
    expect(error.requestId).toBe(NAME.requestId);
    cluster.commitMs = 2;
    const other = await connect(cluster);
    const requestId = error.requestId ?? "";
    await cluster.time.settled(other.send("x", { requestId }));
    expect(cluster.committed()).toEqual(["x"]);
  });

  it.each([
    ["a name", true],
    ["a printed id", false],
  ])(
    "that was not sent again is not called absent: an earlier call may have added it (%s)",
    async (_, isOwn) => {
      const { cluster, client } = await connected();
      cluster.commitMs = 2_000;
      const first = { ...(isOwn && NAME), timeoutMs: 300 };
      const { requestId } = await failure(cluster, client.send("x", first));
      const options = { requestId: requestId ?? "", timeoutMs: 300 };
      cluster.noLeader();
      const other = await connect(cluster);
      const error = await failure(cluster, other.send("x", options));
      expect([error.code, error.requestId]).toEqual(["NO_LEADER", requestId]);
      expect(error.message).toMatch(
        /^the entry was not appended by this attempt: .*no leader[^]*\nIt is safe to retry with the same request ID\. .* an earlier attempt may have succeeded\.$/,
      );
      for (const node of cluster.nodes.values()) node.alive = false;
      const alone = await failure(cluster, other.send("x", { ...options, timeoutMs: 3_000 }));
      expect([alone.code, alone.requestId]).toEqual(["UNREACHABLE", requestId]);
      for (const node of cluster.nodes.values()) node.alive = true;
      cluster.elect(2);
      await cluster.time.run(5_000);
      expect(cluster.committed()).toEqual(["x"]);
    },
  );

  it("never enters again by a late copy of one call, when it was forgotten meanwhile", async () => {
    const { cluster, client } = await connected();
    cluster.commitMs = 60_000;
    const sent = client.send("x", { ...NAME, timeoutMs: 5_000 });
    await cluster.time.run(20);
    const at = cluster.host.lastIndex;
    const { clientId } = parseRequestId(NAME.requestId);
    expect(cluster.host.headers.at(-1)?.clientId).toBe(clientId);
    cluster.host.evictedSessions.add(clientId);
    cluster.host.evictedUpTo = at;
    cluster.host.commitIndex = at;
    const error = await failure(cluster, sent);
    expect(error.code).toBe("REQUEST_ID_EXPIRED");
    expect(error.message).toContain("Check the log before you retry");
    expect(cluster.host.lastIndex).toBe(at);
  });

  it("is born anew where nothing of it is open and all that was heard is too old", async () => {
    const { cluster, client } = await connectedWith("first");
    for (let at = 0; at < 20; at++) cluster.host.appendNoop();
    cluster.host.commitIndex = cluster.host.lastIndex;
    cluster.host.evictedUpTo = cluster.host.lastIndex;
    await cluster.time.settled(client.send("x", NAME));
    expect(cluster.committed()).toEqual(["first", "x"]);
  });

  it("waits for a session start where nobody knows of anything committed, and asks 50 times a second at most", async () => {
    const cluster = new FakeCluster(3);
    cluster.commitMs = 300;
    cluster.elect(1);
    const client = await connect(cluster);
    const sent = client.send("x", NAME);
    await cluster.time.run(250);
    const asked = cluster.requests.filter(({ request }) => request.type === "leader").length;
    expect(asked).toBeGreaterThan(3);
    expect(asked).toBeLessThan(20);
    expect(cluster.committed()).toEqual([]);
    await cluster.time.settled(sent);
    expect(cluster.committed()).toEqual(["x"]);
  });
});
