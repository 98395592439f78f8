/** Tests the methods, limits and errors of `client.kv` on a healthy simulated cluster. */

import { describe, expect, it } from "vitest";
import { toCommand, toTxn } from "../../src/client/kv/conversions.ts";
import type { KvCondition } from "../../src/client/kv/types.ts";
import { decodeReplies, encodeQueries } from "../../src/formats/kv/query-codec.ts";
import { SimulatedKvFixture } from "../support/etcd/simulated-kv-fixture.ts";
import { JournalFixture } from "../support/simulator/journal-fixture.ts";

const numbered = (count: number): string[] =>
  Array.from({ length: count }, (_, at) => `k${String(at).padStart(5, "0")}`);

describe("client.kv", () => {
  it("shares its keys and revisions with etcd's clients", async () => {
    const { sim, kv, etcd, services } = await SimulatedKvFixture.start();
    expect(await sim.wait(kv.put("a/1", "grün"))).toEqual({ revision: 2 });
    await etcd.put(services.get(1)!, "a/1", "blue");
    await sim.wait(Promise.all([kv.put("a/2", ""), kv.put("a0", "other")]));
    const entry = { value: "blue", revision: 3, createRevision: 2, version: 2, lease: null };
    expect(await sim.wait(kv.get("a/1"))).toMatchObject(entry);
    expect(await sim.wait(kv.get("a/1", { revision: 2 }))).toMatchObject({ value: "grün" });
    expect(await sim.wait(kv.get("a/"))).toBeNull();
    const first = await sim.wait(kv.list({ prefix: "a/" }, { limit: 1, keysOnly: true }));
    expect(first).toMatchObject({ revision: 5, count: 2, entries: [{ key: "a/1", value: "" }] });
    expect(await sim.wait(kv.list({ prefix: "" }, { limit: 0 }))).toEqual({
      revision: 5,
      count: 3,
      entries: [],
    });
    expect(await sim.wait(kv.delete({ prefix: "a/" }))).toEqual({ revision: 6, deleted: 2 });
    expect(await etcd.list(services.get(2)!)).toEqual(["a0=other"]);
    expect(await sim.wait(kv.defragment())).toBe(true);
    expect((await sim.wait(sim.admin.storeState())).snapshot).not.toBeNull();
  });

  it("stores any bytes, and lists prefixes that end in 0xff", async () => {
    const { sim, kv } = await SimulatedKvFixture.start();
    const keys = [[0], [1, 255], [1, 255, 255], [2], [255, 0]].map((key) => Uint8Array.from(key));
    await sim.wait(Promise.all(keys.map((key) => kv.put(key, key))));
    const list = async (...prefix: number[]) =>
      (await sim.wait(kv.list({ prefix: Uint8Array.from(prefix) }))).entries.map(
        (it) => it.valueBytes,
      );
    expect(await list()).toEqual(keys);
    expect(await list(1, 255)).toEqual(keys.slice(1, 3));
    expect(await list(255)).toEqual(keys.slice(4));
  });

  it("lists the keys of a prefix between bounds within it, and names the first that a limit leaves out", async () => {
    const { sim, kv } = await SimulatedKvFixture.start();
    const toBytes = (hex: string) => Buffer.from(hex, "hex");
    const toHex = (bytes?: Uint8Array) => bytes && Buffer.from(bytes).toString("hex");
    const keys = ["00", "0000", "01", "01ff", "01ff00", "02", "ff", "ffff"];
    await sim.wait(Promise.all(keys.map((key) => kv.put(toBytes(key), "value"))));
    const bounds = [undefined, "", "0180", ...keys];
    const check = async (prefix: string, start?: string, end?: string, limit = 9) => {
      const all = keys.filter(
        (key) => key.startsWith(prefix) && key >= (start ?? "") && key < (end ?? "z"),
      );
      const [from, to] = [start, end].map((hex) => (hex === undefined ? hex : toBytes(hex)));
      const call = kv.list({ prefix: toBytes(prefix) }, { start: from, end: to, limit });
      if (end === "" || [start, end].some((bound) => bound && !bound.startsWith(prefix)))
        return expect(call).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
      const list = await call;
      expect(
        [list.entries.map(({ keyBytes }) => toHex(keyBytes)), list.count, toHex(list.nextBytes)],
        JSON.stringify({ prefix, start, end, limit }),
      ).toEqual([all.slice(0, limit), all.length, all[limit]]);
    };
    for (const prefix of ["", "00", "01", "ff"])
      for (const limit of [1, 2, undefined])
        await sim.wait(
          Promise.all(
            bounds.flatMap((start) => bounds.map((end) => check(prefix, start, end, limit))),
          ),
        );
  });

  it("continues a list at its revision, wherever the limit falls within a page", async () => {
    const { sim, kv } = await SimulatedKvFixture.start();
    // Two of these values fill a page.
    const value = "x".repeat(140_000);
    const keys = ["a", "b", "c", "d", "é"];
    for (const key of keys) await sim.wait(kv.put(key, value));
    const { revision } = await sim.wait(kv.list({ prefix: "" }, { limit: 0 }));
    await sim.wait(kv.delete({ prefix: "" }));
    for (let limit = 1; limit <= keys.length; limit++) {
      const first = await sim.wait(kv.list({ prefix: "" }, { limit, revision }));
      expect(first).toMatchObject({ revision, count: keys.length });
      expect(first.entries.map((entry) => entry.value === value && entry.key)).toEqual(
        keys.slice(0, limit),
      );
      expect(first.next).toBe(keys[limit]);
      if (first.next === undefined) continue;
      const rest = await sim.wait(kv.list({ prefix: "" }, { start: first.next, revision }));
      expect(rest.entries.map(({ key }) => key)).toEqual(keys.slice(limit));
    }
  });

  it("applies concurrent writes in call order, and batches concurrent calls", async () => {
    const { sim, kv, relayedBy } = await SimulatedKvFixture.start();
    const keys = numbered(500);
    const puts = await sim.wait(Promise.all(keys.map((key) => kv.put(key, key))));
    expect(puts).toEqual(keys.map((_, at) => ({ revision: at + 2 })));
    const entries = await sim.wait(Promise.all(keys.map((key) => kv.get(key))));
    expect(entries.map((entry) => entry?.value)).toEqual(keys);
    expect(relayedBy.length).toBeLessThan(10);
  });

  it("runs the branch of a transaction that its conditions select", async () => {
    const { sim, kv } = await SimulatedKvFixture.start();
    await sim.wait(Promise.all([kv.put("a", "1"), kv.put("b", "2")]));
    const swap = {
      conditions: [
        { key: "a", value: "1" },
        { key: "b", operator: ">", createRevision: 2 },
      ],
      success: [{ put: "a", value: "3", previous: true }, { delete: "b" }, { get: { prefix: "" } }],
      failure: [{ get: "b" }],
    } as const;
    expect(await sim.wait(kv.transaction(swap))).toMatchObject({
      succeeded: true,
      revision: 4,
      results: [
        { entries: [{ value: "1" }] },
        { count: 1, entries: [] },
        { entries: [{ value: "3" }] },
      ],
    });
    const failed = { succeeded: false, revision: 4, results: [{ count: 0, entries: [] }] };
    expect(await sim.wait(kv.transaction(swap))).toEqual(failed);
  });

  it("pages a list at one revision, and a watch inside one revision", async () => {
    const fixture = await SimulatedKvFixture.start();
    const { sim, kv, relayedBy } = fixture;
    const keys = numbered(6_000);
    await sim.wait(Promise.all(keys.map((key) => kv.put(key, ""))));
    relayedBy.length = 0;
    const list = kv.list();
    await sim.until("the second page is requested", () => relayedBy.length === 2);
    fixture.program.simClient.process.pause();
    const { revision } = await sim.wait(sim.admin.kv.delete({ prefix: "" }));
    fixture.program.simClient.process.resume();
    expect((await sim.wait(list)).entries.map(({ key }) => key)).toEqual(keys);
    const watch = await fixture.watch({ prefix: "k" }, { from: revision });
    expect(await watch.receive(keys.length)).toEqual(keys.map((key) => `${revision} ${key}`));
  });

  it("watches an unused store from the revision after its list, but from no later one", async () => {
    const fixture = await SimulatedKvFixture.start();
    const { sim, kv } = fixture;
    const { revision } = await sim.wait(kv.list());
    expect(await sim.failure(kv.watch("a", { from: revision + 2 }).next())).toMatchObject({
      code: "FUTURE_REVISION",
      details: { currentRevision: revision },
    });
    const watch = await fixture.watch("a", { from: revision + 1 });
    await sim.wait(kv.put("a", ""));
    expect(await watch.receive(1)).toEqual([`${revision + 1} a=`]);
  });

  it("returns results that are larger than a page", async () => {
    const { sim, kv } = await SimulatedKvFixture.start();
    const keys = numbered(3);
    const valueOf = (key: string) => key.padEnd(150_000, ".");
    await sim.wait(Promise.all(keys.map((key) => kv.put(key, valueOf(key)))));
    const entries = await sim.wait(Promise.all(keys.map((key) => kv.get(key))));
    const { results } = await sim.wait(kv.transaction({ success: [{ get: { prefix: "" } }] }));
    for (const read of [entries, results[0]!.entries])
      expect(read.map((entry) => entry?.value)).toEqual(keys.map(valueOf));
  });

  it("requests a large value only once while it arrives over a slow link", async () => {
    const { sim, kv, program, relayedBy } = await SimulatedKvFixture.start();
    await sim.wait(kv.put("a", new Uint8Array(200_000)));
    const { machines, network } = sim.scenario.cluster;
    for (const { host } of machines.values())
      network.setQuality(host, program.simClient.host, { ...network.quality, bytesPerMs: 500 });
    relayedBy.length = 0;
    expect((await sim.wait(kv.get("a")))?.valueBytes.length).toBe(200_000);
    expect(relayedBy).toHaveLength(1);
  });

  it("expires a lease after its client has closed, but not while it is kept alive", async () => {
    const { sim, kv, program } = await SimulatedKvFixture.start();
    const other = sim.admin.kv;
    const { id, ttlMs } = await sim.wait(kv.grantLease(2_500));
    expect(ttlMs).toBe(3_000);
    await sim.wait(kv.put("a", "1", { lease: id }));
    const keptAlive = kv.keepAlive(id);
    await sim.runFor(8_000);
    expect(await sim.wait(other.get("a"))).toMatchObject({ lease: id });
    expect((await sim.wait(other.getLease(id)))!.remainingMs).toBeGreaterThan(1_500);
    await sim.wait(Promise.all([program.client.close(), keptAlive]));
    await sim.runFor(4_000);
    expect(await sim.wait(Promise.all([other.get("a"), other.getLease(id)]))).toEqual([null, null]);
  });

  it("rejects bad input with a named error and a remedy, and changes nothing", async () => {
    const { sim, kv } = await SimulatedKvFixture.start({ defaultQuotaBytes: 1_000 });
    await sim.wait(Promise.all([kv.put("a", "1"), kv.put("a", "2"), kv.compact(3)]));
    const gets = numbered(129).map((get) => ({ get }));
    const calls = {
      TOO_LARGE: [() => kv.put("a", new Uint8Array(2e6)), () => kv.transaction({ success: gets })],
      STORE_FULL: [
        () => kv.put("a", new Uint8Array(1_000)),
        () => kv.put("a", new Uint8Array(1_000), { ttlMs: 5_000 }),
      ],
      COMPACTED: [() => kv.get("a", { revision: 2 }), () => kv.watch("a", { from: 2 }).next()],
      FUTURE_REVISION: [
        () => kv.list({ prefix: "" }, { revision: 4 }),
        () => kv.compact(4),
        () => kv.watch("a", { from: 5 }).next(),
      ],
      LEASE_NOT_FOUND: [
        () => kv.put("a", "3", { lease: "7" }),
        () => kv.keepAlive("7"),
        () => kv.revokeLease("7"),
      ],
      ABORTED: [
        () => kv.put("a", "3", { signal: AbortSignal.abort() }),
        () => kv.get("a", { signal: AbortSignal.abort() }),
      ],
    };
    for (const [code, each] of Object.entries(calls))
      for (const call of each)
        expect(await sim.failure(call()), String(call)).toMatchObject({
          code,
          advice: expect.any(String),
        });
    for (const call of [
      () => kv.put("", "3"),
      () => kv.put("a", 3 as never),
      () => kv.put("a", "3", { lease: String(2n ** 63n) }),
      () => kv.put("a", "3", { ttl: 5 } as never),
      () => kv.put("a", "3", { ttlMs: 30 }),
      () => kv.put("a", "3", { ttlMs: 5_000, lease: "7" }),
      () => kv.put("a", "3", { ifValue: undefined }),
      () => kv.put("a", "3", { ifRevision: undefined }),
      () => kv.put("a", "3", { ifRevision: 0 }),
      () => kv.put("a", "3", { ifValue: "2", ifRevision: 3 }),
      () => kv.delete("a", { ifAbsent: true } as never),
      () => kv.delete({ prefix: "a" }, { ifValue: "2" }),
      () => kv.delete({ prefix: "a", key: "a" }),
      () => kv.delete({ prefix: undefined } as never),
      () => kv.transaction({ success: [{ put: "a", value: "3" }, { delete: "a" }] }),
      () => kv.transaction({ conditions: [{ key: "a", revision: undefined } as never] }),
      () => kv.transaction({ conditions: [{ key: "a", revision: 3, value: "1" }] }),
      () => kv.transaction({ success: [{ get: "a", delete: "a" }] }),
      () => kv.grantLease(30),
      () => kv.grantLease(NaN),
    ])
      expect((await sim.failure(call())).code, String(call)).toBe("INVALID_ARGUMENT");
    expect(await sim.wait(kv.list())).toMatchObject({ revision: 3, entries: [{ value: "2" }] });
  });
});

