/** Tests that the history of a store adds no work to requests that return none of it. */

import { describe, expect, it, onTestFinished, vi } from "vitest";
import { encodeCommand } from "../../../../src/formats/kv/commands.ts";
import { type RangeRequest, SORT_ORDER } from "../../../../src/formats/kv/messages.ts";
import { Leaf } from "../../../../src/kv/store/leaf.ts";
import { RecordReader } from "../../../../src/kv/store/records.ts";
import {
  bytes,
  condition,
  deleteRequest,
  op,
  rangeRequest,
  StoreFixture,
  succeeded,
  txnRequest,
} from "../../../support/etcd/store-fixture.ts";

const KEY_COUNT = 100;
/** The number of old versions or deleted keys for each key that exists. */
const AGE = 300;
const NAMES = Array.from({ length: KEY_COUNT }, (_, number) => `k${100 + number}`);
/** A condition that holds for all keys, so that it must examine each. */
const ALL_EXIST = condition("k", { rangeEnd: bytes("l"), result: 1 });

/** Ways to give the range from "k" to "l" a history. Each leaves none but the keys in `NAMES`. */
const HISTORIES: Readonly<Record<string, (fixture: StoreFixture) => void>> = {
  "old versions": (fixture) => {
    for (let round = 0; round < AGE; round++) putAll(fixture, NAMES);
  },
  "deleted keys between the others": (fixture) => {
    for (let round = 0; round < AGE; round++) putAll(fixture, NAMES, `/${round}`);
    for (const name of NAMES) fixture.delete(`${name}/`, `${name}0`);
  },
  "deleted keys before the others": (fixture) => {
    for (let round = 0; round < AGE; round++)
      putAll(
        fixture,
        NAMES.map((name) => `k0/${round}/${name}`),
      );
    fixture.delete("k0", "k1");
  },
};

/** Requests that each return the number of keys that they have found. `past` is an old revision. */
const REQUESTS: Readonly<Record<string, (fixture: StoreFixture, past: number) => number>> = {
  "a range": (fixture) => read(fixture, {}).kvs.length,
  "a descending range": (fixture) => read(fixture, { sortOrder: SORT_ORDER.descend }).kvs.length,
  "a range with a limit": (fixture) => read(fixture, { limit: 1 }).count,
  "a count": (fixture) => read(fixture, { countOnly: true }).count,
  "a range at an old revision": (fixture, revision) => read(fixture, { revision }).kvs.length,
  "a count at an old revision": (fixture, revision) =>
    read(fixture, { revision, countOnly: true }).count,
  "a deletion": (fixture) => fixture.delete("k", "l").deleted,
  "a deletion that returns its keys": (fixture) => fixture.delete("k", "l", true).prevKvs.length,
  "a transaction": (fixture) => {
    const { responses } = succeeded(
      fixture.txn([op.put("z"), op.range("k", "l")], [], [ALL_EXIST]),
    );
    return responses[1]!.responseRange!.kvs.length;
  },
};

function putAll(fixture: StoreFixture, names: readonly string[], suffix = ""): void {
  succeeded(fixture.txn(names.map((name) => op.put(name + suffix))));
}

function read({ store }: StoreFixture, fields: Partial<RangeRequest>) {
  return succeeded(store.range(rangeRequest("k", "l", fields)));
}

/**
 * Returns a store with the keys in `NAMES`, and a revision that many other writes have followed.
 */
function createStore(addHistory?: (fixture: StoreFixture) => void) {
  const fixture = new StoreFixture();
  addHistory?.(fixture);
  putAll(fixture, NAMES);
  const past = fixture.store.revision;
  for (let round = 0; round < AGE / 2; round++) putAll(fixture, ["x", "y"], `/${round}`);
  for (let round = 0; round < AGE / 2; round++)
    putAll(
      fixture,
      NAMES.map((name) => `z${name}`),
    );
  return { fixture, past };
}

/** Runs a request, and counts its accesses to records and the entries that it tests in leaves. */
function countWork(request: () => number): number {
  const records = RecordReader.prototype as unknown as { bufferOf: () => unknown };
  const spies = [vi.spyOn(records, "bufferOf"), vi.spyOn(Leaf.prototype, "isSelected")];
  onTestFinished(() => void vi.restoreAllMocks());
  expect(request()).toBe(KEY_COUNT);
  const work = spies.reduce((sum, { mock }) => sum + mock.calls.length, 0);
  vi.restoreAllMocks();
  return work;
}

describe.each(Object.entries(HISTORIES))("a store with many %s", (_, addHistory) => {
  it.each(Object.entries(REQUESTS))("does little more for %s than a new store", (_, request) => {
    const [fresh, old] = [createStore(), createStore(addHistory)].map(({ fixture, past }) =>
      countWork(() => request(fixture, past)),
    );
    // The searches for the two ends of the range take a few more steps in a larger index.
    expect(old).toBeLessThan(1.5 * fresh! + 2 * KEY_COUNT);
  });

  it("finds the keys of an old revision by a search if they have changed since", () => {
    const { fixture, past } = createStore(addHistory);
    for (let round = 0; round < AGE; round++) putAll(fixture, NAMES);
    const work = countWork(() => read(fixture, { revision: past }).kvs.length);
    expect(work).toBeLessThan((KEY_COUNT * AGE) / 4);
  });

  it("estimates the same costs as a new store, so that no request waits as a large one", () => {
    const [fresh, old] = [createStore(), createStore(addHistory)].map(({ fixture, past }) => {
      const { store } = fixture;
      const request = txnRequest([op.range("k", "l"), op.delete("k", "l")], [], [ALL_EXIST]);
      return {
        range: store.estimateKeys(rangeRequest("k", "l")),
        pastRange: store.estimateKeys(rangeRequest("k", "l", { revision: past })),
        txn: store.txnCost(request),
        command: store.workOf(encodeCommand({ type: "txn", request })),
        conditionBytes: fixture.txn([], [], [ALL_EXIST]) && store.extraWorkBytes,
        deletion: fixture.applyOnly({ type: "deleteRange", request: deleteRequest("k", "l", true) })
          .constructor.name,
      };
    });
    expect(old).toEqual(fresh);
  });
});

describe("a store with many deleted keys", () => {
  it("counts them toward the limit of a transaction, as all releases must", () => {
    const { fixture } = createStore(HISTORIES["deleted keys before the others"]);
    const ranges = Array.from({ length: 128 }, () => op.range("k", "l"));
    expect(fixture.txn(ranges)).toBe("tooManyOperations");
  });
});
