/** Tests how quickly a client recovers from a leader change, and how many requests it sends. */

import { describe, expect, it } from "vitest";
import type { RaftClient } from "../../../src/client/client.ts";
import { createClient, createClientWithEntry } from "../../support/client/connect-client.ts";
import type { InterceptedCluster } from "../../support/client/intercepted-cluster.ts";
import { timingsOf } from "../../support/simulator/plan.ts";

/** Kills the leader, node 1, and prevents the other nodes from replacing it until `elect`. */
function killLeader(cluster: InterceptedCluster): void {
  cluster.machine(1).kill();
  cluster.isolateNodes();
}

/**
 * Starts an append while there is no leader, and elects node 2. Checks that the append then
 * completes within 10 ms.
 */
async function expectFastFailover(cluster: InterceptedCluster, client: RaftClient): Promise<void> {
  const sent = client.send("after");
  await cluster.runFor(300);
  await cluster.elect(2);
  await cluster.settled(sent, 10);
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
      cluster.confirmationDelayMs = 10_000;
      if (condition !== "is slow") cluster.cutResponsesFrom(1);
      client.send("late").catch(() => {});
      if (condition.includes("replaced")) cluster.after(600, () => cluster.startElection(2));
      await cluster.runFor(elapsedMs);
      const requests = cluster.requests.slice(before).map(({ request }) => request.type);
      expect([...new Set(requests)]).toEqual(types);
    },
  );
});

describe("RaftClient when the leader fails or changes", () => {
  it("sends fewer than five requests per second while the cluster has no leader", async () => {
    const { cluster, client } = await createClientWithEntry("before");
    killLeader(cluster);
    client.send("after", { timeoutMs: 60_000 }).catch(() => {});
    await cluster.runFor(2_000);
    const before = cluster.requests.length;
    await cluster.runFor(10_000);
    expect(cluster.requests.length - before).toBeLessThan(50);
  });

  it("completes a pending append through a follower within 100 ms if the newly elected leader is unreachable", async () => {
    const { cluster, client } = await createClientWithEntry("before");
    killLeader(cluster);
    const sent = client.send("after", { timeoutMs: 60_000 });
    await cluster.runFor(2_000);
    cluster.cutRequestsTo(2);
    cluster.cutResponsesFrom(2);
    await cluster.runFor(21_000);
    await cluster.elect(2);
    await cluster.settled(sent, 100);
  });

  it("resends a pending append immediately when a node announces the new leader", async () => {
    const { cluster, client } = await createClientWithEntry("before");
    killLeader(cluster);
    await expectFastFailover(cluster, client);
  });

  it("reconnects and resends a pending append immediately if the new leader is a restarted node", async () => {
    const { cluster, client } = await createClientWithEntry("before");
    cluster.machine(2).kill();
    cluster.machine(2).start();
    killLeader(cluster);
    await expectFastFailover(cluster, client);
  });

  it("sends directly to the new leader, however long the old leader was unresponsive", async () => {
    for (let leaderlessMs = 60; leaderlessMs < 900; leaderlessMs += 60) {
      const { cluster, client } = await createClientWithEntry("before");
      killLeader(cluster);
      const sent = client.send("after");
      await cluster.runFor(leaderlessMs);
      cluster.network.healAll();
      await cluster.settled(sent);
      const { id } = cluster.leaders().at(-1)!;
      expect(cluster.requestsOf("append").at(-1)).toMatchObject({ node: id, hops: 0 });
      await client.close();
    }
  });

  it.each([2, 3])(
    "forwards appends through the only reachable follower if the leader is unreachable (unreachable follower: %i)",
    async (unreachableId) => {
      const { cluster, client } = await createClientWithEntry("before");
      cluster.cutRequestsTo(1, unreachableId);
      const durationsMs: number[] = [];
      for (const entry of ["first", "second"]) {
        const startMs = cluster.nowMs;
        await cluster.settled(client.send(entry));
        durationsMs.push(cluster.nowMs - startMs);
      }
      expect(durationsMs[0]).toBeLessThan(1_000);
      expect(durationsMs[1]).toBeLessThan(150);
      expect(cluster.committed()).toEqual(["before", "first", "second"]);
    },
  );

  it("sends few status requests while the leader is reachable only through a follower", async () => {
    // Rare heartbeats make the two minutes cheaper to simulate.
    const { cluster, client } = await createClient(3, { timings: timingsOf(1_000) });
    await cluster.settled(client.send("before"));
    cluster.cutRequestsTo(1);
    for (let second = 0; second < 120; second++) {
      await cluster.settled(client.send("forwarded"));
      await cluster.runFor(1_000);
    }
    const requests = cluster.requestsOf("status");
    expect(requests.filter(({ atMs }) => atMs > cluster.nowMs - 60_000).length).toBeLessThan(10);
  });

  it("blames the slow new leader, not the former leader, in the error message when an append times out", async () => {
    const { cluster, client } = await createClientWithEntry("before");
    await cluster.elect(2);
    cluster.confirmationDelayMs = 10_000;
    const sent = cluster.settled(client.send("slow"));
    await expect(sent).rejects.toThrow(
      /^outcome unknown: .* node 2, which did not complete the request within 5.0 s\nThe append may or may not .* request ID \S+\.$/,
    );
  });

  it("queries every node occasionally while idle, so that no node drops the connection", async () => {
    const { cluster, client } = await createClientWithEntry("first");
    const startMs = cluster.nowMs;
    await cluster.runFor(60_000);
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
      const { cluster, client } = await createClientWithEntry("before");
      cluster.intercept("append", () => "drop");
      const sent = client.send("meanwhile", requestId === undefined ? {} : { requestId });
      await cluster.runFor(20);
      const other = cluster.addOutsider(4, "10.0.0.4", cluster.key);
      Object.assign(other.overrides, { initialVoters: [4] });
      // Node 4 bootstraps only if it reaches no member at first.
      for (const id of [1, 2, 3]) cluster.network.cut(cluster.machine(id).host, other.host);
      cluster.after(500, () => cluster.network.healAll());
      other.start();
      // The client must not use the terms and indexes of the second cluster.
      cluster.alter("leader", (_, node) =>
        node === 4 ? { leader: { id: 4, term: 99, address: null }, commitIndex: 500_000 } : {},
      );
      await cluster.runFor(3_000);
      await expect(cluster.settled(client.send("new"))).rejects.toMatchObject({
        code: "AMBIGUOUS_CLUSTER",
        message: expect.stringMatching(
          /\(ana@lab-\d, 10\.0\.0\.\d\), and the other includes node 4/,
        ),
      });
      expect(cluster.requestsOf("append").filter(({ node }) => node === 4)).toEqual([]);
      // Stop the second cluster. The pending append must then complete in the original cluster.
      other.kill();
      cluster.stopIntercepting();
      await cluster.settled(sent);
      const { index } = await cluster.settled(client.send("after", { requestId: "order 68" }));
      expect(cluster.committed()).toEqual(["before", "meanwhile", "after"]);
      expect(cluster.requestsOf("append").at(-1)?.request.sessionStartIndex).toBeLessThan(index);
      await client.close();
    },
  );
});