describe("client.kv with a condition or a TTL", () => {
  it("writes only if the condition holds, and otherwise reports the current key", async () => {
    const { sim, kv } = await SimulatedKvFixture.start();
    const { revision } = await sim.wait(kv.put("a", "1", { ifAbsent: true }));
    for (const call of [
      () => kv.put("a", "2", { ifAbsent: true }),
      () => kv.put("a", "2", { ifValue: "" }),
      () => kv.put("a", "2", { ifRevision: revision + 1 }),
      () => kv.delete("a", { ifValue: "2" }),
      () => kv.delete("a", { ifRevision: revision + 1 }),
    ])
      expect(await sim.failure(call()), String(call)).toMatchObject({
        code: "CONDITION_FAILED",
        details: { current: { value: "1", revision } },
      });
    await sim.wait(kv.put("a", "2", { ifRevision: revision }));
    await sim.wait(kv.put("a", "3", { ifValue: "2", ifAbsent: false }));
    expect(await sim.wait(kv.delete("a", { ifValue: "3" }))).toEqual({ revision: 5, deleted: 1 });
    expect((await sim.failure(kv.put("a", "4", { ifValue: "3" }))).details).toEqual({
      current: null,
    });
  });

  it("deletes a key after its TTL, and keeps such a put in call order", async () => {
    const { sim, kv } = await SimulatedKvFixture.start();
    const ttl = { ttlMs: 2_500 };
    const [{ lease }] = await sim.wait(
      Promise.all([kv.put("a", "brief", ttl), kv.put("b", "brief", ttl), kv.put("b", "permanent")]),
    );
    expect(await sim.wait(kv.get("a"))).toMatchObject({ lease });
    expect(await sim.wait(kv.getLease(lease!))).toMatchObject({ ttlMs: 3_000 });
    await sim.runFor(8_000);
    expect((await sim.wait(kv.list())).entries).toMatchObject([{ key: "b", value: "permanent" }]);
  });

  it("leaves no lease behind if the put fails, and reports a lease that does not fit", async () => {
    const { sim, kv } = await SimulatedKvFixture.start({ defaultQuotaBytes: 1_000 });
    const ttlMs = 3_600_000;
    await sim.wait(kv.put("a", "1"));
    const before = await sim.wait(kv.quota());
    await sim.failure(kv.put("a", "2", { ttlMs, ifAbsent: true }));
    await sim.failure(kv.put("b", new Uint8Array(1_000), { ttlMs }));
    await sim.failure(kv.put("b", new Uint8Array(2e6), { ttlMs }));
    expect(await sim.wait(kv.quota())).toEqual(before);
    await sim.wait(kv.put("a", new Uint8Array(850)));
    expect((await sim.failure(kv.put("a", "", { ttlMs }))).code).toBe("STORE_FULL");
  });
});

