/** Tests the rules of the store with examples. model.test.ts covers their combinations. */

import { describe, expect, it, vi } from "vitest";
import { runToCompletion } from "../../../../src/base/steps.ts";
import { encodeSnapshot } from "../../../../src/kv/store/snapshot.ts";
import {
  COMPARE_RESULT,
  COMPARE_TARGET,
  EVENT_TYPE,
  type RequestOp,
  SORT_ORDER,
  SORT_TARGET,
} from "../../../../src/formats/kv/messages.ts";
import {
  bytes,
  condition,
  formatKvs,
  op,
  rangeRequest,
  StoreFixture,
  succeeded,
  txnRequest,
} from "../../../support/etcd/store-fixture.ts";

/** Returns a store in which each "key=value" has been put, from revision 2 on. */
function storeWith(...pairs: string[]): StoreFixture {
  const fixture = new StoreFixture();
  for (const pair of pairs) fixture.put(...(pair.split("=") as [string, string]));
  return fixture;
}

describe("a range", () => {
  it("orders keys by their bytes, even if they are long", () => {
    const long = "k".repeat(300_000);
    const pairs = ["\0=", "a=", "a\0=", `${long}a=`, `${long}b=`, "\x80=", "\x9f=", "\xff\xff="];
    expect(storeWith(...pairs.toReversed()).list()).toEqual(pairs);
  });

  it("counts the keys that the limit and the filters leave out", () => {
    const { store } = storeWith("a=1", "b=2", "c=3", "d=4");
    const response = succeeded(
      store.range(rangeRequest("a", "z", { limit: 2, minModRevision: 3 })),
    );
    expect(formatKvs(response.kvs)).toEqual(["b=2", "c=3"]);
    expect(response).toMatchObject({ more: true, count: 4 });
  });

  it("sorts only one key more than the limit if it has a sort target but no order", () => {
    const fixture = storeWith("a=3", "b=2", "c=1");
    const fields = { limit: 1, sortTarget: SORT_TARGET.value };
    expect(fixture.list(fields)).toEqual(["b=2"]);
    expect(fixture.list({ ...fields, sortOrder: SORT_ORDER.ascend })).toEqual(["c=1"]);
  });

  it.each([
    ["ascending", SORT_ORDER.ascend, "k0000="],
    ["descending", SORT_ORDER.descend, "k3000="],
  ])("finds the first key in %s order without sorting the others", (_, sortOrder, expected) => {
    const fixture = new StoreFixture();
    for (let i = 0; i < 5_000; i++) fixture.put(`k${String(i).padStart(4, "0")}`);
    // Both orders have a tie, which the lowest key wins.
    for (const key of ["k4500", "k3000"]) fixture.put(key);
    const { store } = fixture;
    const select = (limit: number) => {
      const fields = { limit, sortTarget: SORT_TARGET.version, sortOrder };
      return store.selectKeys(rangeRequest("k", "l", fields), store.revision);
    };
    const { kvs, more } = runToCompletion(select(1))!;
    expect([formatKvs(kvs), more]).toEqual([[expected], true]);
    expect(formatKvs(runToCompletion(select(2))!.kvs)[0]).toBe(expected);
    // The scan pauses twice. A sort of this many keys would add pauses of its own.
    expect([...select(1)]).toHaveLength(2);
  });

  it("reads pages of a large range at an old revision while keys come and go", () => {
    const fixture = new StoreFixture();
    const name = (i: number) => `k${String(i % 5_000).padStart(4, "0")}`;
    for (let i = 0; i < 5_000; i++) fixture.put(name(i * 7));
    const { revision } = fixture.store;
    for (let first = 0; first < 5_000; first += 250) {
      fixture.delete(name(first * 3), name(first * 3 + 120));
      fixture.put(`${name(first * 11)}+`);
      const page = fixture.store.range(rangeRequest(name(first), "l", { limit: 250, revision }));
      expect(page).toMatchObject({ count: 5_000 - first, more: first < 4_750 });
      expect(formatKvs(succeeded(page).kvs)).toEqual(
        Array.from({ length: 250 }, (_, i) => `${name(first + i)}=`),
      );
      const { kvs } = succeeded(fixture.store.range(rangeRequest("k", name(first))));
      const last = rangeRequest("k", name(first), { limit: 1, sortOrder: SORT_ORDER.descend });
      expect(fixture.store.range(last)).toMatchObject({ count: kvs.length, kvs: kvs.slice(-1) });
    }
  });
});

