/** Tests that a client binds to one cluster ID and never switches to another cluster. */

import { describe, expect, it } from "vitest";
import type { BootstrapRecord } from "../../../src/base/types.ts";
import { RaftClient } from "../../../src/client/client.ts";
import { isClusterReplaced } from "../../../src/client/errors.ts";
import { clusterIdOf } from "../../../src/network/protocol/cluster-id.ts";
import { FakeCluster } from "../../support/client/fake-cluster.ts";
import { KEY, rejectionOf } from "../../support/client/sample-messages.ts";
import {
  connectClient,
  createClientWithEntry,
  expectFailure,
} from "../../support/client/connect-client.ts";

const OLD_CLUSTER_ID = "5f".repeat(16);
const NEW_CLUSTER_ID = "77".repeat(16);
const REPLACED = { code: "CLUSTER_REPLACED" };

/** Stops all nodes, and restarts the nodes with the given IDs as a new cluster. */
function replaceCluster(cluster: FakeCluster, ids: readonly [number, ...number[]]): void {
  for (const id of cluster.nodes.keys()) cluster.kill(id);
  for (const id of ids) Object.assign(cluster.node(id), { alive: true, clusterId: NEW_CLUSTER_ID });
  cluster.elect(ids[0]);
  cluster.requests.length = 0;
}

/** Returns the types of the requests that the nodes received, except leader and status queries. */
function nonQueryRequestTypes({ requests }: FakeCluster): readonly string[] {
  return requests
    .map(({ request }) => request.type)
    .filter((type) => type !== "leader" && type !== "status");
}

const CALLS: Readonly<Record<string, (client: RaftClient) => Promise<unknown>>> = {
  log: (client) => client.log().next(),
  "stale log": (client) => client.log({ stale: true }).next(),
  "log on a given node": (client) => client.log({ node: 1 }).next(),
  records: (client) => client.records().next(),
  follow: (client) => client.follow({ from: 50 }).next(),
  status: (client) => client.status(),
  leader: (client) => client.leader({ wait: true }),
  members: (client) => client.members(),
  removeMember: (client) => client.removeMember(2),
  transferLeadership: (client) => client.transferLeadership(),
  stopNode: (client) => client.stopNode(1),
  setRetention: (client) => client.setRetention({ bytes: 1e6, ageMs: null }),
};

describe.each([
  ["with the same node IDs", [1, 2, 3]],
  ["with one node", [1]],
  ["on the machine of a follower", [3]],
] as const)("RaftClient after its cluster was replaced by a new cluster %s", (_, ids) => {
  it.each(Object.entries(CALLS))(
    "fails with CLUSTER_REPLACED and does not modify the new cluster (call: %s)",
    async (_, call) => {
      const { cluster, client } = await createClientWithEntry("before");
      replaceCluster(cluster, ids);
      expect(await expectFailure(cluster, call(client))).toMatchObject(REPLACED);
      expect(nonQueryRequestTypes(cluster)).toEqual([]);
      expect(client.clusterId).toBe(OLD_CLUSTER_ID);
    },
  );

  it("reports an unknown outcome for a write in flight, and rejects later writes", async () => {
    const { cluster, client } = await createClientWithEntry("before");
    replaceCluster(cluster, ids);
    const inFlight = await expectFailure(cluster, client.send("in flight"));
    expect(inFlight).toMatchObject({
      code: "OUTCOME_UNKNOWN",
      details: { isClusterReplaced: true },
    });
    for (const requestId of [undefined, inFlight.requestId!, "order 67"]) {
      const later = await expectFailure(cluster, client.send("later", { requestId }));
      expect(later).toMatchObject(REPLACED);
      expect(later.message).toMatch(
        /replaced .*\n.*old cluster \(ID 5f5f5f5f\).*new cluster \(ID 77777777\)/,
      );
    }
    expect(nonQueryRequestTypes(cluster)).toEqual([]);
  });
});