describe("client.kv.keepAlive", () => {
  it("reports the whole outage, and not the time that was left for the last renewal", async () => {
    const { sim, kv } = await SimulatedKvFixture.start();
    const keepAlive = kv.keepAlive((await sim.wait(kv.grantLease(12_000))).id);
    await sim.runFor(1_000);
    for (const id of [1, 2, 3]) sim.scenario.machine(id).process!.pause();
    expect((await sim.failure(keepAlive)).message).toMatch(/within 8\.0 s/);
  });
});

describe("client.kv with a string in place of a prefix", () => {
  it("shows the right form, and selects nothing", async () => {
    const { sim, kv } = await SimulatedKvFixture.start();
    await sim.wait(Promise.all([kv.put("a/", "folder"), kv.put("a/1", "file")]));
    for (const call of [
      () => kv.list("a/" as never),
      () => kv.delete("a/"),
      async () => kv.watch("a/"),
      () => kv.transaction({ success: [{ get: "a/" }] }),
      () => kv.transaction({ success: [{ delete: "a/" }] }),
    ])
      expect(await sim.failure(call()), String(call)).toMatchObject({
        code: "INVALID_ARGUMENT",
        advice: expect.stringContaining('{ prefix: "a/" }'),
      });
    expect(await sim.wait(kv.delete({ key: "a/" }))).toMatchObject({ deleted: 1 });
    expect((await sim.wait(kv.list({ prefix: "a/" }))).entries).toMatchObject([{ key: "a/1" }]);
  });
});

