/** What people are told of a node, and when. */

import { expect, it } from "vitest";
import type { Diagnostic } from "../../../src/diagnostics/diagnostics.ts";
import { DiagnosticTracker } from "../../../src/node/diagnostic-tracker.ts";

// ---------------------------------------------------------------------------------------------
// When a fact is told: not at once, then ever more seldom.

/** The seconds at which something is told, looking twice a second. `holds` null: nothing does. */
function toldAt(seconds: number, holds: (second: number) => Diagnostic | null): readonly number[] {
  const watch = new DiagnosticTracker();
  const told: number[] = [];
  for (let nowMs = 0; nowMs <= seconds * 1_000; nowMs += 500) {
    const fact = holds(nowMs / 1_000);
    const events = watch.update(fact === null ? [] : [fact], nowMs);
    if (events.some(({ type }) => type === "diagnostic")) told.push(nowMs / 1_000);
  }
  return told;
}

const outside: Diagnostic = { type: "non-member", id: 4, members: [1, 2, 3] };

it("after 2 s, 10 s, 1 min and then every 10 min", () => {
  expect(toldAt(1_900, () => outside)).toEqual([2, 10, 60, 600, 1_200, 1_800]);
});

it("after 10 s at first, where others may be about to be started", () => {
  const unheard: Diagnostic = { type: "undiscovered", ids: [3], localHost: "10.0.0.7" };
  expect(toldAt(61, () => unheard)).toEqual([10, 60]);
});

it("anew after a break, and not at all while breaks are short", () => {
  expect(toldAt(13, (second) => (second === 5 ? null : outside))).toEqual([2, 7.5]);
  expect(toldAt(13, (second) => (second % 2 === 0 ? null : outside))).toEqual([]);
});

it("is not over while only its details change", () => {
  const watch = new DiagnosticTracker();
  const changed: Diagnostic = { type: "non-member", id: 4, members: [1, 2] };
  for (const nowMs of [0, 2_000]) watch.update([outside], nowMs);
  expect(watch.update([changed], 2_100)).toEqual([]);
  expect(watch.update([], 2_200)).toEqual([{ type: "diagnostic resolved", diagnostic: changed }]);
});

it("and stands in the report of that node as long as it holds", () => {
  const watch = new DiagnosticTracker();
  const told = [0, 1_900, 2_000].map((nowMs) => {
    watch.update([outside], nowMs);
    return watch.reported.length;
  });
  expect([told, watch.update([], 2_100), watch.reported]).toEqual([
    [0, 0, 1],
    [{ type: "diagnostic resolved", diagnostic: outside }],
    [],
  ]);
});

it("as the same where only its details change, and as another one when others are meant", () => {
  const fenced = (createdAtMs: number): Diagnostic => ({
    type: "data mismatch",
    id: 2,
    createdAtMs,
  });
  expect(toldAt(9, fenced)).toEqual([2]);
  expect(toldAt(9, (second) => ({ ...outside, members: [second < 5 ? 1 : 2] }))).toEqual([2, 7]);
});
