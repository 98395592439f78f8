/** Uses `withTestCluster` as the test of a user's service would. */

import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, it } from "vitest";
import { type TestCluster, withTestCluster } from "../../src/testing.ts";

describe("withTestCluster", () => {
  it.each([1, 5])("keeps the log and the store when all %i nodes crash", (nodes) =>
    withTestCluster(
      async (cluster) => {
        const client = await cluster.connect();
        const { index } = await client.send("a");
        await client.kv.put("color", "red");
        for (const id of cluster.nodes) cluster.crash(id);
        await expect(client.kv.get("color")).rejects.toMatchObject({ isRetryable: true });
        for (const id of cluster.nodes) cluster.restart(id);
        expect(await client.kv.get("color")).toMatchObject({ value: "red" });
        expect(await client.entry(index)).toHaveLength(1);
      },
      { nodes },
    ),
  );

  it("keeps a key through an outage of a minute in simulated time", () =>
    withTestCluster(
      async (cluster) => {
        const { kv } = await cluster.connect();
        const registration = await kv.keep("web/a", "up", { ttlMs: 10_000 });
        for (const id of cluster.nodes) cluster.crash(id);
        await cluster.sleep(60_000);
        for (const id of cluster.nodes) cluster.restart(id);
        // This outlasts the grace period that a lease gets after an outage.
        await cluster.sleep(120_000);
        expect(await kv.get("web/a")).toMatchObject({ value: "up", version: 1 });
        expect([await registration.close(), await kv.get("web/a")]).toEqual([null, null]);
      },
      { nodes: 1 },
    ));

  it("fails the reads of a partitioned replica until the partition heals", () =>
    withTestCluster(async (cluster) => {
      const list = {
        initial: (): string[] => [],
        apply: (state: string[], item: string) => state.push(item),
      };
      const client = await cluster.connect();
      const isolated = await client.replicate("list", list);
      const leader = await cluster.leader();
      cluster.partition(leader, client);
      expect(await cluster.leader()).not.toBe(leader);
      const other = await (await cluster.connect()).replicate("list", list);
      await other.propose("a");
      await expect(isolated.read(String)).rejects.toMatchObject({ isRetryable: true });
      cluster.heal();
      expect(await isolated.read(String)).toBe("a");
    }));

  it("lets a client trim the log, so that a test can start a replica from a snapshot", () =>
    withTestCluster(async (cluster) => {
      const list = {
        initial: (): string[] => [],
        apply: (state: string[], item: string) => state.push(item),
        snapshot: (state: string[]) => JSON.stringify(state),
        restore: (snapshot: string) => JSON.parse(snapshot) as string[],
      };
      const client = await cluster.connect();
      const first = await client.replicate("list", list);
      await first.propose("a");
      const index = await first.saveSnapshot();
      await client.kv.defragment();
      await client.trim(index + 1);
      expect(await (await client.replicate("list", list)).read(String)).toBe("a");
    }));

  it("grants the lock of a crashed client to another client", () =>
    withTestCluster(async (cluster) => {
      const [first, second] = [await cluster.connect(), await cluster.connect()];
      void first.withLock("job", () => new Promise(() => {}), { ttlMs: 5_000 });
      await cluster.sleep(500);
      const granted = second.withLock("job", () => "granted");
      expect(await Promise.race([granted, cluster.sleep(7_000)])).toBeUndefined();
      cluster.crash(first);
      expect(await granted).toBe("granted");
    }));

  it("repeats a run from its seed, even next to other clusters", async () => {
    const test = async (cluster: TestCluster) => {
      cluster.crash(await cluster.leader());
      const client = await cluster.connect();
      return [await client.send("a"), await client.status()];
    };
    const alone = await withTestCluster(test, { seed: 5 });
    const [same, other] = await Promise.all([5, 6].map((seed) => withTestCluster(test, { seed })));
    expect(same).toEqual(alone);
    expect(other).not.toEqual(alone);
  });

  it("ends a sleep with the error of Node's setTimeout if its signal is aborted", () =>
    withTestCluster(async ({ sleep: simulatedSleep }) => {
      const stopping = new AbortController();
      const { signal } = stopping;
      await simulatedSleep(1_000, { signal });
      const pending = simulatedSleep(3_600_000, { signal });
      stopping.abort("stop");
      const error = { name: "AbortError", code: "ABORT_ERR", cause: "stop" };
      await expect(pending).rejects.toMatchObject(error);
      await expect(simulatedSleep(3_600_000, { signal })).rejects.toMatchObject(error);
      await expect(simulatedSleep(1, undefined, { signal } as never)).rejects.toThrow(
        "sleep(ms, { signal })",
      );
    }));

  it("lets real timers fire", async () => {
    expect(await withTestCluster(() => sleep(1, "fired"))).toBe("fired");
  });

  it("fails a test that never ends, or that names an unknown node", async () => {
    await expect(
      withTestCluster(() => new Promise(() => {}), { timeLimitMs: 3_000 }),
    ).rejects.toThrow("not ended after 3000 ms");
    await expect(withTestCluster((cluster) => cluster.crash(4))).rejects.toThrow("from 1 to 3");
  });
});