describe("RaftClient that connects before the cluster is bootstrapped", () => {
  async function connectEarly(): ReturnType<typeof createClientWithEntry> {
    const cluster = new FakeCluster(3);
    for (const node of cluster.nodes.values()) node.clusterId = null;
    const client = await connectClient(cluster);
    await cluster.time.run(100);
    expect(cluster.connections).toHaveLength(3);
    expect(client.clusterId).toBeNull();
    return { cluster, client };
  }

  it.each([
    ["send", (client: RaftClient) => client.send("first")],
    ["stale log", CALLS["stale log"]!],
    ["status", CALLS["status"]!],
    ["leader", CALLS["leader"]!],
  ])(
    "stays with the first cluster that it uses, even if another cluster replaces that one (first call: %s)",
    async (_, call) => {
      const { cluster, client } = await connectEarly();
      for (const node of cluster.nodes.values()) node.clusterId = OLD_CLUSTER_ID;
      cluster.elect(1);
      await cluster.time.run(10);
      await cluster.time.settled<unknown>(call(client));
      expect(client.clusterId).toBe(OLD_CLUSTER_ID);
      replaceCluster(cluster, [1, 2, 3]);
      expect(isClusterReplaced(await expectFailure(cluster, client.send("after")))).toBe(true);
      expect(nonQueryRequestTypes(cluster)).toEqual([]);
    },
  );
});

describe("RaftClient that has already used a cluster", () => {
  it("fails pending calls as soon as it learns that the cluster was replaced", async () => {
    const { cluster, client } = await createClientWithEntry("before");
    replaceCluster(cluster, [1]);
    const longTimeout = { timeoutMs: 3_600_000 };
    const calls = [
      client.send("a", longTimeout),
      client.send("b", longTimeout),
      client.log(longTimeout).next(),
    ];
    const outcomes = await cluster.time.settled(Promise.allSettled(calls), 5_000);
    const reasons = outcomes.map((outcome) => outcome.status === "rejected" && outcome.reason);
    expect(reasons.map(isClusterReplaced)).toEqual(calls.map(() => true));
  });

  it("fails with CLUSTER_REPLACED if a new cluster with the same name takes the dead cluster's place", async () => {
    const { cluster, client } = await createClientWithEntry("before");
    await cluster.time.run(5_000);
    replaceCluster(cluster, [3]);
    cluster.announce(3);
    await cluster.time.run(10);
    expect(await expectFailure(cluster, client.log().next())).toMatchObject(REPLACED);
  });

  it("refuses to read from a node that has joined a different cluster since the client connected", async () => {
    const cluster = new FakeCluster(4);
    cluster.elect(1);
    Object.assign(cluster.node(4), { clusterId: null, leader: null });
    const client = await connectClient(cluster);
    await cluster.time.settled(client.send("before"));
    cluster.node(4).clusterId = NEW_CLUSTER_ID;
    const read = client.log({ node: 4, stale: true }).next();
    expect((await expectFailure(cluster, read)).message).toContain("two clusters are named");
  });

  it("does not ask a node of another cluster to forward a write", async () => {
    const { cluster, client } = await createClientWithEntry("before");
    for (const id of [2, 3]) cluster.kill(id);
    const successors = [{ clusterId: OLD_CLUSTER_ID, resumed: false }];
    Object.assign(cluster.node(3), {
      alive: true,
      clusterId: NEW_CLUSTER_ID,
      hello: { successors },
    });
    cluster.node(1).receivesFromClient = false;
    cluster.requests.length = 0;
    await expectFailure(cluster, client.send("forwarded"));
    expect(cluster.requests.some(({ node }) => node === 3)).toBe(true);
    expect(nonQueryRequestTypes(cluster)).toEqual([]);
  });

  it("resumes writing when the original cluster returns after a temporary replacement", async () => {
    const { cluster, client } = await createClientWithEntry("before");
    replaceCluster(cluster, [3]);
    expect(await expectFailure(cluster, client.leader({ wait: true }))).toMatchObject(REPLACED);
    cluster.kill(3);
    for (const id of [1, 2]) cluster.node(id).alive = true;
    cluster.elect(1);
    await cluster.time.run(1_000);
    await cluster.time.settled(client.send("after"));
    expect(cluster.committed()).toEqual(["before", "after"]);
  });
});

