/** Tests that the lease of a put with a TTL ends with its key, unless a program still uses it. */

import { beforeEach, describe, expect, it } from "vitest";
import { putLeaseId } from "../../src/formats/kv/put-leases.ts";
import { DEFAULT_CALL } from "../../src/kv/etcd/server/failures.ts";
import { TICK_MS } from "../../src/kv/leases/lease-timers.ts";
import { ORPHAN_DELAY_MS } from "../../src/kv/leases/orphans.ts";
import { SimulatedKvFixture } from "../support/etcd/simulated-kv-fixture.ts";
import { FAST_DISK } from "../support/simulator/faulty-machine.ts";

const DAY = { ttlMs: 86_400_000 };

let fixture: SimulatedKvFixture;

beforeEach(async () => {
  fixture = await SimulatedKvFixture.start();
});

const wait = <T>(promise: Promise<T>): Promise<T> => fixture.sim.wait(promise);
const outlastDelay = (): Promise<void> => fixture.sim.runFor(ORPHAN_DELAY_MS + 4 * TICK_MS);
const exists = async (id: string) => (await wait(fixture.kv.getLease(id))) !== null;

async function countLeases(): Promise<number> {
  const { api } = fixture.services.get(1)!;
  return (await wait(api.leaseLeases({}, DEFAULT_CALL))).leases.length;
}

/** Puts a key with a TTL and deletes it. Returns the ID of its lease. */
async function createOrphan(key = "key"): Promise<string> {
  const { lease } = await wait(fixture.kv.put(key, "", DAY));
  await wait(fixture.kv.delete(key));
  return lease!;
}

/**
 * Creates orphans, and calls `use` for one after another while the leader revokes them. The slow
 * disks keep that command in flight for longer than a query takes.
 *
 * @returns The IDs of the leases for which `use` has succeeded. There are some, but not all.
 */
async function raceWithRevocation(use: (id: string) => Promise<unknown>): Promise<string[]> {
  const { sim, kv } = fixture;
  const keys = Array.from({ length: 200 }, (_, at) => `race/${at}`);
  const puts = await wait(Promise.all(keys.map((key) => kv.put(key, "", DAY))));
  await wait(kv.delete({ prefix: "race/" }));
  for (const machine of sim.scenario.cluster.machines.values())
    machine.diskQuality = { ...FAST_DISK, minSyncMs: 20, maxSyncMs: 20 };
  await sim.runFor(ORPHAN_DELAY_MS - TICK_MS / 2);
  const outcomes: Promise<string[]>[] = [];
  for (const { lease } of puts) {
    const succeeded = use(lease!).then(() => [lease!]);
    outcomes.push(succeeded.catch(() => []));
    await sim.runFor((2 * TICK_MS) / puts.length);
  }
  const ids = (await wait(Promise.all(outcomes))).flat();
  expect(ids.length).toBeGreaterThan(0);
  expect(ids.length).toBeLessThan(puts.length);
  await outlastDelay();
  return ids;
}

describe("the lease of a put with a TTL", () => {
  it("is revoked once its key is overwritten, so the space grows only with the keys", async () => {
    const other = (await fixture.sim.connect()).client.kv;
    const puts = Array.from({ length: 1_500 }, (_, at) =>
      (at % 2 === 0 ? fixture.kv : other).put(`service/${at % 5}`, "up", DAY),
    );
    await wait(Promise.all(puts));
    const before = await wait(fixture.kv.list());
    expect(await countLeases()).toBe(1_500);
    await outlastDelay();
    expect(await countLeases()).toBe(5);
    expect(await wait(fixture.kv.list())).toEqual(before);
  });

  it("is revoked after a deletion, a permanent put or a transaction", async () => {
    const { kv } = fixture;
    for (const key of ["a", "b/1", "b/2", "c", "d"]) await wait(kv.put(key, "", DAY));
    await wait(kv.delete("a"));
    await wait(kv.delete({ prefix: "b/" }));
    await wait(kv.put("c", "permanent"));
    await wait(kv.transaction({ success: [{ delete: "d" }] }));
    await fixture.sim.runFor(ORPHAN_DELAY_MS - 1_000);
    expect(await countLeases()).toBe(5);
    await outlastDelay();
    expect(await countLeases()).toBe(0);
  });

  it("gets the whole delay after the last time that it has lost its key", async () => {
    const lease = await createOrphan();
    await wait(fixture.kv.put("key", "", { lease }));
    await fixture.sim.runFor(ORPHAN_DELAY_MS - 1_000);
    await wait(fixture.kv.delete("key"));
    await fixture.sim.runFor(ORPHAN_DELAY_MS - 1_000);
    expect(await exists(lease)).toBe(true);
    await outlastDelay();
    expect(await exists(lease)).toBe(false);
  });

  it("stays if it has been renewed, before or after its key was deleted", async () => {
    const { kv } = fixture;
    const before = (await wait(kv.put("a", "", DAY))).lease!;
    await wait(kv.renewLease(before));
    await wait(kv.delete("a"));
    const after = await createOrphan();
    await wait(kv.renewLease(after));
    await outlastDelay();
    expect([await exists(before), await exists(after)]).toEqual([true, true]);
  });

  it("stays if an earlier leader has renewed it", async () => {
    const { lease } = await wait(fixture.kv.put("a", "", DAY));
    await wait(fixture.kv.renewLease(lease!));
    await fixture.etcd.replaceLeader();
    await fixture.sim.runFor(2_000);
    await wait(fixture.kv.delete("a"));
    await outlastDelay();
    expect(await exists(lease!)).toBe(true);
  });

  it("stays while it has a key, without any write", async () => {
    const { kv } = fixture;
    const { lease } = await wait(kv.put("a", "1", DAY));
    await wait(kv.put("a", "2", { lease: lease! }));
    await wait(kv.put("other", "3", { lease: await createOrphan() }));
    await fixture.sim.runFor(ORPHAN_DELAY_MS / 2);
    const { lastIndex } = fixture.etcd;
    await outlastDelay();
    expect(fixture.etcd.lastIndex).toBe(lastIndex);
    expect((await wait(kv.list())).entries.map(({ value }) => value)).toEqual(["2", "3"]);
  });

  it("is never revoked after an acknowledged renewal", async () => {
    const renewed = await raceWithRevocation((id) => fixture.kv.renewLease(id));
    for (const id of renewed) expect(await exists(id)).toBe(true);
  });

  it("never takes a key with it that is attached during the revocation", async () => {
    const attached = await raceWithRevocation((lease) => fixture.kv.put(lease, "", { lease }));
    const { entries } = await wait(fixture.kv.list());
    expect(entries.map(({ key }) => key)).toEqual(attached.toSorted());
  });
});

describe("a lease that a program has granted", () => {
  it("outlasts its key, even if it has the ID of a put of another key", async () => {
    const { api } = fixture.services.get(1)!;
    const chosen = putLeaseId(Buffer.from("other"), 7);
    await wait(api.leaseGrant({ id: chosen, ttl: 86_400 }, DEFAULT_CALL));
    const ids = [String(chosen), (await wait(fixture.kv.grantLease(DAY.ttlMs))).id];
    for (const lease of ids) await wait(fixture.kv.put("key", "", { lease }));
    await wait(fixture.kv.delete("key"));
    await outlastDelay();
    expect(await countLeases()).toBe(2);
  });
});
