/** Tests the results whose reads the store evaluates only on demand. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { DeferredResult } from "../../../../src/kv/store/deferred-result.ts";
import type { StoreInput } from "../../../../src/kv/store/store.ts";
import { SIZE_LIMITS } from "../../../../src/formats/kv/limits.ts";
import {
  type DeleteRangeResponse,
  SORT_ORDER,
  type TxnResponse,
} from "../../../../src/formats/kv/messages.ts";
import { countExaminedKeys } from "../../../support/etcd/examined-keys.ts";
import { randomCommand } from "../../../support/etcd/store-commands.ts";
import {
  deleteRequest,
  formatKvs,
  op,
  StoreFixture,
  succeeded,
  txnRequest,
} from "../../../support/etcd/store-fixture.ts";
import { StoreModel } from "../../../support/etcd/store-model.ts";

/** An operation without effect, whose other branch makes a transaction costly enough to defer. */
const COSTLY = op.txn(
  [],
  [..."0123456789ab".split("").map((key) => op.put(key)), ...Array(12).fill(op.range("a", "b"))],
);

function createStore(keys: number): StoreFixture {
  const fixture = new StoreFixture();
  for (let at = 0; at < keys; at++) fixture.put(`k${1_000 + at}`, "old");
  return fixture;
}

describe("a deferred result", () => {
  it("equals the model's after any later commands, unless they compact its revisions", async () => {
    let evaluatedCount = 0;
    await fc.assert(
      fc.property(fc.array(randomCommand, { maxLength: 40, size: "max" }), (commands) => {
        const fixture = new StoreFixture();
        const model = new StoreModel(SIZE_LIMITS);
        const outcomes = commands.map((original) => {
          let command: StoreInput = original;
          if (original.type === "txn") {
            const { compare, success, failure } = original.request;
            const all = op.range("\0", "\0", { sortOrder: fixture.index % 3 });
            const request = txnRequest([...success, all, COSTLY], [...failure, all], [...compare]);
            command = { type: "txn", request };
          }
          const expected = model.apply(command, fixture.index + 1);
          return { expected, result: fixture.applyOnly(command) };
        });
        for (const { expected, result } of outcomes) {
          if (!(result instanceof DeferredResult)) continue;
          const isLost = result.oldestRevision < fixture.store.compactRevision;
          expect(result.finish()).toEqual(isLost ? null : expected);
          if (!isLost) evaluatedCount++;
        }
      }),
      { numRuns: 150 },
    );
    expect(evaluatedCount).toBeGreaterThan(100);
  });

  it("sees the earlier writes of its transaction in every step, but no later command", () => {
    const fixture = createStore(5_000);
    const before = fixture.list();
    const request = txnRequest([
      op.delete("k2", "k3"),
      op.put("k4000", "new"),
      op.range("k", "l", { sortOrder: SORT_ORDER.descend }),
      op.put("k1000", "later"),
    ]);
    const steps = (fixture.applyOnly({ type: "txn", request }) as DeferredResult).evaluate();
    let step = steps.next();
    for (let count = 0; !step.done; step = steps.next()) fixture.delete(`k1${count++}`, "k2");
    const { responses } = step.value as TxnResponse;
    const { kvs, count } = responses[2]!.responseRange!;
    const expected = before
      .filter((pair) => !pair.startsWith("k2"))
      .map((pair) => pair.replace("k4000=old", "k4000=new"));
    expect([formatKvs(kvs), count]).toEqual([expected.toReversed(), 4_000]);
  });

  it("examines the previous keys of a large deletion only on demand", () => {
    const fixture = createStore(200);
    const before = fixture.list();
    const examined = countExaminedKeys();
    const request = deleteRequest("k", "l", true);
    const result = fixture.applyOnly({ type: "deleteRange", request }) as DeferredResult;
    expect(examined.count).toBe(0);
    const { prevKvs } = result.finish() as DeleteRangeResponse;
    expect(formatKvs(prevKvs)).toEqual(before);
  });
});

describe("a transaction in a full store", () => {
  it("examines only as many deleted keys as make room for its puts", () => {
    const fixture = createStore(1_000);
    fixture.apply({ type: "setQuota", quotaBytes: fixture.store.dataBytes });
    const examined = countExaminedKeys();
    succeeded(fixture.txn([op.put("a", "v".repeat(500)), op.delete("k", "l")]));
    expect(examined.count).toBe(6);
  });
});