describe("client.kv with the arguments of the command line", () => {
  it("says where a prefix, a TTL and other options belong", async () => {
    const { sim, kv } = await SimulatedKvFixture.withoutStore();
    const asPrefix: object = { prefix: true };
    for (const [call, message] of [
      [() => kv.get("a/", asPrefix), "as the first argument"],
      [() => kv.delete("a", asPrefix), "as the first argument"],
      [async () => kv.watch("a", asPrefix), "as the first argument"],
      [() => kv.list({ prefix: "a", limit: 1 } as never), 'also has the property "limit"'],
      [async () => kv.watch({ from: 1, prefix: "a" } as never), 'also has the property "from"'],
      [() => kv.put("a", "1", { ttl: 30 } as never), "ttlMs, which is in milliseconds"],
    ] as const)
      expect.soft((await sim.failure(call())).message, String(call)).toContain(message);
  });
});

describe("client.kv with an unused store", () => {
  it("rejects a watch with a callback, although the caller never iterates", async () => {
    const { kv } = await SimulatedKvFixture.withoutStore();
    expect(() => kv.watch("a", (() => null) as never)).toThrow("options must be an object");
  });

  it("reads the results of an empty store, and appends nothing", async () => {
    const fixture = await SimulatedKvFixture.withoutStore();
    const { sim, kv, etcd } = fixture;
    const targets = [{ value: "" }, { version: 0 }, { revision: 1 }, { createRevision: 0 }];
    const conditions = (["=", "!=", "<", ">"] as const).flatMap((operator) =>
      targets.map((target): KvCondition => ({ key: "a", operator, ...target })),
    );
    const callAll = () =>
      Promise.allSettled([
        ...[kv.get("a"), kv.get("a", { revision: 2 }), kv.list()],
        ...[kv.getLease("7"), kv.renewLease("7")],
        ...conditions.map((it) => kv.transaction({ conditions: [it], success: [{ get: "a" }] })),
      ]);
    const { lastIndex } = etcd;
    await fixture.watch("a");
    const outcomes = await sim.wait(callAll());
    expect(await sim.wait(kv.defragment())).toBe(false);
    expect(etcd.lastIndex).toBe(lastIndex);
    await fixture.startServices();
    expect(await sim.wait(callAll())).toEqual(outcomes);
  });

  it("needs no round trip for each of many concurrent deletions", async () => {
    const { sim, kv } = await SimulatedKvFixture.start();
    const deletions = numbered(1_000).map((key) => kv.delete(key, { timeoutMs: 100 }));
    expect((await sim.wait(Promise.all(deletions))).at(-1)).toEqual({ revision: 1, deleted: 0 });
  });

  it("appends nothing if the nodes have no services", async () => {
    const sim = await JournalFixture.start();
    const error = await sim.failure(sim.admin.kv.put("a", "1"));
    expect(error).toMatchObject({ code: "STORE_UNAVAILABLE" });
    expect(await sim.wait(sim.admin.storeState())).toMatchObject({ firstCommandIndex: 0 });
  });

  it("reports the whole timeout of a first put that spends most of it on finding the store", async () => {
    const { sim, kv, etcd, program } = await SimulatedKvFixture.start();
    const put = kv.put("a", "1", { timeoutMs: 5_000 });
    program.simClient.process.pause();
    await sim.runFor(2_000);
    program.simClient.process.resume();
    // The cluster fails after the client has found the store, and before the put is committed.
    const { lastIndex } = etcd;
    await sim.until("the leader has the put", () => etcd.lastIndex > lastIndex);
    for (const id of [1, 2, 3]) sim.scenario.machine(id).process!.pause();
    expect((await sim.failure(put)).summary).toMatch(/(within|waited) 5\.0 s/);
  });

  it("uses the store from the first put on, which an earlier watch reports", async () => {
    const fixture = await SimulatedKvFixture.withoutStore();
    const { sim, kv } = fixture;
    const watch = await fixture.watch("a");
    const puts = Promise.all([kv.put("a", "1"), kv.put("a", "2")]);
    await sim.runFor(1_000);
    expect(sim.scenario.machine(1).node!.isStoreUsed()).toBe(true);
    await fixture.startServices([sim.scenario.leader()!.id]);
    await sim.wait(puts);
    await sim.wait(kv.delete("a"));
    expect(await watch.receive(3)).toEqual(["2 a=1", "3 a=2", "4 a"]);
  });
});

describe("a store service", () => {
  it("refuses bytes that are no queries, and a query that would write", async () => {
    const { sim, program, relayedBy } = await SimulatedKvFixture.start();
    const rpc = program.client["rpc"];
    const ask = (body: Uint8Array) => {
      const request = { type: "store", waitMs: 0, body, consistency: "linearizable" } as const;
      return rpc.request(request, 1, rpc.clock.monotonicMs() + 500);
    };
    relayedBy.length = 0;
    expect((await sim.failure(ask(Uint8Array.of(0x91, 0x91, 99)))).code).toBe("BUSY");
    expect(relayedBy).toContain(1);
    const write = toCommand({ type: "txn", request: toTxn({ success: [{ delete: "a" }] }) });
    for (const command of [write, write.subarray(0, 3)]) {
      const body = encodeQueries([{ type: "txn", command }]);
      const batch = decodeReplies((await sim.wait(ask(body))).body);
      if (typeof batch === "string") throw new Error(batch);
      expect(batch[0]).toMatchObject({ name: "invalidQuery" });
    }
  });
});
