/** Tests a key-value store whose quota is far larger than the disks. */

import { beforeEach, describe, expect, it } from "vitest";
import { DEFAULT_CALL } from "../../src/kv/etcd/server/failures.ts";
import {
  SimulatedEtcdFixture,
  type SimulatedServer,
} from "../support/etcd/simulated-etcd-fixture.ts";
import { deleteRequest, putRequest } from "../support/etcd/store-fixture.ts";

const DISK_BYTES = 3_000_000;
const VALUE = ".".repeat(10_000);
const NO_SPACE = "8 etcdserver: mvcc: database space exceeded";

let etcd: SimulatedEtcdFixture;
let servers: SimulatedServer[];

beforeEach(async () => {
  etcd = await SimulatedEtcdFixture.start();
  etcd.snapshotLimits = { ...etcd.snapshotLimits, chunkBytes: 8_000 };
  for (const { disk } of etcd.sim.scenario.cluster.machines.values())
    disk.capacityBytes = DISK_BYTES;
  servers = [await etcd.startServer(), await etcd.startServer(), await etcd.startServer()];
  await etcd.sim.runFor(3_000);
});

const put = (key: string) => servers[1]!.api.put(putRequest(key, VALUE), DEFAULT_CALL);

/** Adds keys until the cluster refuses one. */
async function fillWithKeys(): Promise<void> {
  let outcome = "ok";
  for (let count = 0; outcome === "ok" && count < 300; count++)
    outcome = await etcd.outcome(put(`key ${count}`));
  expect(outcome).toBe(NO_SPACE);
}

function expectHeadroom(): void {
  for (const { disk } of etcd.sim.scenario.cluster.machines.values())
    expect(disk.usedBytes()).toBeLessThan(0.6 * DISK_BYTES);
}

describe("a store on small disks", () => {
  it("accepts any amount of fast overwrites, and keeps the user entries", async () => {
    const { sim } = etcd;
    await sim.wait(sim.admin.send("hello"));
    for (let count = 0; count < (2 * DISK_BYTES) / VALUE.length; count++)
      expect(await etcd.outcome(put(`key ${count % 5}`))).toBe("ok");
    await sim.runFor(3_000);
    expectHeadroom();
    expect(await sim.wait(Array.fromAsync(sim.admin.log({ from: "oldest" })))).toHaveLength(1);
    const hashes = servers.map(({ api }) => api.hashKv({ revision: 0 }, DEFAULT_CALL));
    const results = await sim.wait(Promise.all(hashes));
    expect(new Set(results.map((it) => `${it.hash} ${it.compactRevision}`)).size).toBe(1);
  });

  it("begins no snapshot that does not fit, and says why", async () => {
    await fillWithKeys();
    expect(await etcd.sim.failure(etcd.sim.admin.kv.defragment())).toMatchObject({
      code: "DISK_FULL",
    });
    expectHeadroom();
  });

  it("accepts the commands that shrink it while the disks are full, and then recovers", async () => {
    await fillWithKeys();
    const { sim } = etcd;
    await sim.wait(sim.admin.kv.setQuota(16e6));
    await sim.wait(sim.admin.kv.compact(3));
    await sim.wait(sim.admin.kv.delete("key 0"));
    // The put would share a batch with the deletion.
    const blocked = put("blocked").catch(() => {});
    const deletion = servers[1]!.api.deleteRange(deleteRequest("key", "kez"), DEFAULT_CALL);
    expect(await etcd.outcome(deletion)).toBe("ok");
    await sim.wait(blocked);
    await sim.runFor(15_000);
    expect(await etcd.outcome(put("key"))).toBe("ok");
  });
});
