/** Tests the bounds on the results that a server retains for `client.kv`. */

import { describe, expect, it } from "vitest";
import {
  GENERATION_BYTES,
  GENERATION_RESULTS,
  RecentResults,
} from "../../../../src/kv/server/recent-results.ts";
import { MISSING_KEY } from "../../../../src/kv/store/key-space.ts";
import { systemClock } from "../../../../src/base/os/clock.ts";
import { op, StoreFixture, txnRequest } from "../../../support/etcd/store-fixture.ts";

const header = { clusterId: 0n, memberId: 0n, revision: 7, raftTerm: 0 };

const plainPut = () => ({ header, prevKv: null });
const largePut = () => ({
  header,
  prevKv: { ...MISSING_KEY, value: new Uint8Array(GENERATION_BYTES / 32) },
});

describe("RecentResults", () => {
  it.each([
    ["number", GENERATION_RESULTS, plainPut],
    ["size", 32, largePut],
  ])("retains at least one generation and at most two, by %s", (_, generation, createResult) => {
    const results = new RecentResults(systemClock);
    for (let index = 1; index <= 2 * generation; index++) results.add(index, createResult());
    expect(results.get(1)).toBeDefined();
    results.add(2 * generation + 1, createResult());
    expect(results.get(generation)).toBeUndefined();
    expect(results.get(generation + 1)).toBeDefined();
  });

  const shared = largePut();
  // The store returns a new view of a large value for each read.
  const viewOfShared = () => ({
    header,
    prevKv: { ...MISSING_KEY, value: shared.prevKv.value.subarray() },
  });
  const responses = Array.from({ length: 128 }, () => ({ responsePut: plainPut() }));
  const bulkLoad = { header, succeeded: true, responses };
  it.each([
    ["a put while others return large values", plainPut(), largePut],
    ["a renewal while others return large values", { header, id: 1n, ttl: 2 }, largePut],
    ["the first of many commands that return the same large value", shared, viewOfShared],
    ["the first of many transactions of 128 puts", bulkLoad, () => bulkLoad],
  ])("retains the result of %s", (_, first, createLater) => {
    const results = new RecentResults(systemClock);
    results.add(1, first);
    for (let index = 2; index <= 2_000; index++) results.add(index, createLater());
    expect(results.get(1)).toBeDefined();
  });

  describe("with deferred results", () => {
    /** Returns the results of commands that each read 200 keys. */
    function addReads(count: number, rangeEnd = "l") {
      const fixture = new StoreFixture();
      for (let at = 0; at < 200; at++) fixture.put(`k${at}`);
      const results = new RecentResults(systemClock);
      const request = txnRequest([op.put("done"), op.range("k", rangeEnd)]);
      for (let index = 1; index <= count; index++)
        results.add(index, fixture.applyOnly({ type: "txn", request }));
      return { fixture, results };
    }

    it("evaluates them in any order, and retains the keys for further pages", () => {
      const { results } = addReads(2);
      const fetched = [results.get(2), results.get(1)];
      expect(fetched).toMatchObject([{ revision: 203 }, { revision: 202 }]);
      expect([results.get(2) === fetched[0], results.get(1) === fetched[1]]).toEqual([true, true]);
    });

    it("has no result for one whose revision is compacted before the first request", () => {
      const { fixture, results } = addReads(2);
      results.get(1);
      fixture.apply({ type: "compact", revision: fixture.store.revision });
      expect([typeof results.get(1), results.get(2)]).toEqual(["object", undefined]);
    });

    it("counts the requests that they retain", () => {
      const { results } = addReads(40, "l".repeat(1e6));
      expect([results.get(1), typeof results.get(40)]).toEqual([undefined, "object"]);
    });
  });
});