describe("a transaction", () => {
  it("evaluates nested conditions before any write", () => {
    const fixture = new StoreFixture();
    fixture.txn([op.put("a"), op.txn([op.put("missing")], [op.put("found")], [condition("a")])]);
    expect(fixture.list()).toEqual(["a=", "missing="]);
  });

  it("fails every condition on the value of a missing key", () => {
    const { store } = new StoreFixture();
    for (const result of Object.values(COMPARE_RESULT)) {
      const compare = condition("a", { target: COMPARE_TARGET.value, result });
      expect(store.readTxn(txnRequest([], [], [compare]))).toMatchObject({ succeeded: false });
    }
  });

  it("shows its writes to later ranges, and reports the revision after each operation", () => {
    const old = op.range("a", "", { revision: 2 });
    expect(
      storeWith("a=1").txn([op.delete("b"), op.put("a", "2"), op.range("a"), old, op.txn([])]),
    ).toMatchObject({
      header: { revision: 3 },
      responses: [
        { responseDeleteRange: { header: { revision: 2 }, deleted: 0 } },
        { responsePut: { header: { revision: 3 } } },
        { responseRange: { header: { revision: 3 }, kvs: [{ value: bytes("2") }] } },
        { responseRange: { header: { revision: 3 }, kvs: [{ value: bytes("1") }] } },
        { responseTxn: { header: { revision: 0 }, succeeded: true } },
      ],
    });
  });

  it.each([
    ["leaseNotFound", [op.put("b", "", { lease: 5n })]],
    ["futureRevision", [op.range("a", "", { revision: 3 })]],
    ["compacted", [op.range("a", "", { revision: -2 })]],
    ["keyNotFound", [op.delete("a", "\0"), op.put("a", "", { ignoreValue: true })]],
  ])("writes nothing if a later operation fails with %s", (error, operations) => {
    const fixture = storeWith("a=1");
    expect(fixture.txn([op.put("0"), ...operations])).toBe(error);
    expect(fixture.list()).toEqual(["a=1"]);
    expect(fixture.store.revision).toBe(2);
  });

  it("cannot write through readTxn", () => {
    expect(() => new StoreFixture().store.readTxn(txnRequest([op.put("a")]))).toThrow(/proposed/);
  });
});

