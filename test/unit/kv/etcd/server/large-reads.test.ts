/** Tests reads that run in steps while the store changes. */

import { describe, expect, it } from "vitest";
import type { Steps } from "../../../../../src/base/steps.ts";
import { rangeInSteps, txnInSteps } from "../../../../../src/kv/etcd/server/large-reads.ts";
import { SORT_ORDER, SORT_TARGET } from "../../../../../src/formats/kv/messages.ts";
import {
  condition,
  formatKvs,
  op,
  rangeRequest,
  StoreFixture,
  succeeded,
  txnRequest,
} from "../../../../support/etcd/store-fixture.ts";

const PAIRS = Array.from({ length: 5_000 }, (_, at) => `k${1_000 + at}=${at % 7}`);
const byValue = (sign: number) =>
  PAIRS.toSorted((a, b) => sign * (Number(a.at(-1)) - Number(b.at(-1))));

function createStore(): StoreFixture {
  const fixture = new StoreFixture();
  for (const pair of PAIRS) fixture.put(pair.slice(0, 5), pair.slice(6));
  return fixture;
}

/** Runs the steps, and changes keys all over the store after each one. */
function runWithWrites<Result>(
  fixture: StoreFixture,
  steps: Steps<Result>,
  compacts = false,
): Result {
  for (let count = 0; ; count++) {
    const step = steps.next();
    if (step.done) {
      expect(count).toBeGreaterThan(1);
      return step.value;
    }
    for (const prefix of ["k1", "k3", "k5"]) {
      fixture.delete(`${prefix}${count}`, `${prefix}${count}~`);
      fixture.put(`${prefix}999`, "changed");
      fixture.put(`${prefix}${count}new`);
    }
    if (compacts && count === 1)
      fixture.apply({ type: "compact", revision: fixture.store.revision });
  }
}

describe("a range in steps", () => {
  const { ascend, descend } = SORT_ORDER;

  it.each([
    [{}, PAIRS],
    [{ sortOrder: descend }, PAIRS.toReversed()],
    [{ limit: 4_096, keysOnly: true }, PAIRS.slice(0, 4_096).map((pair) => pair.slice(0, -1))],
    [{ minModRevision: 4_002 }, PAIRS.slice(4_000)],
    [{ sortTarget: SORT_TARGET.value, sortOrder: ascend }, byValue(1)],
    [{ sortTarget: SORT_TARGET.value, sortOrder: descend, limit: 900 }, byValue(-1).slice(0, 900)],
  ])("with %j sees only the revision of its first step", (fields, expected) => {
    const fixture = createStore();
    const steps = rangeInSteps(fixture.store, rangeRequest("k", "\0", fields));
    const { kvs, ...rest } = succeeded(runWithWrites(fixture, steps));
    expect(formatKvs(kvs)).toEqual(expected);
    expect(rest).toMatchObject({
      header: { revision: 5_001 },
      count: 5_000,
      more: "limit" in fields,
    });
  });

  it("moves to the current revision after a compaction, unless the client chose one", () => {
    const fixture = createStore();
    const read = (revision: number) =>
      runWithWrites(
        fixture,
        rangeInSteps(fixture.store, rangeRequest("k", "l", { revision })),
        true,
      );
    const { kvs, header } = succeeded(read(0));
    expect([formatKvs(kvs), header.revision]).toEqual([fixture.list(), fixture.store.revision]);
    expect(read(header.revision)).toBe("compacted");
  });

  it("sorts only a few long values in each step", () => {
    const fixture = new StoreFixture();
    for (let at = 0; at < 64; at++) fixture.put(`k${at}`, "v".repeat(300_000));
    const request = rangeRequest("k", "l", { sortTarget: SORT_TARGET.value, sortOrder: ascend });
    expect([...rangeInSteps(fixture.store, request)].length).toBeGreaterThan(8);
    expect(fixture.store.estimateKeys(request)).toBeGreaterThan(64 * 300);
  });

  it("is not needed for a count or a page of a large range", () => {
    const { store } = createStore();
    const requests = [{ countOnly: true }, { limit: 500 }, { limit: 1, minModRevision: 9 }, {}];
    const estimates = requests.map((fields) => store.estimateKeys(rangeRequest("k", "l", fields)));
    expect(estimates).toEqual([0, 500, 5_000, 5_000]);
  });
});

describe("a transaction in steps", () => {
  it("reads all of its ranges at one revision", () => {
    const fixture = createStore();
    const nested = op.txn(
      [],
      [op.range("k5999"), op.range("k", "l", { revision: 9 })],
      [condition("k1000")],
    );
    const request = txnRequest([
      op.range("k", "k4"),
      nested,
      op.range("k", "l", { countOnly: true }),
    ]);
    const expected = fixture.store.readTxn(request);
    expect(runWithWrites(fixture, txnInSteps(fixture.store, request))).toEqual(expected);
  });
});
