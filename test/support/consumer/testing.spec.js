/** Uses `raft-lan/testing` in concurrent tests. Jest and Vitest run this file with fake timers. */

import { withTestCluster } from "raft-lan/testing";

const list = { initial: () => [], apply: (state, item) => state.push(item) };

test("has fake timers", () => expect(setTimeout).toHaveProperty("clock"));

test.concurrent("replicates a list across a crash of the leader", async () => {
  await withTestCluster(async (cluster) => {
    const replica = await (await cluster.connect()).replicate("list", list);
    await replica.propose("a");
    cluster.crash(await cluster.leader());
    expect(await replica.propose("b")).toBe(2);
  });
});

test.concurrent("uses the store", async () => {
  await withTestCluster(async (cluster) => {
    const { kv } = await cluster.connect();
    await kv.put("color", "red");
    expect(await kv.get("color")).toMatchObject({ value: "red" });
  });
});