describe("the keys that a transaction may read", () => {
  const times = <Item>(length: number, item: Item): Item[] => Array<Item>(length).fill(item);
  /** Returns a store with `count` keys from "k" up to "l". */
  const storeOf = (count: number, value = ""): StoreFixture => {
    const fixture = new StoreFixture();
    for (let first = 0; first < count; first += 100)
      fixture.txn(Array.from({ length: 100 }, (_, at) => op.put(`k${first + at}`, value)));
    return fixture;
  };
  const isRejected = (fixture: StoreFixture, success: RequestOp[]): boolean =>
    fixture.applyOnly({ type: "txn", request: txnRequest(success) }) === "tooManyOperations";

  it("are limited to 500,000, also without writes", () => {
    const { store } = storeOf(5_000);
    const read = (count: number) =>
      store.beginReadTxn(txnRequest(times(count, op.range("k", "l"))));
    expect([typeof read(100), read(101)]).toEqual(["object", "tooManyOperations"]);
  });

  it("grow with the size of the store", () => {
    const fixture = storeOf(170_000);
    const rejections = [3, 4].map((count) => isRejected(fixture, times(count, op.range("k", "l"))));
    expect(rejections).toEqual([false, true]);
  });

  it.each([
    ["conditions", op.txn([], [], times(101, condition("k", { rangeEnd: bytes("l") })))],
    ["deletions", op.txn(times(101, op.delete("k", "l")))],
    [
      "sorted ranges",
      op.txn(times(101, op.range("k", "l", { limit: 1, sortTarget: SORT_TARGET.mod }))),
    ],
    ["filtered ranges", op.txn(times(101, op.range("k", "l", { limit: 1, minModRevision: 99 })))],
  ])("include those of %s, which are rejected before any write", (_, operation) => {
    const fixture = storeOf(5_000);
    expect(isRejected(fixture, [op.put("0"), operation])).toBe(true);
    expect(fixture.store.revision).toBe(51);
  });

  it("include one for each 1,000 bytes of values that it may compare", () => {
    const value = "v".repeat(10_000);
    const fixture = storeOf(500, value);
    const sorted = (sortTarget: number) => times(100, op.range("k", "l", { sortTarget }));
    const compared = (target: number) => [
      op.txn(
        [],
        [],
        times(100, condition("k", { rangeEnd: bytes("l"), target, value: bytes(value) })),
      ),
    ];
    const requests = [
      ...[SORT_TARGET.mod, SORT_TARGET.value].map(sorted),
      ...[COMPARE_TARGET.mod, COMPARE_TARGET.value].map(compared),
    ];
    expect(requests.map((each) => isRejected(fixture, each))).toEqual([false, true, false, true]);
  });

  it("include the bytes of the history only for a range at an old revision", () => {
    const fixture = storeOf(100);
    for (let count = 0; count < 10; count++) fixture.put("a", "v".repeat(count < 9 ? 1e6 : 0));
    const sorted = (revision: number) =>
      times(100, op.range("k", "l", { sortTarget: SORT_TARGET.value, revision }));
    expect([0, 2].map((revision) => isRejected(fixture, sorted(revision)))).toEqual([false, true]);
  });

  it("include deleted keys for a range at an old revision, also after a snapshot", () => {
    const fixture = storeOf(5_000);
    fixture.delete("k", "l");
    const request = txnRequest(times(128, op.range("k", "l", { revision: 1, limit: 1 })));
    expect(fixture.store.readTxn(request)).toBe("tooManyOperations");
    fixture.reload();
    expect(fixture.store.readTxn(request)).toBe("tooManyOperations");
  });

  it.each([{ limit: 1 }, { countOnly: true }])("exclude those that %j skips", (fields) => {
    const result = storeOf(5_000).txn([op.put("0"), ...times(127, op.range("a", "z", fields))]);
    expect(succeeded(result).responses).toHaveLength(128);
  });
});

describe("a compaction", () => {
  it("retains a deletion at its revision, also in a snapshot", () => {
    const fixture = storeWith("a=1", "b=1");
    fixture.delete("a");
    fixture.apply({ type: "compact", revision: 4 });
    const expected = [
      { type: EVENT_TYPE.delete, kv: { key: bytes("a"), modRevision: 4 }, prevKv: null },
    ];
    expect([...fixture.store.eventsFrom(4)]).toMatchObject(expected);
    fixture.reload();
    expect([...fixture.store.eventsFrom(4)]).toMatchObject(expected);
    expect(fixture.list({ revision: 4 })).toEqual(["b=1"]);
    expect(fixture.store.range(rangeRequest("a", "", { revision: 3 }))).toBe("compacted");
  });

  it("lets an up-to-date watch see all of a deletion that exceeds the history", () => {
    const fixture = new StoreFixture({ maxHistoryBytes: 400, historyShare: 0 });
    for (const key of "abcde") fixture.put(key, "v");
    const { revision } = fixture.delete("a", "z").header;
    const events = [...fixture.change.events];
    fixture.put("f");
    fixture.put("g");
    expect(formatKvs(events.map(({ prevKv }) => prevKv!))).toEqual([
      "a=v",
      "b=v",
      "c=v",
      "d=v",
      "e=v",
    ]);
    expect(fixture.store.compactRevision).toBe(revision);
    expect([...fixture.store.eventsFrom(revision)]).toHaveLength(7);
  });
});

