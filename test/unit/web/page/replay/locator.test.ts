/** Tests that the page keeps its place in a replay that gains and loses steps. */

import { describe, expect, it } from "vitest";
import { createLocator } from "../../../../../src/web/page/replay/locator.ts";

describe("createLocator", () => {
  const locate = createLocator([
    { id: "c", timeMs: 30 },
    { id: "d", timeMs: 30 },
    { id: "f", timeMs: 50 },
  ]);

  it("finds a step by its ID, also if other steps have the same time", () => {
    expect(locate({ id: "d", timeMs: 30 })).toBe(1);
  });

  it("returns the next step in time for a step that is gone, or else the last one", () => {
    expect(locate({ id: "a", timeMs: 10 })).toBe(0);
    expect(locate({ id: "e", timeMs: 40 })).toBe(2);
    expect(locate({ id: "g", timeMs: 60 })).toBe(2);
  });
});
