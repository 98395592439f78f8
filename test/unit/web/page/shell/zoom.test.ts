/** Tests how the page tells the browser's zoom from other changes of its window. */

import { describe, expect, it } from "vitest";
import { estimateZoom, zoomBetween } from "../../../../../src/web/page/shell/zoom.ts";

const WINDOW = {
  innerWidth: 1920,
  innerHeight: 960,
  outerWidth: 1936,
  outerHeight: 1080,
  devicePixelRatio: 1,
};
const SMALLER = { innerWidth: 1280, innerHeight: 640 };

describe("estimateZoom", () => {
  it.each([
    [1, "a sharp screen", { devicePixelRatio: 2 }],
    [1, "a screen with an unusual scale", { devicePixelRatio: 1.1 }],
    [1, "a sidebar", { innerWidth: 1452, devicePixelRatio: 2 }],
    [1, "a background tab without an outer size", { outerWidth: 0, outerHeight: 0 }],
    [1.5, "a zoomed page on a sharp screen", { ...SMALLER, devicePixelRatio: 3 }],
  ])("returns %d for %s", (zoom, _, changes) => {
    expect(estimateZoom({ ...WINDOW, ...changes })).toBe(zoom);
  });
});

describe("zoomBetween", () => {
  it.each([
    [1, "a smaller window", { ...SMALLER, outerWidth: 1296 }],
    [1, "a move to a sharper screen", { devicePixelRatio: 2 }],
    [1, "a sidebar", { innerWidth: 1280 }],
    [
      1.5,
      "a zoom that changes the outer size",
      { ...SMALLER, outerWidth: 1291, devicePixelRatio: 1.5 },
    ],
    [1.5, "a zoom that keeps the pixel ratio", SMALLER],
  ])("returns %d for %s", (factor, _, changes) => {
    expect(zoomBetween(WINDOW, { ...WINDOW, ...changes })).toBe(factor);
  });
});
