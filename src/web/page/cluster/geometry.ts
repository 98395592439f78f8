/** Places the nodes, arrows and labels of the cluster diagram. All lengths are in SVG units. */

import type { NodeId } from "../../../base/types.ts";
import type { Arrow } from "../../../teaching/trace/steps.ts";

/** The size of the diagram. Its origin is in the center. */
export const DIAGRAM = { width: 520, height: 480 };

/** The size of an arrow's label. */
export const LABEL = { height: 28, fontSize: 16 };

/** The box of the client, in a corner that the nodes leave free. */
export const CLIENT: Box = { x: -184, y: -212, width: 144, height: 48 };

/** The largest cluster whose diagram has room for straight arrows that each have a label. */
export const MAX_SPARSE_NODES = 5;

/** The space between the outermost nodes and the edge of the diagram. */
const MARGIN = 12;
/** The space between a node and an arrow or label. It leaves room for the node's halo. */
const CLEARANCE = 7;
/** How far each of two opposite arrows bends to its own side. */
const LANE_OFFSET = 42;
/** The radius of a node in a cluster of 1 to 9 nodes. */
const NODE_RADII = [110, 80, 76, 68, 62, 59, 56, 53, 50];
/** Where a label rests if there is room: 0 is the start of its arrow and 1 is the end. */
const LABEL_POSITIONS = { sent: 0.5, dropped: 0.5, received: 0.7 };
/** How far a label may move away from its own arrow in order not to cover another arrow. */
const CROSSING_COST = 20;
/** How far a label may move in order to leave most of its own arrow visible. */
const HIDING_COST = 40;
/** A label that is farther from its arrow than this would seem to belong to another one. */
const MAX_LABEL_OFFSET = 90;

/** A position in the diagram. */
export interface Point {
  readonly x: number;
  readonly y: number;
}

/** A rectangle, given by its center and size. */
export interface Box extends Point {
  readonly width: number;
  readonly height: number;
}

/** The positions and the common radius of the nodes. */
export interface NodeLayout {
  readonly radius: number;
  readonly centers: ReadonlyMap<NodeId, Point>;
}

/** A quadratic Bézier curve from the edge of one node to the edge of another. */
export interface Curve {
  readonly start: Point;
  readonly control: Point;
  readonly end: Point;
}

/** An arrow with its curve and the box of its label. */
export interface PlacedArrow {
  readonly arrow: Arrow;
  readonly curve: Curve;
  /** Null if another arrow shows the same label for both, or if there is no room. */
  readonly label: Box | null;
}

/** Places the nodes clockwise on an ellipse that fills the diagram. */
export function placeNodes(ids: readonly NodeId[]): NodeLayout {
  const count = ids.length;
  const radius = NODE_RADII[count - 1] ?? 450 / count;
  const firstAngle = count === 2 ? -Math.PI / 2 : 0;
  const points = ids.map((_, position) => {
    const angle = firstAngle + (2 * Math.PI * position) / count;
    return { x: Math.sin(angle), y: -Math.cos(angle) };
  });
  const stretch = (axis: "x" | "y", size: number) => {
    const values = points.map((point) => point[axis]);
    const [low, high] = [Math.min(...values), Math.max(...values)];
    const scale = high - low < 0.01 ? 0 : (size - 2 * (radius + MARGIN)) / (high - low);
    return values.map((value) => (value - (low + high) / 2) * scale);
  };
  const [xs, ys] = [stretch("x", DIAGRAM.width), stretch("y", DIAGRAM.height)];
  return { radius, centers: new Map(ids.map((id, at) => [id, { x: xs[at]!, y: ys[at]! }])) };
}

/**
 * Returns the curve between two nodes, or null if the layout lacks one of them. In a large cluster
 * it bends toward the center, so that it passes no other node and is long enough to be seen.
 *
 * @param offset - How far the curve bends to its right.
 */
