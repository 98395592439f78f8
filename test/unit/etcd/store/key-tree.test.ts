/** Tests the ordered map with trees of several levels, which the other tests rarely build. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { countKeys, createKeyTree, removeKeys } from "../../../../src/etcd/store/key-tree.ts";

const KEY_COUNT = 6_000;
const nameOf = (number: number) => String(number).padStart(5, "0");

describe("a key tree", () => {
  it("counts and lists like an array while runs of keys are added and removed", () => {
    const position = fc.noBias(fc.nat(KEY_COUNT));
    const step = fc.tuple(fc.boolean(), position, fc.noBias(fc.nat(1_200)), position, position);
    fc.assert(
      fc.property(fc.array(step, { minLength: 20, maxLength: 20 }), (steps) => {
        const names = Array.from({ length: KEY_COUNT }, (_, number) => nameOf(number));
        const present = new Set(names);
        let tree = createKeyTree([...names], [...names]);
        for (const [adds, first, length, from, to] of steps) {
          const run = names.slice(first, first + length).filter((it) => present.has(it) !== adds);
          if (adds) {
            for (const name of run) present.add(name);
            for (const name of run) tree.set(name, name);
          } else {
            for (const name of run) present.delete(name);
            tree = removeKeys(tree, run, (name) => !present.has(name));
          }
          expect(countKeys(tree, { start: nameOf(from), end: nameOf(to) })).toBe(
            names.slice(from, to).filter((name) => present.has(name)).length,
          );
        }
        expect(tree.valuesArray().join()).toBe(names.filter((name) => present.has(name)).join());
      }),
      { numRuns: 10 },
    );
  });
});