describe("a full store", () => {
  it("rejects only the commands that would make it grow", () => {
    const fixture = new StoreFixture({ defaultQuotaBytes: 48_000_000 });
    const value = bytes("v".repeat(1_000_000 - 102));
    for (let i = 10; i < 58; i++) succeeded(fixture.put(String(i), "", { value }));
    expect(fixture.store.dataBytes).toBe(48_000_000);
    expect(fixture.put("a")).toBe("noSpace");
    expect(fixture.apply({ type: "grant", id: 1n, ttl: 5 })).toBe("noSpace");
    expect(fixture.txn([op.delete("10"), op.put("abc", "", { value })])).toBe("noSpace");
    succeeded(fixture.txn([op.put("ab", "", { value }), op.delete("10")]));
    succeeded(fixture.put("11", "", { value }));
    succeeded(fixture.put("11", "", { ignoreValue: true }));
    succeeded(fixture.put("11", "shorter"));
    succeeded(fixture.put("a"));
  });
});

describe("a lease", () => {
  it("has a TTL from 2 seconds to etcd's maximum", () => {
    const fixture = new StoreFixture();
    expect(fixture.apply({ type: "grant", id: 1n, ttl: -1 })).toMatchObject({ ttl: 2 });
    expect(fixture.apply({ type: "grant", id: 2n, ttl: 9e9 })).toMatchObject({ ttl: 9e9 });
    expect(fixture.apply({ type: "grant", id: 2n, ttl: 9e9 + 1 })).toBe("leaseTtlTooLarge");
    expect(fixture.apply({ type: "grant", id: 2n, ttl: 5 })).toBe("leaseExists");
  });

  it("gets the same unused ID on every replica if the client chooses none", () => {
    const fixture = new StoreFixture();
    const usualId = (1_700_000_000_000n << 20n) + 12n;
    fixture.apply({ type: "grant", id: usualId, ttl: 5 });
    const id = usualId + (1n << 20n);
    expect(fixture.apply({ type: "grant", id: 0n, ttl: 5 })).toMatchObject({ id });
  });

  it("does not search through consecutive IDs that a client has taken in advance", () => {
    const fixture = new StoreFixture();
    const firstId = (1_700_000_000_000n << 20n) + 1_000n;
    for (let at = 0n; at < 1_000n; at++) fixture.apply({ type: "grant", id: firstId + at, ttl: 5 });
    const lookups = vi.spyOn(fixture.store, "lease");
    fixture.apply({ type: "grant", id: 0n, ttl: 5 });
    expect(lookups.mock.calls.length).toBeLessThan(5);
  });

  it("expires only if it has not been renewed, and then deletes its keys in one revision", () => {
    const fixture = new StoreFixture();
    fixture.apply({ type: "grant", id: 7n, ttl: 5 });
    const granted = fixture.change.renewedLease!;
    for (const key of "cab") fixture.put(key, "", { lease: 7n });
    fixture.put("b", "detached");
    fixture.apply({ type: "renew", id: 7n });
    const renewed = fixture.change.renewedLease!;
    expect(renewed).toEqual({
      id: 7n,
      ttl: 5,
      noGrace: false,
      owner: "",
      renewalIndex: fixture.index,
    });

    fixture.apply({ type: "expire", ...granted });
    expect(fixture.change).toMatchObject({
      events: { length: 0 },
      renewedLease: null,
      removedLeaseId: null,
    });
    fixture.apply({ type: "expire", ...renewed });
    expect(fixture.change.removedLeaseId).toBe(7n);
    expect([...fixture.change.events]).toMatchObject(
      ["a", "c"].map((key) => ({ kv: { key: bytes(key), modRevision: 6 } })),
    );
    expect(fixture.list()).toEqual(["b=detached"]);
    expect(fixture.apply({ type: "renew", id: 7n })).toMatchObject({ ttl: 0 });
    expect(fixture.change.removedLeaseId).toBeNull();
  });
});