export function connect(layout: NodeLayout, from: NodeId, to: NodeId, offset = 0): Curve | null {
  const [a, b] = [layout.centers.get(from), layout.centers.get(to)];
  if (a === undefined || b === undefined || from === to) return null;
  const bend = layout.centers.size > MAX_SPARSE_NODES ? 0.55 : 0;
  const middle = between(between(a, b, 0.5), { x: 0, y: 0 }, bend);
  const control = beside(middle, a, b, offset);
  const edge = (center: Point) =>
    between(center, control, (layout.radius + CLEARANCE) / distance(center, control));
  return { start: edge(a), control, end: edge(b) };
}

/** Returns the curve from the client to a node, or null if the layout lacks the node. */
export function connectClient(layout: NodeLayout, id: NodeId): Curve | null {
  const center = layout.centers.get(id);
  if (center === undefined) return null;
  // In a large cluster, a node is directly below the client, so the curve starts at the side.
  const isSparse = layout.centers.size <= MAX_SPARSE_NODES;
  const start = isSparse
    ? { x: CLIENT.x + CLIENT.width / 8, y: CLIENT.y + CLIENT.height / 2 + CLEARANCE }
    : { x: CLIENT.x + CLIENT.width / 2 + CLEARANCE, y: CLIENT.y };
  const nearby = isSparse ? { x: start.x, y: start.y + 30 } : { x: start.x + 20, y: start.y };
  // The way to a distant node leads through the middle, where there is no other node.
  const middle = isSparse ? { x: -70, y: -30 } : { x: -10, y: -60 };
  const isDistant = layout.centers.size > 3 && distance(start, center) > 3 * layout.radius;
  const control = isDistant ? middle : nearby;
  const end = between(center, control, (layout.radius + CLEARANCE) / distance(center, control));
  return { start, control, end };
}

/** Places the arrows so that their labels cover no node, no obstacle and no other label. */
export function placeArrows(
  layout: NodeLayout,
  allArrows: readonly Arrow[],
  obstacles: readonly Box[],
): PlacedArrow[] {
  const isSparse = layout.centers.size <= MAX_SPARSE_NODES;
  const arrows = selectArrows(allArrows, isSparse);
  const curves = arrows.flatMap((arrow) => {
    const offset = hasOpposite(arrow, arrows) ? LANE_OFFSET : 0;
    const curve = connect(layout, arrow.from, arrow.to, offset);
    return curve === null ? [] : [{ arrow, curve }];
  });
  const arrowheads = curves.map(({ curve }) => ({ ...curve.end, width: 22, height: 22 }));
  const taken = [...obstacles, ...arrowheads];
  const messageOf = ({ label, phase }: Arrow) => `${phase} ${label}`;
  const length = ({ curve }: { curve: Curve }) => distance(curve.start, curve.end);
  // The shortest arrows have the fewest good places for a label, so they choose first.
  const sorted = curves.toSorted((a, b) => length(a) - length(b));
  const longest = new Map(sorted.map(({ arrow }) => [messageOf(arrow), arrow]));
  return sorted.map(({ arrow, curve }) => {
    if (!isSparse && longest.get(messageOf(arrow)) !== arrow) return { arrow, curve, label: null };
    const preferred = isSparse ? LABEL_POSITIONS[arrow.phase] : quietEndOf(arrow, arrows);
    const ownPoints = pointsOn(curve);
    const otherPoints = curves.flatMap((other) =>
      other.arrow === arrow ? [] : pointsOn(other.curve),
    );
    const label = placeLabel(arrow.label, curve, preferred, (box) => {
      if (!isFree(box, layout, taken)) return Infinity;
      const isCovered = (point: Point) => distanceTo(box, point) < 4;
      const hidesOwnArrow = ownPoints.filter(isCovered).length > ownPoints.length / 2;
      return (hidesOwnArrow ? HIDING_COST : 0) + (otherPoints.some(isCovered) ? CROSSING_COST : 0);
    });
    if (label !== null) taken.push(label);
    return { arrow, curve, label };
  });
}

/**
 * Returns the last message in each direction. If a large cluster has too many of them, it also
 * omits those that have been answered.
 */
