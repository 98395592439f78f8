/** Tests which indexes the page shows if the logs are short, long or far apart. */

import { describe, expect, it } from "vitest";
import type { Scene } from "../../../../../src/teaching/trace/steps.ts";
import {
  chooseColumns,
  focusOf,
  foldColumns,
  scrollColumns,
  type WindowOptions,
} from "../../../../../src/web/page/cluster/log-window.ts";
import { sceneOf } from "../../../../support/browser/scenes.ts";

/** Returns the first and last index in a width that holds 7 wide or 13 narrow columns. */
function windowOf(scene: Scene, options: Partial<WindowOptions> = {}): unknown[] {
  const columns = chooseColumns(scene, {
    widthRem: 42,
    highestIndex: 0,
    focus: null,
    textLengthAt: () => 6,
    ...options,
  });
  return [columns[0], columns.at(-1)];
}

describe("chooseColumns", () => {
  it("shows empty columns if all logs are empty", () => {
    expect(windowOf(sceneOf({}, {}))).toEqual([1, 5]);
  });

  it("shows the whole logs if they fit into narrow columns", () => {
    expect(windowOf(sceneOf({ lastIndex: 12 }, { lastIndex: 4 }))).toEqual([1, 12]);
  });

  it("shows fewer columns instead of cutting a text", () => {
    const textLengthAt = (index: number) => (index === 8 ? "pay ana 10".length : 3);
    expect(windowOf(sceneOf({ lastIndex: 12 }), { textLengthAt })).toEqual([6, 12]);
  });

  it("reserves the columns that later steps will fill", () => {
    expect(windowOf(sceneOf({ lastIndex: 2 }), { highestIndex: 11 })).toEqual([1, 11]);
  });

  it("shows the whole logs of a replay on a phone if their terms fit", () => {
    const scene = sceneOf({ lastIndex: 12 });
    expect(windowOf(scene, { widthRem: 18.5, highestIndex: 12 })).toEqual([1, 12]);
    expect(windowOf(scene, { widthRem: 18.5 })).toEqual([10, 12]);
  });

  it("shows the end of long logs, even if a follower is far behind", () => {
    const scene = sceneOf({ role: "leader", lastIndex: 1_234_567 }, { lastIndex: 9 });
    expect(windowOf(scene)).toEqual([1_234_561, 1_234_567]);
  });

  it("keeps the end of the leader's log visible if another log is much longer", () => {
    const scene = sceneOf({ role: "leader", lastIndex: 100 }, { lastIndex: 900 });
    expect(windowOf(scene)).toEqual([97, 103]);
  });

  it("moves to the focus only if it is not visible already", () => {
    const scene = sceneOf({ role: "leader", lastIndex: 100 }, { lastIndex: 50 });
    expect(windowOf(scene, { focus: 94 })).toEqual([94, 100]);
    expect(windowOf(scene, { focus: 50 })).toEqual([47, 53]);
  });
});

describe("scrollColumns", () => {
  /** Scrolls four columns that end at index 20 by default. The indexes 10 to 15 are one fold. */
  function scroll(scene: Scene, last: number | null, count: number, indexes = [17, 18, 19, 20]) {
    const labelOf = (index: number, term: number) => {
      return { index, term, kind: index >= 10 && index <= 15 ? "internal" : "entry", text: "" };
    };
    return scrollColumns({ scene, labelOf, indexes, foldsInternal: true }, last, count);
  }

  it("counts a fold as one column in both directions", () => {
    expect(scroll(sceneOf({ lastIndex: 20 }), 16, -2)).toBe(9);
    expect(scroll(sceneOf({ lastIndex: 20 }), 9, 2)).toBe(16);
  });

  it("stops at the first entry that a node lists", () => {
    const scene = sceneOf({ lastIndex: 20, termRuns: [{ firstIndex: 9, term: 1 }] });
    expect([-100, -Infinity].map((count) => scroll(scene, null, count))).toEqual([17, 17]);
  });

  it("stops at the default columns before it goes on to the end of a longer log", () => {
    const scene = sceneOf({ lastIndex: 20 }, { lastIndex: 30 });
    expect([scroll(scene, 5, 100), scroll(scene, null, 100)]).toEqual([null, 30]);
  });

  it.each([0, 4])("does not move if all %i entries fit", (lastIndex) => {
    for (const count of [-1, 1])
      expect(scroll(sceneOf({ lastIndex }), null, count, [1, 2, 3, 4])).toBeNull();
  });
});

describe("foldColumns", () => {
  /** Folds four columns that end at index 9. Only the given indexes have no internal entry. */
  function fold(scene: Scene, kinds: Record<number, string>): string[] {
    const labelOf = (index: number, term: number) =>
      index < 1 ? undefined : { index, term, kind: kinds[index] ?? "internal", text: "" };
    return foldColumns(scene, [6, 7, 8, 9], labelOf).map(({ index, foldedCount }) =>
      foldedCount === 0 ? `${index}` : `${index}-${index + foldedCount - 1}`,
    );
  }

  it("shows earlier entries in place of internal ones, and never folds those of Raft", () => {
    const kinds = { 1: "entry", 2: "command", 3: "configuration", 4: "noop", 7: "trim" };
    expect(fold(sceneOf({ lastIndex: 9 }), kinds)).toEqual(["2", "3", "4", "5-9"]);
  });

  it("folds neither trimmed entries nor indexes without an entry", () => {
    const kinds = { 6: "trimmed", 7: "trimmed", 8: "no entry", 9: "no entry" };
    expect(fold(sceneOf({ lastIndex: 9 }), kinds)).toEqual(["6", "7", "8", "9"]);
  });

  it("adds empty columns if the whole log then fits", () => {
    expect(fold(sceneOf({ lastIndex: 9 }), { 1: "noop" })).toEqual(["1", "2-9", "10", "11"]);
  });

  it("ends a fold where a log ends, where the logs differ, and at a commit index", () => {
    const termRuns = [
      { firstIndex: 1, term: 1 },
      { firstIndex: 6, term: 2 },
    ];
    const scene = sceneOf(
      { lastIndex: 9, commitIndex: 7, termRuns },
      { lastIndex: 9 },
      { lastIndex: 3 },
    );
    expect(fold(scene, {})).toEqual(["1-3", "4-5", "6-7", "8-9"]);
  });
});

describe("focusOf", () => {
  it("returns the end of the log that has changed, or null", () => {
    const before = sceneOf({ lastIndex: 100 }, { lastIndex: 40 });
    expect(focusOf(before, sceneOf({ lastIndex: 100 }, { lastIndex: 50 }))).toBe(50);
    expect(focusOf(before, sceneOf({ lastIndex: 100, term: 2 }, { lastIndex: 40 }))).toBeNull();
  });
});
