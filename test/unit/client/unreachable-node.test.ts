/** Tests how a long-lived client handles writes when the nodes that it knows stop responding. */

import { describe, expect, it } from "vitest";
import {
  createClient,
  createClientWithEntry,
  expectFailure,
} from "../../support/client/connect-client.ts";

describe("RaftClient when nodes stop responding", () => {
  it("fails writes with UNREACHABLE if all nodes have announced their shutdown", async () => {
    const { cluster, client } = await createClientWithEntry("before");
    for (const id of [1, 2, 3]) cluster.stop(id);
    expect((await expectFailure(cluster, client.send("after"))).code).toBe("UNREACHABLE");
    expect((await expectFailure(cluster, client.trim(1))).code).toBe("UNREACHABLE");
  });

  it("fails the first write after all nodes crash with OUTCOME_UNKNOWN, and the next write with UNREACHABLE", async () => {
    const { cluster, client } = await createClientWithEntry("before");
    for (const id of [1, 2, 3]) cluster.kill(id);
    const first = await expectFailure(cluster, client.send("first"));
    expect(first.code).toBe("OUTCOME_UNKNOWN");
    expect(first.message).toMatch(
      /^outcome unknown: the entry was sent to node 1, which stopped responding/,
    );
    expect((await expectFailure(cluster, client.send("second"))).code).toBe("UNREACHABLE");
  });

  it("delays new writes while the leader is unresponsive, to avoid unknown outcomes", async () => {
    const { cluster, client } = await createClient(1);
    await cluster.time.settled(client.send("before"));
    cluster.node(1).reachesClient = false;
    await expectFailure(cluster, client.send("unknown"));
    // The leader still receives requests, so it would append this entry if it were sent.
    expect((await expectFailure(cluster, client.send("not applied"))).code).toBe("UNREACHABLE");

    const sent = client.send("after");
    await cluster.time.run(1_500);
    cluster.requests.length = 0;
    cluster.node(1).reachesClient = true;
    await cluster.time.settled(sent);
    expect(cluster.time.nowMs - cluster.requests[0]!.atMs).toBeLessThan(20);
    expect(cluster.committed()).toEqual(["before", "unknown", "after"]);
  });

  it("sends a waiting write to the new leader as soon as a node announces that leader", async () => {
    const { cluster, client } = await createClientWithEntry("before");
    cluster.stop(1);
    const sent = client.send("after");
    await cluster.time.run(300);
    cluster.elect(2);
    const electedMs = cluster.time.nowMs;
    cluster.pushLeaderHint(3);
    await cluster.time.settled(sent);
    expect(cluster.time.nowMs - electedMs).toBeLessThan(10);
  });
});
