/** Tests how quickly a client recovers from a leader change, and how many requests it sends. */

import { describe, expect, it } from "vitest";
import { RaftClient } from "../../../src/client/client.ts";
import type { ClientEnvironment } from "../../../src/client/environment.ts";
import type { DiscoveredNode } from "../../../src/network/discovery/discovered-nodes.ts";
import { FakeCluster } from "../../support/client/fake-cluster.ts";
import { KEY } from "../../support/client/sample-messages.ts";
import { createClientWithEntry } from "../../support/client/connect-client.ts";

/** Returns the session start index of the most recent append request. */
function lastSessionStartIndex({ requests }: FakeCluster): number | undefined {
  return requests
    .flatMap(({ request }) => (request.type === "append" ? [request.sessionStartIndex] : []))
    .at(-1);
}

/**
 * Starts an append while there is no leader, elects node 2, and has node 3 announce the result.
 * Checks that the append then completes within 10 ms.
 */
async function expectFastFailover(cluster: FakeCluster, client: RaftClient): Promise<void> {
  const sent = client.send("after");
  await cluster.time.run(300);
  cluster.elect(2);
  const electedMs = cluster.time.nowMs;
  cluster.pushLeaderHint(3);
  await cluster.time.settled(sent);
  expect(cluster.time.nowMs - electedMs).toBeLessThan(10);
  expect(cluster.committed()).toEqual(["before", "after"]);
}

describe("RaftClient with a pending append", () => {
  it.each([
    ["is unresponsive", 120, ["append"]],
    ["is unresponsive", 600, ["append", "leader"]],
    ["is unresponsive", 3_000, ["append", "leader"]],
    ["is slow", 3_000, ["append"]],
    ["is slow", 4_900, ["append", "status"]],
    ["is replaced by a slow leader", 900, ["append", "leader"]],
  ])(
    "sends no unnecessary queries while it waits for the result (leader %s, %i ms elapsed, expected requests: %j)",
    async (condition, elapsedMs, types) => {
      const { cluster, client } = await createClientWithEntry("before");
      const before = cluster.requests.length;
      cluster.commitDelayMs = 10_000;
      cluster.node(1).reachesClient = condition === "is slow";
      client.send("late").catch(() => {});
      if (condition.includes("replaced"))
        cluster.time.after(600, () => (cluster.elect(2), cluster.pushLeaderHint(3)));
      await cluster.time.run(elapsedMs);
      const requests = cluster.requests.slice(before).map(({ request }) => request.type);
      expect([...new Set(requests)]).toEqual(types);
    },
  );
});