function selectArrows(arrows: readonly Arrow[], isSparse: boolean): Arrow[] {
  const latest = [...new Map(arrows.map((arrow) => [`${arrow.from}>${arrow.to}`, arrow])).values()];
  if (isSparse || latest.length <= MAX_SPARSE_NODES) return latest;
  const replies = latest.filter(({ phase }) => phase === "sent");
  return latest.filter((arrow) => arrow.phase !== "received" || !hasOpposite(arrow, replies));
}

function hasOpposite(arrow: Arrow, arrows: readonly Arrow[]): boolean {
  return arrows.some(({ from, to }) => from === arrow.to && to === arrow.from);
}

/** Returns a position on an arrow that is toward the node with fewer arrows. */
function quietEndOf(arrow: Arrow, arrows: readonly Arrow[]): number {
  const count = (id: NodeId) => arrows.filter(({ from, to }) => from === id || to === id).length;
  return 0.5 + 0.2 * Math.sign(count(arrow.from) - count(arrow.to));
}

/** Returns the width of a rounded label that holds `text` in bold type of the given size. */
export function labelWidth(text: string, fontSize: number): number {
  return fontSize * (0.54 * text.length + 1.2);
}

/**
 * Returns the box with the least sum of `costOf` and its distance from the preferred place, or null
 * if every box has an infinite cost.
 */
function placeLabel(
  text: string,
  curve: Curve,
  preferred: number,
  costOf: (box: Box) => number,
): Box | null {
  const size = { width: labelWidth(text, LABEL.fontSize), height: LABEL.height };
  let best: { box: Box | null; cost: number } = { box: null, cost: Infinity };
  for (let offset = 0; offset < Math.min(best.cost, MAX_LABEL_OFFSET); offset += 8) {
    for (const position of fractions(20)) {
      for (const side of [offset, -offset]) {
        const box = { ...beside(pointOn(curve, position), curve.start, curve.end, side), ...size };
        const cost = offset + 30 * Math.abs(position - preferred) + costOf(box);
        if (cost < best.cost) best = { box, cost };
      }
    }
  }
  return best.box;
}

function isFree(box: Box, layout: NodeLayout, taken: readonly Box[]): boolean {
  const coversNode = (center: Point) => distanceTo(box, center) < layout.radius + CLEARANCE / 2;
  const coversBox = (other: Box) =>
    Math.abs(other.x - box.x) < (other.width + box.width) / 2 + 2 &&
    Math.abs(other.y - box.y) < (other.height + box.height) / 2 + 2;
  return (
    2 * Math.abs(box.x) + box.width <= DIAGRAM.width &&
    2 * Math.abs(box.y) + box.height <= DIAGRAM.height &&
    ![...layout.centers.values()].some(coversNode) &&
    !taken.some(coversBox)
  );
}

function distanceTo(box: Box, point: Point): number {
  return Math.hypot(
    Math.max(0, Math.abs(point.x - box.x) - box.width / 2),
    Math.max(0, Math.abs(point.y - box.y) - box.height / 2),
  );
}

/** Returns the numbers that divide the range from 0 to 1 into equal parts. */
function fractions(parts: number): number[] {
  return Array.from({ length: parts - 1 }, (_, at) => (at + 1) / parts);
}

function pointsOn(curve: Curve): Point[] {
  return fractions(16).map((position) => pointOn(curve, position));
}

/** Returns the point of a curve at `position`, from 0 at its start to 1 at its end. */
export function pointOn({ start, control, end }: Curve, position: number): Point {
  return between(between(start, control, position), between(control, end, position), position);
}

function between(a: Point, b: Point, fraction: number): Point {
  return { x: a.x + (b.x - a.x) * fraction, y: a.y + (b.y - a.y) * fraction };
}

/** Moves a point to the right, as seen in the direction from `a` to `b`. */
function beside(point: Point, a: Point, b: Point, offset: number): Point {
  const scale = offset / distance(a, b);
  return { x: point.x - (b.y - a.y) * scale, y: point.y + (b.x - a.x) * scale };
}

function distance(a: Point, b: Point): number {
  return Math.hypot(a.x - b.x, a.y - b.y);
}
