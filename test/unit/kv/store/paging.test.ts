/** Tests the pages and the counts of a range, for their results and for their cost. */

import * as fc from "fast-check";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import {
  AFTER_ALL_KEYS,
  fromInterval,
  type KeyInterval,
  NO_BYTES,
  toKeyString,
} from "../../../../src/formats/kv/keys.ts";
import { LARGE_PAGE_LIMIT, MAX_PAGE_KEYS } from "../../../../src/formats/kv/queries.ts";
import { KeySpace } from "../../../../src/kv/store/key-space.ts";
import { DEFAULT_LAYOUT } from "../../../../src/kv/store/layout.ts";
import { readPage } from "../../../../src/kv/store/page.ts";
import { RecordReader } from "../../../../src/kv/store/records.ts";
import { bytes } from "../../../support/etcd/store-fixture.ts";

const nameOf = (number: number) => String(number).padStart(5, "0");
const EVERY_KEY: KeyInterval = { start: "\0", end: AFTER_ALL_KEYS };

function putAll(keys: KeySpace, from: number, to: number, value = NO_BYTES): number {
  const revision = keys.revision + 1;
  for (let number = from; number < to; number++)
    keys.put(revision, bytes(nameOf(number)), value, 0n);
  return keys.revision;
}

function pageAt(
  keys: KeySpace,
  rest: KeyInterval,
  revision: number,
  limit: number,
  keysOnly = false,
) {
  const query = { type: "range", ...fromInterval(rest), revision, limit, keysOnly } as const;
  const { kvs, count } = readPage(keys, query);
  return { names: kvs.map(({ key }) => toKeyString(key)), count };
}

/** Runs `read`, and counts its calls of a method that visits a record. */
function countVisits(method: "read" | "modRevision", read: () => void): number {
  const spy = vi.spyOn(RecordReader.prototype, method);
  onTestFinished(() => spy.mockRestore());
  read();
  const visits = spy.mock.calls.length;
  spy.mockRestore();
  return visits;
}

describe("readPage", () => {
  it("returns the keys and counts of a plain list while pagers, writes and compactions alternate", async () => {
    const position = fc.noBias(fc.nat(60));
    const write = fc.record({
      type: fc.constantFrom("put", "put", "delete"),
      from: position,
      length: fc.nat(40),
    });
    const read = fc.record({
      type: fc.constantFrom("ascend", "ascend", "ascend", "descend"),
      pager: fc.nat(3),
      limit: fc.nat(5),
      // A pager that has finished starts again with these. Few values make the pagers meet.
      age: fc.nat(3),
      start: fc.constantFrom("\0", nameOf(10)),
      end: fc.constantFrom(nameOf(50), AFTER_ALL_KEYS),
    });
    const step = fc.oneof(
      { arbitrary: read, weight: 40 },
      { arbitrary: write, weight: 8 },
      fc.record({ type: fc.constant("compact"), age: fc.nat(5) }),
    );
    await fc.assert(
      fc.property(fc.array(step, { minLength: 150, maxLength: 150 }), (steps) => {
        const keys = new KeySpace({ ...DEFAULT_LAYOUT, leafEntries: 2 });
        const states = new Map<number, readonly string[]>([[1, []]]);
        const pagers = new Map<number, KeyInterval & { readonly revision: number }>();
        const revisionAt = (age: number) => Math.max(1, keys.compactRevision, keys.revision - age);
        for (const each of steps) {
          if ("from" in each) {
            const [start, end] = [nameOf(each.from), nameOf(each.from + each.length)];
            const names = states.get(keys.revision)!.filter((name) => name < start || name >= end);
            if (each.type === "put") {
              putAll(keys, each.from, each.from + each.length);
              names.push(...Array.from({ length: each.length }, (_, i) => nameOf(each.from + i)));
            } else keys.delete(keys.revision + 1, fromInterval({ start, end }));
            states.set(keys.revision, names.toSorted());
          } else if ("pager" in each) {
            let rest = pagers.get(each.pager);
            if (rest === undefined || rest.revision < keys.compactRevision)
              rest = { start: each.start, end: each.end, revision: revisionAt(each.age) };
            const { start, end, revision } = rest;
            const all = states.get(revision)!.filter((name) => name >= start && name < end);
            const expected = { names: all.slice(0, each.limit), count: all.length };
            expect(pageAt(keys, rest, revision, each.limit)).toEqual(expected);
            if (all.length <= each.limit) pagers.delete(each.pager);
            else if (each.type === "ascend")
              pagers.set(each.pager, { ...rest, start: all[each.limit]! });
            else pagers.set(each.pager, { ...rest, end: all.at(-each.limit - 1)! });
          } else keys.compact(revisionAt(each.age));
        }
      }),
    );
  });

  it("reads only one key beyond a page that large values have filled", () => {
    const keys = new KeySpace();
    putAll(keys, 0, 500, new Uint8Array(10_000));
    const read = () => expect(pageAt(keys, EVERY_KEY, 0, 2_000).names).toHaveLength(26);
    expect(countVisits("read", read)).toBe(27);
    expect(pageAt(keys, EVERY_KEY, 0, 2_000, true).names).toHaveLength(500);
  });

  it.each([
    { valueBytes: 0, count: MAX_PAGE_KEYS },
    { valueBytes: 10_000, count: 103 },
    { valueBytes: 600_000, count: 1 },
    { valueBytes: 1_500_000, count: 1 },
  ])("puts $count values of $valueBytes bytes into a large page", ({ valueBytes, count }) => {
    const keys = new KeySpace();
    putAll(keys, 0, count + 1, new Uint8Array(valueBytes));
    const page = pageAt(keys, EVERY_KEY, 0, LARGE_PAGE_LIMIT);
    expect([page.names.length, page.count]).toEqual([count, count + 1]);
  });
});

describe("the counts of pages at past revisions", () => {
  const PAGE_KEYS = 50;

  /** Returns the work for each key of some pagers that take turns, each at its own speed. */
  function visitsPerKey(keyCount: number, revisionCount: number, isDescending: boolean): number {
    const keys = new KeySpace({ ...DEFAULT_LAYOUT, leafEntries: 16 });
    const revisions = Array.from({ length: revisionCount }, () => putAll(keys, 0, keyCount));
    keys.delete(keys.revision + 1, fromInterval(EVERY_KEY));
    const pagers = [1, 1, 2, 3].map((speed, number) => ({
      speed,
      revision: revisions[number % revisionCount]!,
      done: 0,
    }));
    const visits = countVisits("modRevision", () => {
      while (pagers.some(({ done }) => done < keyCount))
        for (const pager of pagers)
          for (let page = 0; page < pager.speed && pager.done < keyCount; page++) {
            const [from, to] = isDescending ? [0, keyCount - pager.done] : [pager.done, keyCount];
            const rest = fromInterval({ start: nameOf(from), end: nameOf(to) });
            expect(keys.count(rest, pager.revision)).toBe(to - from);
            pager.done += PAGE_KEYS;
          }
    });
    return visits / keyCount;
  }

  it.each([
    ["at one revision", 1, false],
    ["at different revisions", 4, false],
    ["in descending order", 2, true],
  ])("take linear work for several pagers %s", (_, revisionCount, isDescending) => {
    const [small, large] = [500, 2_000].map((count) =>
      visitsPerKey(count, revisionCount, isDescending),
    );
    expect(large).toBeLessThan(1.5 * small!);
  });
});