describe("RaftClient when the leader fails or changes", () => {
  it("sends fewer than five requests per second while the cluster has no leader", async () => {
    const { cluster, client } = await createClientWithEntry("before");
    cluster.kill(1);
    for (const id of [2, 3]) cluster.node(id).leader = null;
    client.send("after", { timeoutMs: 60_000 }).catch(() => {});
    await cluster.time.run(2_000);
    const before = cluster.requests.length;
    await cluster.time.run(10_000);
    expect(cluster.requests.length - before).toBeLessThan(50);
  });

  it("completes a pending append through a follower within 100 ms if the newly elected leader is unreachable", async () => {
    const { cluster, client } = await createClientWithEntry("before");
    cluster.kill(1);
    for (const id of [2, 3]) cluster.node(id).leader = null;
    const sent = client.send("after", { timeoutMs: 60_000 });
    await cluster.time.run(2_000);
    cluster.node(2).receivesFromClient = false;
    await cluster.time.run(21_000);
    cluster.elect(2);
    cluster.pushLeaderHint(3);
    await cluster.time.settled(sent, 100);
  });

  it("resends a pending append immediately when a node announces the new leader", async () => {
    const { cluster, client } = await createClientWithEntry("before");
    cluster.kill(1);
    await expectFastFailover(cluster, client);
  });

  it("reconnects and resends a pending append immediately if the new leader is a restarted node", async () => {
    const { cluster, client } = await createClientWithEntry("before");
    cluster.kill(2);
    cluster.node(2).alive = true;
    cluster.kill(1);
    await expectFastFailover(cluster, client);
  });

  it("sends directly to the new leader, however long the old leader was unresponsive", async () => {
    for (let leaderlessMs = 60; leaderlessMs < 900; leaderlessMs += 60) {
      const { cluster, client } = await createClientWithEntry("before");
      cluster.kill(1);
      const sent = client.send("after");
      await cluster.time.run(leaderlessMs);
      cluster.elect(2);
      const before = cluster.requests.length;
      cluster.pushLeaderHint(3);
      await cluster.time.settled(sent);
      const first = cluster.requests
        .slice(before)
        .findLast((received) => received.request.type === "append");
      expect(first).toMatchObject({ node: 2, hops: 0 });
      await client.close();
    }
  });

  it.each([2, 3])(
    "forwards appends through the only reachable follower if the leader is unreachable (unreachable follower: %i)",
    async (unreachableId) => {
      const { cluster, client } = await createClientWithEntry("before");
      for (const id of [1, unreachableId]) cluster.node(id).receivesFromClient = false;
      const durationsMs: number[] = [];
      for (const entry of ["first", "second"]) {
        const startMs = cluster.time.nowMs;
        await cluster.time.settled(client.send(entry));
        durationsMs.push(cluster.time.nowMs - startMs);
      }
      expect(durationsMs[0]).toBeLessThan(1_000);
      expect(durationsMs[1]).toBeLessThan(150);
      expect(cluster.committed()).toEqual(["before", "first", "second"]);
    },
  );

  it("sends few status requests while the leader is reachable only through a follower", async () => {
    const { cluster, client } = await createClientWithEntry("before");
    cluster.node(1).receivesFromClient = false;
    for (let second = 0; second < 120; second++) {
      await cluster.time.settled(client.send("forwarded"));
      await cluster.time.run(1_000);
    }
    const requests = cluster.requests.filter(({ request }) => request.type === "status");
    expect(requests.filter(({ atMs }) => atMs > cluster.time.nowMs - 60_000).length).toBeLessThan(
      10,
    );
  });

  it("blames the slow new leader, not the former leader, in the error message when an append times out", async () => {
    const { cluster, client } = await createClientWithEntry("before");
    cluster.elect(2);
    cluster.commitDelayMs = 10_000;
    const sent = cluster.time.settled(client.send("slow"));
    await expect(sent).rejects.toThrow(
      /^outcome unknown: .* node 2, which did not complete the request within 5.0 s\nThe append may or may not .* request ID \S+\.$/,
    );
  });

  it("queries every node occasionally while idle, so that no node drops the connection", async () => {
    const { cluster, client } = await createClientWithEntry("first");
    const startMs = cluster.time.nowMs;
    await cluster.time.run(60_000);
    for (const id of [1, 2, 3]) {
      const requests = cluster.requests.filter(({ node, atMs }) => node === id && atMs > startMs);
      expect(requests.map(({ request }) => request.type)).toContain("leader");
      expect(requests.length).toBeLessThan(10);
    }
    await client.close();
  });
});

describe("RaftClient that discovers a second cluster with the same name", () => {
  it.each(["order 67", undefined])(
    "completes a pending append in the original cluster, never in the second one (request ID: %s)",
    async (requestId) => {
      const cluster = new FakeCluster(4);
      const other = cluster.node(4);
      Object.assign(other, { alive: false, clusterId: "77".repeat(16), leader: null });
      cluster.elect(1);
      other.leader = null;
      const { environment } = cluster;
      let discover: (node: DiscoveredNode) => void = () => {};
      const openNetwork: ClientEnvironment["openNetwork"] = (options, listener) => {
        discover = (node) => listener.onDiscovered(node);
        return environment.openNetwork(options, listener);
      };
      const client = await RaftClient.connectWith({ key: KEY }, { ...environment, openNetwork });
      await cluster.time.settled(client.send("before"));
      let appends = 0;
      other.script = (request) => {
        if (request.type === "append") appends += 1;
        if (request.type !== "leader") return undefined;
        return {
          type: "leader",
          leader: { id: 4, term: 99, address: other.address },
          commitIndex: 500_000,
          bootId: "ab".repeat(16),
          configurationIndex: 0,
        };
      };
      for (const id of [1, 2, 3]) cluster.intercept("append", () => "drop", id);
      const sent = client.send("meanwhile", requestId === undefined ? {} : { requestId });
      await cluster.time.run(20);
      other.alive = true;
      discover(cluster.discoveredNodeOf(4));
      await cluster.time.run(3_000);
      await expect(cluster.time.settled(client.send("new"))).rejects.toMatchObject({
        code: "AMBIGUOUS_CLUSTER",
        message: expect.stringContaining("(ana@lab-01, 10.0.0.1), and the other includes node 4"),
      });
      expect(appends).toBe(0);
      // Stop the second cluster. The pending append must then complete in the original cluster.
      cluster.kill(4);
      cluster.connections = cluster.connections.filter(
        ({ remote }) => remote.address !== other.address,
      );
      for (const id of [1, 2, 3]) cluster.node(id).script = null;
      await cluster.time.settled(sent);
      const { index } = await cluster.time.settled(client.send("after", { requestId: "order 68" }));
      expect(cluster.committed()).toEqual(["before", "meanwhile", "after"]);
      expect(lastSessionStartIndex(cluster)).toBeLessThan(index);
      await client.close();
    },
  );
});