describe("a restore", () => {
  it("raises the revision, and compacts", () => {
    const fixture = storeWith("a=1", "a=2");
    fixture.apply({ type: "restore", revision: 1e6 });
    expect(fixture.change.events).toHaveLength(0);
    expect(fixture.store).toMatchObject({ revision: 1e6, compactRevision: 1e6 });
    expect(fixture.store.range(rangeRequest("a", "", { revision: 3 }))).toBe("compacted");
    expect(fixture.list()).toEqual(["a=2"]);
    expect(fixture.put("b")).toMatchObject({ header: { revision: 1_000_001 } });
  });

  it.each([
    ["was unusable", 0],
    ["gives no higher revision", 3],
  ])("skips a billion revisions if the clock %s", (_, revision) => {
    const fixture = storeWith("a=1", "a=2");
    fixture.apply({ type: "restore", revision });
    expect(fixture.store).toMatchObject({ revision: 1e9 + 3, compactRevision: 1e9 + 3 });
  });
});

describe("the recorded age of a lease", () => {
  it.each([
    ["grows with each checkpoint of one leader", "checkpoint", 2_000],
    ["is reset by a restore, which may have lost a renewal", "new", 0],
    ["excludes a period during which it was renewed", "renewal", 0],
  ])("%s", (_, event, ageMs) => {
    const fixture = new StoreFixture();
    const checkpoint = (sinceIndex: number) =>
      fixture.apply({ type: "checkpoint", sinceIndex, elapsedMs: 1_000, availableAtMs: 0 });
    fixture.apply({ type: "grant", id: 7n, ttl: 5 });
    checkpoint(fixture.index);
    if (event === "renewal") fixture.apply({ type: "renew", id: 7n });
    if (event === "new") fixture.apply({ type: "restore", revision: 0 });
    else checkpoint(fixture.index - 1);
    expect(fixture.store.leaseAge(7n).ageMs).toBe(ageMs);
  });

  it("has its own outage and time, even if another lease has the same age", () => {
    const fixture = new StoreFixture();
    const startMs = fixture.timeMs;
    const checkpoint = (elapsedMs: number, availableAtMs: number) => {
      fixture.timeMs += 5_000;
      fixture.apply({ type: "checkpoint", sinceIndex: fixture.index, elapsedMs, availableAtMs });
    };
    fixture.apply({ type: "grant", id: 7n, ttl: 5 });
    fixture.timeMs += 2_000;
    fixture.apply({ type: "grant", id: 8n, ttl: 5 });
    checkpoint(1_000, 0);
    expect([7n, 8n].map((id) => fixture.store.leaseAge(id).outageMs)).toEqual([6_000, 4_000]);
    fixture.apply({ type: "revoke", id: 7n });
    checkpoint(0, fixture.timeMs + 5_000);
    const recordedAtMs = startMs + 12_000;
    expect(fixture.store.leaseAge(8n)).toEqual({ ageMs: 1_000, outageMs: 4_000, recordedAtMs });
  });

  it("stays in a snapshot as it was when the snapshot began", () => {
    const fixture = new StoreFixture();
    const checkpoint = (elapsedMs: number) => {
      fixture.timeMs += 5_000;
      fixture.apply({ type: "checkpoint", sinceIndex: fixture.index, elapsedMs, availableAtMs: 0 });
    };
    fixture.apply({ type: "grant", id: 7n, ttl: 5 });
    checkpoint(1_000);
    fixture.apply({ type: "grant", id: 8n, ttl: 5 });
    const recordedAtMs = fixture.timeMs;
    const parts = encodeSnapshot(fixture.store.contents());
    checkpoint(500);
    fixture.load(parts);
    expect([7n, 8n].map((id) => fixture.store.leaseAge(id))).toEqual([
      { ageMs: 1_000, outageMs: 4_000, recordedAtMs },
      { ageMs: 0, outageMs: 0, recordedAtMs },
    ]);
  });
});
