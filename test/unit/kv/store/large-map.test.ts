/** Compares `LargeMap` with a `Map`, using parts that are small enough to fill and empty often. */

import { describe, expect, it } from "vitest";
import { LargeMap } from "../../../../src/kv/store/large-map.ts";

describe("LargeMap", () => {
  it.each([1, 2, 3])("behaves like a Map with parts of %i entries", (maxPartSize) => {
    const keys = [0, 1, 2, 3];
    const steps = 5;
    const choices = 2 * keys.length;
    // Each number stands for one sequence of steps, which each set or delete one of the keys.
    for (let sequence = 0; sequence < choices ** steps; sequence++) {
      const map = new LargeMap<number, number>(maxPartSize);
      const model = new Map<number, number>();
      for (let step = 0; step < steps; step++) {
        const choice = Math.floor(sequence / choices ** step) % choices;
        for (const target of [map, model]) {
          if (choice < keys.length) target.set(choice, step);
          else target.delete(choice - keys.length);
        }
      }
      expect(JSON.stringify([map.size, map.toArray(), keys.map((key) => map.get(key))])).toBe(
        JSON.stringify([model.size, [...model.values()], keys.map((key) => model.get(key))]),
      );
    }
  });
});
