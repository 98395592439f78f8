/** Tests the store with an index of many leaves, which the other tests rarely build. */

import * as fc from "fast-check";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { KeySpace } from "../../../../src/kv/store/key-space.ts";
import { DEFAULT_LAYOUT } from "../../../../src/kv/store/layout.ts";
import { RecordReader } from "../../../../src/kv/store/records.ts";
import { NO_BYTES, toInterval, toKeyString } from "../../../../src/formats/kv/keys.ts";
import type { KeyValue } from "../../../../src/formats/kv/messages.ts";
import { bytes, deleteRequest, TINY_LAYOUT } from "../../../support/etcd/store-fixture.ts";

const KEY_COUNT = 3_000;
const nameOf = (number: number) => String(number).padStart(5, "0");
const rangeOf = (from: number, to: number) => deleteRequest(nameOf(from), nameOf(to));
const namesOf = (kvs: Iterable<KeyValue>) => Array.from(kvs, ({ key }) => toKeyString(key));

describe("a key space with many keys", () => {
  it("counts and lists like an array while runs of keys are added, deleted and compacted", async () => {
    const position = fc.noBias(fc.nat(KEY_COUNT));
    const step = fc.tuple(
      fc.boolean(),
      fc.boolean(),
      position,
      fc.noBias(fc.nat(1_200)),
      position,
      position,
    );
    const names = Array.from({ length: KEY_COUNT }, (_, number) => nameOf(number));
    await fc.assert(
      fc.property(fc.array(step, { minLength: 20, maxLength: 20 }), (steps) => {
        const keys = new KeySpace();
        const present = new Set<string>();
        for (const [adds, compacts, first, length, from, to] of steps) {
          const range = rangeOf(from, to);
          const listExpected = () => names.slice(from, to).filter((name) => present.has(name));
          const before = { revision: keys.revision, expected: listExpected() };
          const frozen = keys.contents();
          for (const name of names.slice(first, first + length)) {
            if (adds) keys.put(before.revision + 1, bytes(name), NO_BYTES, 0n);
            present[adds ? "add" : "delete"](name);
          }
          if (!adds) keys.delete(before.revision + 1, rangeOf(first, first + length));
          for (const { revision, expected } of [
            before,
            { revision: keys.revision, expected: listExpected() },
          ]) {
            expect(keys.count(range, revision)).toBe(expected.length);
            expect(namesOf(keys.scan(range, revision)).join()).toBe(expected.join());
            expect(
              namesOf(keys.scan(range, revision, true))
                .toReversed()
                .join(),
            ).toBe(expected.join());
          }
          if (!compacts) continue;
          keys.compact(keys.revision);
          expect(keys.countRetained(rangeOf(0, KEY_COUNT))).toBe(present.size);
          const restored = new KeySpace(DEFAULT_LAYOUT, frozen);
          expect(restored.load(frozen.versions)).toBe(true);
          expect(namesOf(restored.scan(range)).join()).toBe(before.expected.join());
        }
      }),
      { numRuns: 10 },
    );
  });

  it.for([4, 16])(
    "finds every version of long keys with common prefixes, in leaves of %i entries",
    async (leafEntries) => {
      // The longest stem exceeds the prefix of a leaf, and some keys differ only after their heads.
      const stem = fc.constantFrom("", "/registry/pods/production/checkout-", "\xff/".repeat(150));
      const part = fc.constantFrom("\0", "a", "\xff", "aaaa\0", "aaaab");
      const name = fc.tuple(stem, fc.array(part, { minLength: 1, maxLength: 3 }));
      const names = fc.uniqueArray(
        name.map(([first, rest]) => first + rest.join("")),
        { minLength: 2, maxLength: 40 },
      );
      const action = fc.constantFrom("put", "put", "put", "put", "delete", "delete", "compact");
      const step = fc.tuple(action, fc.noBias(fc.nat()), fc.noBias(fc.nat(20)));
      await fc.assert(
        fc.property(names, fc.array(step, { minLength: 80, maxLength: 80 }), (all, steps) => {
          const keys = new KeySpace({ ...TINY_LAYOUT, leafEntries });
          /** For each retained revision, the version of each key that exists. */
          const states = new Map([[keys.revision, new Map<string, number>()]]);
          for (const [type, choice, repeats] of steps) {
            const key = all[choice % all.length]!;
            // A run of puts gives a key a history that spans several leaves.
            for (let count = type === "put" && repeats > 15 ? repeats : 1; count > 0; count--) {
              const state = new Map(states.get(keys.revision));
              if (type === "put") {
                keys.put(keys.revision + 1, bytes(key), NO_BYTES, 0n);
                state.set(key, (state.get(key) ?? 0) + 1);
              } else if (type === "delete" && state.delete(key))
                keys.delete(keys.revision + 1, deleteRequest(key));
              else if (type === "compact" && repeats > 15) {
                keys.compact(keys.revision);
                states.clear();
              }
              states.set(keys.revision, state);
            }
            const earlier = [...states.keys()][choice % states.size]!;
            for (const revision of [keys.revision, earlier]) {
              const versions = all.map((each) => keys.get(bytes(each), revision)?.version);
              const state = states.get(revision)!;
              expect(versions.join()).toBe(all.map((each) => state.get(each)).join());
              const listed = namesOf(keys.scan(deleteRequest("\0", "\0"), revision));
              expect(listed.join()).toBe([...state.keys()].sort().join());
            }
          }
        }),
        { numRuns: 30 },
      );
    },
  );

  describe("and a lease that has few of them", () => {
    const LEASED = [5, 700, 20, 2_999, 1_500];

    /** Returns the key space, and a function that counts the later calls of a method of records. */
    function setUp(method: "lease" | "compareKeys") {
      const keys = new KeySpace(TINY_LAYOUT);
      for (let i = 0; i < KEY_COUNT; i++) keys.put(2, bytes(nameOf(i)), NO_BYTES, 0n);
      for (const i of LEASED) keys.put(3, bytes(nameOf(i)), NO_BYTES, 7n);
      const spy = vi.spyOn(RecordReader.prototype, method);
      onTestFinished(() => spy.mockRestore());
      return { keys, countCalls: () => spy.mock.calls.length };
    }

    it.for(["lease", "compareKeys"] as const)("lists the lease without calling %s", (method) => {
      const { keys, countCalls } = setUp(method);
      expect(new Set(keys.attachedTo(7n).map((key) => toKeyString(key)))).toEqual(
        new Set(LEASED.map(nameOf)),
      );
      expect(countCalls()).toBe(0);
    });

    it("deletes the lease's keys in key order, without examining the others", () => {
      const { keys, countCalls } = setUp("lease");
      expect(keys.delete(4, 7n)).toBe(LEASED.length);
      expect(countCalls()).toBeLessThanOrEqual(3 * LEASED.length);
      const deleted = namesOf(Array.from(keys.eventsFrom(4), ({ kv }) => kv));
      expect(deleted).toEqual(LEASED.map(nameOf).toSorted());
    });
  });

  it("deletes exactly the keys of a large lease, and reports them in key order", () => {
    const keys = new KeySpace();
    const count = 30_000;
    for (let i = count - 1; i >= 0; i--) keys.put(2, bytes(nameOf(i)), NO_BYTES, 7n);
    for (let i = 0; i < count; i += 10) keys.put(3, bytes(nameOf(i)), NO_BYTES, 8n);
    expect(keys.delete(4, 7n)).toBe(27_000);
    expect([keys.size, keys.attachedTo(7n).length, keys.attachedTo(8n).length]).toEqual([
      3_000, 0, 3_000,
    ]);
    const events = keys.latestEventsAfter(3);
    const some = events.within(toInterval(rangeOf(19, 23)), true);
    expect(namesOf(some.map(({ prevKv }) => prevKv!))).toEqual([19, 21, 22].map(nameOf));
    expect([20, 21].map((i) => events.touches(toInterval(rangeOf(i, i + 1))))).toEqual([
      false,
      true,
    ]);
    expect(namesOf([...keys.eventsFrom(4, 26_999)].map(({ kv }) => kv))).toEqual(["29999"]);
  });
});
