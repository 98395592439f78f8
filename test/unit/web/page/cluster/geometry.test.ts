/** Tests that the parts of the cluster diagram never cover each other. */

import { describe, expect, it } from "vitest";
import type { Arrow } from "../../../../../src/teaching/trace/steps.ts";
import {
  type Box,
  DIAGRAM,
  placeArrows,
  placeNodes,
  type Point,
} from "../../../../../src/web/page/cluster/geometry.ts";
import { nodeIds } from "../../../../support/browser/scenes.ts";

const MESSAGE = { type: "timeoutNow", term: 1, round: 1 } as const;

const LONGEST_LABEL = "entries 3-10";

function distanceTo(box: Box, { x, y }: Point): number {
  return Math.hypot(
    Math.max(0, Math.abs(x - box.x) - box.width / 2),
    Math.max(0, Math.abs(y - box.y) - box.height / 2),
  );
}

function overlap(a: Box, b: Box): boolean {
  return (
    2 * Math.abs(a.x - b.x) < a.width + b.width && 2 * Math.abs(a.y - b.y) < a.height + b.height
  );
}

function broadcast(from: number, count: number): Arrow[] {
  return nodeIds(count)
    .filter((to) => to !== from)
    .map((to) => ({ from, to, label: LONGEST_LABEL, message: MESSAGE, phase: "sent" }));
}

describe("placeNodes", () => {
  it.each(nodeIds(15))("keeps %i nodes apart and inside the diagram", (count) => {
    const { radius, centers } = placeNodes(nodeIds(count));
    for (const [id, { x, y }] of centers) {
      expect(Math.abs(x) + radius).toBeLessThan(DIAGRAM.width / 2);
      expect(Math.abs(y) + radius).toBeLessThan(DIAGRAM.height / 2);
      for (const [otherId, other] of centers) {
        if (otherId < id) expect(Math.hypot(x - other.x, y - other.y)).toBeGreaterThan(2 * radius);
      }
    }
  });
});

describe("placeArrows", () => {
  it.each([2, 3, 4, 5, 6, 7, 8, 9])("covers no node and no label with %i nodes", (count) => {
    const layout = placeNodes(nodeIds(count));
    for (const from of nodeIds(count)) {
      const reply: Arrow = {
        from: (from % count) + 1,
        to: from,
        label: "yes",
        message: MESSAGE,
        phase: "received",
      };
      // Different labels, so that every arrow needs its own.
      const arrows = broadcast(from, count).map((arrow) => ({
        ...arrow,
        label: `entries ${arrow.to}-10`,
      }));
      const labels = placeArrows(layout, [reply, ...arrows], []).flatMap(
        ({ label }) => label ?? [],
      );
      // A large cluster may have no room for all of them.
      expect(labels.length).toBeGreaterThanOrEqual(Math.min(count, 5));
      for (const label of labels) {
        const distances = [...layout.centers.values()].map((center) => distanceTo(label, center));
        expect(Math.min(...distances)).toBeGreaterThan(layout.radius);
        expect(labels.filter((other) => overlap(label, other))).toEqual([label]);
      }
    }
  });

  it("moves a label away from an obstacle", () => {
    const layout = placeNodes([1, 2, 3]);
    const arrows = broadcast(1, 2);
    const obstacle = placeArrows(layout, arrows, [])[0]!.label!;
    expect(overlap(placeArrows(layout, arrows, [obstacle])[0]!.label!, obstacle)).toBe(false);
  });

  it.each([
    { count: 5, labels: 4 },
    { count: 7, labels: 1 },
  ])("gives a broadcast among $count nodes $labels labels", ({ count, labels }) => {
    const placed = placeArrows(placeNodes(nodeIds(count)), broadcast(1, count), []);
    expect(placed).toHaveLength(count - 1);
    expect(placed.filter(({ label }) => label !== null)).toHaveLength(labels);
  });

  it("shows only the replies if many nodes of a large cluster answer at once", () => {
    const requests = broadcast(1, 7).map((arrow): Arrow => ({ ...arrow, phase: "received" }));
    const replies = requests.map(({ to }): Arrow => ({
      from: to,
      to: 1,
      label: "no",
      message: MESSAGE,
      phase: "sent",
    }));
    const placed = placeArrows(placeNodes(nodeIds(7)), [...requests, ...replies], []);
    expect(new Set(placed.map(({ arrow }) => arrow))).toEqual(new Set(replies));
  });

  it("omits an arrow to a node that is not in the diagram", () => {
    expect(placeArrows(placeNodes([1]), broadcast(1, 2), [])).toEqual([]);
  });
});
