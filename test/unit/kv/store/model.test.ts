/** Compares the store with a naive model, and a restored store with one that never stopped. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { SIZE_LIMITS } from "../../../../src/formats/kv/limits.ts";
import { isReadOnlyTxn } from "../../../../src/formats/kv/validation.ts";
import { randomCommand, randomRange } from "../../../support/etcd/store-commands.ts";
import { sortedLeaseKeys, StoreFixture, TINY_LAYOUT } from "../../../support/etcd/store-fixture.ts";
import { StoreModel } from "../../../support/etcd/store-model.ts";

/** Limits that a few commands reach. */
const SMALL_LIMITS = {
  ...SIZE_LIMITS,
  defaultQuotaBytes: 900,
  maxHistoryBytes: 1_000,
};
const randomLimits = fc.constantFrom(SMALL_LIMITS, SIZE_LIMITS);
const randomSteps = fc.array(fc.tuple(randomCommand, randomRange), { maxLength: 60, size: "max" });

describe("the store", () => {
  it("has the same results, events, leases and sizes as the model", async () => {
    await fc.assert(
      fc.property(randomLimits, randomSteps, (limits, steps) => {
        const fixture = new StoreFixture(limits, TINY_LAYOUT);
        const { store } = fixture;
        const model = new StoreModel(limits);
        const actual: unknown[] = [];
        const expected: unknown[] = [];
        for (const [command, range] of steps) {
          const { revision } = model;
          const result = model.apply(command, fixture.index + 1);
          if (command.type === "txn" && isReadOnlyTxn(command.request))
            expect(store.readTxn(command.request)).toEqual(result);
          store.reclaim();
          actual.push([
            // A deferred result is null if its own command compacts a revision that it reads.
            ...[fixture.apply(command) ?? result, store.range(range)],
            ...[[...fixture.change.events], store.compactRevision],
            ...[store.dataBytes, store.historyBytes],
            store.leases().map((lease) => [lease, sortedLeaseKeys(store, lease.id)]),
          ]);
          expected.push([
            ...[result, model.range(range), model.eventsFrom(revision + 1)],
            model.compactRevision,
            ...[model.dataBytes, model.historyBytes()],
            model.leases.map((lease) => [
              expect.objectContaining(lease),
              model.leaseKeys(lease.id),
            ]),
          ]);
        }
        // Comparing at the end also shows that later commands have changed no result.
        expect(actual).toEqual(expected);
        expect([...store.eventsFrom(0)]).toEqual(model.eventsFrom(model.compactRevision));
      }),
      { numRuns: 150 },
    );
  });

  it("behaves identically if it is restored from a snapshot after every command", async () => {
    await fc.assert(
      fc.property(randomLimits, randomSteps, (limits, steps) => {
        const [original, restored] = [false, true].map((reloads) => {
          const fixture = new StoreFixture(limits);
          return steps.map(([command, range]) => {
            const result = fixture.apply(command);
            if (reloads) fixture.reload();
            const { store, change } = fixture;
            return [
              ...[
                result,
                { ...change, events: [...change.events] },
                store.range(range),
                [...store.eventsFrom(0)],
              ],
              ...[store.dataBytes, store.historyBytes, fixture.snapshot()],
              store.leases().map(({ id }) => sortedLeaseKeys(store, id)),
            ];
          });
        });
        expect(restored).toEqual(original);
      }),
      { numRuns: 50 },
    );
  });
});
