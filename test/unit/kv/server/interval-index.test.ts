/** Tests the index that finds the watches of a key. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { IntervalIndex } from "../../../../src/kv/server/interval-index.ts";
import { type KeyInterval, toInterval } from "../../../../src/formats/kv/keys.ts";
import { bytes } from "../../../support/etcd/store-fixture.ts";

function search(index: IntervalIndex<KeyInterval>, key: string): KeyInterval[] {
  const found: KeyInterval[] = [];
  index.forEachContaining(key, (item) => found.push(item));
  return found;
}

describe("IntervalIndex", () => {
  it("finds exactly the intervals that contain a key, also after deletions", async () => {
    const key = fc.string({ unit: fc.constantFrom("\0", "\x01", "a", "b", "\xff"), maxLength: 3 });
    const interval = fc
      .tuple(key, key)
      .map(([start, end]) => toInterval({ key: bytes(start), rangeEnd: bytes(end) }))
      .filter(({ start, end }) => start < end);
    const lists = [fc.array(interval), fc.array(interval), fc.array(key)] as const;
    const property = fc.property(...lists, (kept, deleted, keys) => {
      const index = new IntervalIndex<KeyInterval>();
      for (const item of [...deleted, ...kept]) index.add(item);
      for (const item of deleted) index.delete(item);
      for (const name of keys) {
        const positions = search(index, name).map((item) => kept.indexOf(item));
        expect(positions.sort((a, b) => a - b)).toEqual(
          kept.flatMap(({ start, end }, at) => (start <= name && name < end ? [at] : [])),
        );
      }
    });
    await fc.assert(property, { numRuns: 500 });
  });

  it("does not examine the intervals of other keys and prefixes", () => {
    const index = new IntervalIndex<KeyInterval>();
    const examined = new Set<string>();
    for (let number = 1_000; number < 2_000; number++) {
      const name = `/pods/${number}`;
      const next = String.fromCharCode(name.charCodeAt(name.length - 1) + 1);
      for (const end of [`${name}\0`, name.slice(0, -1) + next]) {
        index.add({
          end,
          get start() {
            examined.add(name);
            return name;
          },
        });
      }
    }
    examined.clear();
    expect(search(index, "/pods/1234")).toHaveLength(2);
    expect([...examined]).toEqual(["/pods/1234"]);
  });
});