describe("RaftClient of an old cluster, after disaster recovery created a new cluster", () => {
  const originalRecord: BootstrapRecord = {
    cluster: "raft",
    initialMembers: [],
    predecessor: null,
  };
  const supersededHello = {
    bootstrapRecord: originalRecord,
    successors: [{ clusterId: NEW_CLUSTER_ID, resumed: false }],
  };

  async function recoverNode3(): ReturnType<typeof createClientWithEntry> {
    const predecessor = {
      clusterId: clusterIdOf(originalRecord),
      index: 2,
      term: 1,
      checksum: 0,
      gapEnd: 1e9,
      clockMs: null,
      firstIndex: 1,
      earlierGaps: [],
    };
    const cluster = new FakeCluster(3);
    for (const node of cluster.nodes.values()) node.hello = { bootstrapRecord: originalRecord };
    cluster.elect(1);
    const client = await connectClient(cluster);
    await cluster.time.settled(client.send("before"));
    await cluster.time.run(5_000);
    for (const id of [1, 3]) cluster.kill(id);
    const hello = { bootstrapRecord: { ...originalRecord, predecessor } };
    Object.assign(cluster.node(3), { alive: true, clusterId: NEW_CLUSTER_ID, hello });
    return { cluster, client };
  }

  it("fails with CLUSTER_REPLACED when a node of the old cluster reports the recovery", async () => {
    const { cluster, client } = await recoverNode3();
    cluster.node(2).hello = supersededHello;
    expect(await expectFailure(cluster, client.follow({ from: 50 }).next())).toMatchObject(
      REPLACED,
    );
  });

  it("fails with CLUSTER_REPLACED even if it discovers the new cluster before the old nodes do", async () => {
    const { cluster, client } = await recoverNode3();
    cluster.announce(3);
    cluster.time.after(300, () => (cluster.node(2).hello = supersededHello));
    await cluster.time.run(20);
    expect(await expectFailure(cluster, client.follow({ from: 50 }).next())).toMatchObject(
      REPLACED,
    );
  });

  it("fails with AMBIGUOUS_CLUSTER if a node of the old cluster keeps running, unaware of the recovery", async () => {
    const { cluster, client } = await recoverNode3();
    cluster.announce(3);
    const error = await expectFailure(cluster, client.follow({ from: 50 }).next());
    expect(error.code).toBe("AMBIGUOUS_CLUSTER");
  });
});

describe("RaftClient that has not used a cluster yet", () => {
  it("prefers a recovered cluster to its predecessor, even if the predecessor responds first", async () => {
    const cluster = new FakeCluster(2);
    cluster.elect(2);
    const successors = [{ clusterId: NEW_CLUSTER_ID, resumed: false }];
    Object.assign(cluster.node(1), { leader: null, hello: { successors } });
    cluster.intercept("read", () => rejectionOf("bad request", "read from the old cluster"), 1);
    cluster.node(2).clusterId = NEW_CLUSTER_ID;
    const client = await connectClient(cluster);
    await cluster.time.settled(client.log({ stale: true }).next());
    expect(client.clusterId).toBe(NEW_CLUSTER_ID);
  });

  it("writes only to the cluster whose ID is given in the clusterId option", async () => {
    const cluster = new FakeCluster(3);
    cluster.elect(1);
    const mismatched = await RaftClient.connectWith(
      { key: KEY, clusterId: NEW_CLUSTER_ID },
      cluster.environment,
    );
    expect(await expectFailure(cluster, mismatched.send("never"))).toMatchObject(REPLACED);
    await mismatched.close();
    const matching = await RaftClient.connectWith(
      { key: KEY, clusterId: OLD_CLUSTER_ID },
      cluster.environment,
    );
    await cluster.time.settled(matching.send("added"));
    expect(cluster.committed()).toEqual(["added"]);
  });
});
