/** Runs the npm client `etcd3`, which is built on grpc-js, against three real nodes. */
import { once } from "node:events";
import { Etcd3, EtcdLeaseInvalidError, EtcdLockFailedError, type Watcher } from "etcd3";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { ProcessFixture, until } from "../support/e2e/cluster-fixture.ts";
import { type EtcdCluster, startEtcdCluster } from "../support/etcd/etcd-fixture.ts";

let fixture: ProcessFixture;
let etcd: EtcdCluster;
/** The clients of the three servers. */
let a: Etcd3, b: Etcd3, c: Etcd3;

beforeAll(async () => {
  fixture = new ProcessFixture();
  etcd = await startEtcdCluster(fixture);
  [a, b, c] = etcd.urls.map((hosts) => new Etcd3({ hosts })) as [Etcd3, Etcd3, Etcd3];
});

afterAll(async () => {
  for (const client of [a, b, c]) client?.close();
  await fixture.end();
});

/** Returns a list that receives a line for each event of a watcher. */
function recordEvents(watcher: Watcher): string[] {
  const events: string[] = [];
  watcher.on("put", ({ key, value }) => events.push(`put ${String(key)} ${String(value)}`));
  watcher.on("delete", ({ key }) => events.push(`delete ${String(key)}`));
  return events;
}

describe("the npm client etcd3", () => {
  it("puts, gets and deletes keys through different servers", async () => {
    await a.put("kv/1").value("one");
    await b.put("kv/2").value("two");
    expect(String((await c.put("kv/1").value("uno").getPrevious()).value)).toBe("one");
    await a.put("kv/2").touch();
    expect(await b.getAll().prefix("kv/").strings()).toEqual({ "kv/1": "uno", "kv/2": "two" });
    expect(await c.getAll().prefix("kv/").sort("Key", "Descend").limit(1).keys()).toEqual(["kv/2"]);
    expect(await a.getAll().prefix("kv/").count()).toBe(2);
    expect((await b.delete().prefix("kv/")).deleted).toBe("2");
    expect(await c.get("kv/1").exists()).toBe(false);
  });

  it("runs the branch of a transaction that its condition selects", async () => {
    const create = (client: Etcd3) =>
      client.if("txn", "Create", "==", 0).then(client.put("txn").value("first")).commit();
    const results = await Promise.all([a, b, c].map(create));
    expect(results.filter(({ succeeded }) => succeeded)).toHaveLength(1);
  });

  it("keeps the keys and events of a namespace apart from others", async () => {
    const [inner, outer] = [a.namespace("app/"), b];
    const watcher = await inner.watch().prefix("").create();
    const events = recordEvents(watcher);
    await outer.put("apq").value("outside");
    await outer.put("app/color").value("blue");
    expect(await inner.getAll().strings()).toEqual({ color: "blue" });
    await inner.delete().all();
    expect(await outer.get("apq").string()).toBe("outside");
    await expect
      .poll(() => events, { timeout: 30_000 })
      .toEqual(["put color blue", "delete color"]);
    await watcher.cancel();
  });

  it("resumes a watcher without a gap after its server is killed", async () => {
    const watcher = await c.watch().key("resume").create();
    const events = recordEvents(watcher);
    await a.put("resume").value("1");
    await until("the first event", () => events.length === 1);
    await etcd.server(3).kill();
    await a.put("resume").value("2");
    await a.delete().key("resume");
    await until("two more events", () => events.length >= 3);
    expect(events).toEqual(["put resume 1", "put resume 2", "delete resume"]);
    await watcher.cancel();
  });

  it("renews a lease, and reports its loss when another client revokes it", async () => {
    const lease = a.lease(600, { autoKeepAlive: false });
    await lease.put("leased").value("1");
    expect((await lease.keepaliveOnce()).TTL).toBe("600");
    await b.leaseClient.leaseRevoke({ ID: await lease.grant() });
    expect(await c.get("leased").exists()).toBe(false);
    await expect(lease.keepaliveOnce()).rejects.toThrow(EtcdLeaseInvalidError);
    await expect(b.put("leased").lease(12_345).exec()).rejects.toThrow(EtcdLeaseInvalidError);
  });

  it("keeps a lease alive while an equal one that is not renewed expires", async () => {
    const [renewed, abandoned] = [a.lease(4), b.lease(4, { autoKeepAlive: false })];
    await renewed.put("renewed").value("1");
    await abandoned.put("abandoned").value("1");
    await until("the lease expires", async () => !(await c.get("abandoned").exists()));
    expect(await c.get("renewed").exists()).toBe(true);
    await renewed.revoke();
  });

  it("gives a lock to one client at a time", async () => {
    const lock = await a.lock("mutex").acquire();
    await expect(b.lock("mutex").acquire()).rejects.toThrow(EtcdLockFailedError);
    await lock.release();
    expect(await b.lock("mutex").do(() => "acquired")).toBe("acquired");
  });

  it("elects the next candidate when the leader resigns, and tells an observer", async () => {
    const first = await a.election("president").campaign("ada").wait();
    const observer = await c.election("president").observe();
    await until("the observer knows the leader", () => observer.leader() === "ada");
    const second = b.election("president").campaign("grace");
    const elected = once(second, "elected");
    await second.getCampaignKey();
    await first.proclaim("ada lovelace");
    await until("the observer sees the new value", () => observer.leader() === "ada lovelace");
    await first.resign();
    await elected;
    await until("the observer knows the next leader", () => observer.leader() === "grace");
    await observer.cancel();
    await second.resign();
  });

  it("loses no update of concurrent software transactions", async () => {
    await a.put("counter").value(0);
    const increment = (client: Etcd3) =>
      client.stm({ retries: 100 }).transact(async (txn) => {
        await txn.put("counter").value((await txn.get("counter").number())! + 1);
      });
    await Promise.all([a, b, c, a, b, c, a, b, c].map(increment));
    expect(await a.get("counter").number()).toBe(9);
  });
});
