/** Tests which entries the live view reads on demand. */

import { describe, expect, it } from "vitest";
import {
  EarlierEntries,
  RETAINED_DISTANCE,
} from "../../../../../src/web/page/live/earlier-entries.ts";

describe("EarlierEntries", () => {
  it("reads a long fold in growing ranges, and stops before it would forget a part of it", () => {
    const entries = new EarlierEntries();
    const last = 100_000;
    let readCount = 0;
    let first = last + 1;
    for (; readCount < 100; readCount++) {
      // Every entry is internal, so each read lengthens the fold and uncovers another column.
      const columns = [
        { index: first - 1, foldedCount: 0 },
        { index: first, foldedCount: last + 1 - first },
      ];
      const shown = { columns, selected: null };
      const range = entries.nextRange(shown, (index) => index <= last);
      if (range === null) break;
      const labels = Array.from({ length: range.to - range.from + 1 }, (_, offset) => ({
        index: range.from + offset,
        term: 1,
        kind: "internal",
        text: "",
      }));
      entries.add(labels, shown);
      first = range.from;
    }
    expect(last + 1 - first).toBe(RETAINED_DISTANCE);
    expect(readCount).toBeLessThan(30);
    expect([first, last].map((index) => entries.labelOf(index, 1)?.index)).toEqual([first, last]);
  });
});
