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
    for (const id of [1, 2, 3]) cluster.machine(id).stop();
    await cluster.runFor(5_000, () =>
      [...cluster.machines.values()].every(({ running }) => !running),
    );
    await cluster.runFor(1);
    expect((await expectFailure(cluster, client.send("after"))).code).toBe("UNREACHABLE");
    expect((await expectFailure(cluster, client.trim(1))).code).toBe("UNREACHABLE");
  });

  it("fails the first write after all nodes crash with OUTCOME_UNKNOWN, and the next write with UNREACHABLE", async () => {
    const { cluster, client } = await createClientWithEntry("before");
    for (const id of [1, 2, 3]) cluster.machine(id).kill();
    const first = await expectFailure(cluster, client.send("first"));
    expect(first.code).toBe("OUTCOME_UNKNOWN");
    expect(first.message).toMatch(
      /^outcome unknown: the entry was sent to node 1, which stopped responding/,
    );
    expect((await expectFailure(cluster, client.send("second"))).code).toBe("UNREACHABLE");
  });

  it("delays new writes while the leader is unresponsive, to avoid unknown outcomes", async () => {
    const { cluster, client } = await createClient(1);
    await cluster.settled(client.send("before"));
    cluster.cutResponsesFrom(1);
    await expectFailure(cluster, client.send("unknown"));
    // The leader still receives requests, so it would append this entry if it were sent.
    expect((await expectFailure(cluster, client.send("not applied"))).code).toBe("UNREACHABLE");

    const sent = client.send("after");
    await cluster.runFor(1_500);
    cluster.requests.length = 0;
    cluster.network.healAll();
    await cluster.settled(sent);
    expect(cluster.nowMs - cluster.requests[0]!.atMs).toBeLessThan(20);
    expect(cluster.committed()).toEqual(["before", "unknown", "after"]);
  });

  it("sends a waiting write to the new leader as soon as a node announces that leader", async () => {
    const { cluster, client } = await createClientWithEntry("before");
    cluster.isolateNodes();
    cluster.machine(1).stop();
    await cluster.runFor(5_000, () => !cluster.machine(1).running);
    const sent = client.send("after");
    await cluster.runFor(300);
    await cluster.elect(2);
    const electedMs = cluster.nowMs;
    await cluster.settled(sent);
    expect(cluster.nowMs - electedMs).toBeLessThan(10);
  });
});
