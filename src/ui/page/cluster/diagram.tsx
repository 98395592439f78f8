/** Draws the nodes of a cluster and the messages between them. */

import type { VNode } from "preact";
import { formatNumber } from "../../../base/text.ts";
import type { NodeId } from "../../../base/types.ts";
import { formatEntryText } from "../../../trace/entry-text.ts";
import type { NodeView, Scene } from "../../../trace/steps.ts";
import { describeNode, formatBadge, formatRole } from "./describe.ts";
import {
  type Box,
  connect,
  type Curve,
  DIAGRAM,
  LABEL,
  labelWidth,
  MAX_SPARSE_NODES,
  type NodeLayout,
  placeArrows,
  type PlacedArrow,
  placeNodes,
} from "./geometry.ts";

/** A node is drawn with this radius, and then scaled to the radius of the layout. */
const NODE_RADIUS = 60;
const RING_RADIUS = 56.5;
const BADGE = { y: 57, height: 23, fontSize: 15 };
const HOST_FONT_SIZE = 13.5;
/** The number of characters of a host name that fit on a node. */
const MAX_HOST_LENGTH = 14;

interface ClusterDiagramProps {
  readonly scene: Scene;
  /** The node to highlight, because it acts in the current step. */
  readonly actor?: NodeId | null;
  /** A value that changes whenever the messages should start to move again. */
  readonly stepId?: string;
  /** The host names to show on the nodes. They may contain any character. */
  readonly hosts?: ReadonlyMap<NodeId, string | null>;
}

/** Draws a scene as large as its parent element allows, and describes it for screen readers. */
export function ClusterDiagram(props: ClusterDiagramProps): VNode {
  const { scene, actor = null, stepId = "" } = props;
  const hostOf = ({ id }: NodeView) => props.hosts?.get(id) ?? null;
  if (scene.nodes.length === 0) return <p class="placeholder">No node is known yet.</p>;
  const { width, height } = DIAGRAM;
  const layout = placeNodes(scene.nodes.map((node) => node.id));
  const arrows = placeArrows(layout, scene.arrows, badgeBoxes(scene, layout));
  const hasArrival = arrows.some(({ arrow }) => arrow.phase === "received");
  return (
    <div class="diagram">
      <svg viewBox={`${-width / 2} ${-height / 2} ${width} ${height}`} aria-hidden="true">
        <Links scene={scene} layout={layout} />
        <g key={stepId} class="arrows" data-has-arrival={hasArrival}>
          {arrows.map((placed, position) => (
            <ArrowLine key={position} {...placed} />
          ))}
          {arrows.map((placed, position) => (
            <ArrowLabel key={`label ${position}`} {...placed} />
          ))}
        </g>
        {scene.nodes.map((node) => (
          <Node
            key={node.id}
            {...{ node, scene, layout }}
            host={hostOf(node)}
            isActor={node.id === actor}
          />
        ))}
      </svg>
      <ul class="visually-hidden" aria-label="Nodes and messages">
        {[
          ...scene.nodes.map((node) => describeNode(node, scene, hostOf(node))),
          ...scene.cuts.map(([a, b]) => `Nodes ${a} and ${b} cannot communicate`),
          ...scene.arrows.map(
            ({ from, to, label, phase }) =>
              `Message from node ${from} to node ${to}, ${phase}: ${label}`,
          ),
        ].map((line, position) => (
          <li key={position}>{line}</li>
        ))}
      </ul>
    </div>
  );
}

/** Draws a dotted line for every cut. In a small cluster, faint lines connect the other nodes. */
function Links({ scene, layout }: { scene: Scene; layout: NodeLayout }): VNode {
  const running = scene.nodes.filter((node) => node.down === null).map((node) => node.id);
  const drawn = [...scene.cuts, ...scene.arrows.map(({ from, to }) => [from, to])];
  const isDrawn = (a: NodeId, b: NodeId) =>
    drawn.some((pair) => pair.includes(a) && pair.includes(b));
  const links = running.flatMap((a) =>
    running.filter((b) => a < b && !isDrawn(a, b)).map((b) => [a, b] as const),
  );
  const pathOfAll = (pairs: Scene["cuts"]) =>
    pairs
      .flatMap(([a, b]) => connect(layout, a, b) ?? [])
      .map(pathOf)
      .join("");
  return (
    <g>
      {scene.nodes.length <= MAX_SPARSE_NODES && <path class="links" d={pathOfAll(links)} />}
      <path class="cuts" d={pathOfAll(scene.cuts)} />
    </g>
  );
}

function Node(props: {
  node: NodeView;
  scene: Scene;
  layout: NodeLayout;
  host: string | null;
  isActor: boolean;
}): VNode {
  const { node, scene, layout, host } = props;
  const { x, y } = layout.centers.get(node.id)!;
  const role = formatRole(node);
  const badge = formatBadge(node, scene);
  const timer = node.down === null ? node.state?.timer : null;
  const term = node.state === null ? "" : `term ${formatNumber(node.state.term)}`;
  return (
    <g
      class="node"
      data-node={node.id}
      data-role={role}
      data-down={node.down !== null}
      transform={`translate(${x} ${y}) scale(${layout.radius / NODE_RADIUS})`}
    >
      <title>{describeNode(node, scene, host)}</title>
      {props.isActor && <circle class="node-halo" r={NODE_RADIUS + 7} />}
      <circle class="node-body" r={RING_RADIUS} pathLength={100} />
      {timer && (
        <circle
          class="node-timer"
          r={RING_RADIUS}
          pathLength={100}
          stroke-dashoffset={100 - 100 * clamp(timer.remainingMs / timer.timeoutMs)}
        />
      )}
      <FittedText class="node-id" y={-13} size={34} width={70} text={String(node.id)} />
      <FittedText class="node-role" y={9} size={18} width={98} text={role} />
      <FittedText class="node-term" y={29} size={16} width={84} text={term} />
      {badge === null && host !== null && (
        <g class="node-host" transform={`translate(0 ${badgeOffset(y)})`}>
          <Pill
            text={formatEntryText(host, MAX_HOST_LENGTH)}
            height={BADGE.height}
            fontSize={HOST_FONT_SIZE}
            isStretched={host.length >= MAX_HOST_LENGTH}
          />
        </g>
      )}
      {badge !== null && (
        <g
          class="node-badge"
          data-cut={badge === "cut off"}
          transform={`translate(0 ${badgeOffset(y)})`}
        >
          <Pill text={badge} height={BADGE.height} fontSize={BADGE.fontSize} />
        </g>
      )}
    </g>
  );
}

/** Draws centered text, in smaller type than `size` if it would be wider than `width`. */
function FittedText(props: {
  class: string;
  y: number;
  size: number;
  width: number;
  text: string;
}): VNode {
  const fontSize = Math.min(props.size, props.width / (0.52 * props.text.length));
  return (
    <text class={props.class} y={props.y} font-size={fontSize}>
      {props.text}
    </text>
  );
}

function Pill(props: {
  text: string;
  height: number;
  fontSize: number;
  /** True to give the text exactly the estimated width, because its letters may be very wide. */
  isStretched?: boolean;
}): VNode {
  const { text, height, fontSize } = props;
  const width = labelWidth(text, fontSize);
  return (
    <>
      <rect x={-width / 2} y={-height / 2} width={width} height={height} rx={height / 2} />
      <text
        y={0.34 * fontSize}
        font-size={fontSize}
        textLength={props.isStretched ? width - fontSize : undefined}
        lengthAdjust="spacingAndGlyphs"
      >
        {text}
      </text>
    </>
  );
}

function ArrowLine({ arrow, curve }: PlacedArrow): VNode {
  const { control, end } = curve;
  const degrees = (Math.atan2(end.y - control.y, end.x - control.x) * 180) / Math.PI;
  return (
    <g class="arrow" data-phase={arrow.phase} data-pre-vote={arrow.isPreVote}>
      <path class="arrow-line" d={pathOf(curve)} />
      <path
        class="arrow-tip"
        d={arrow.phase === "dropped" ? "M-13-7l14 14m0-14l-14 14" : "M1 0l-13-6.5v13z"}
        transform={`translate(${end.x} ${end.y}) rotate(${degrees})`}
      />
    </g>
  );
}

function ArrowLabel({ arrow, curve, label }: PlacedArrow): VNode | null {
  if (label === null) return null;
  const origin = {
    "--from-x": `${curve.start.x - label.x}px`,
    "--from-y": `${curve.start.y - label.y}px`,
  };
  return (
    <g transform={`translate(${label.x} ${label.y})`}>
      <g
        class="arrow-label"
        data-phase={arrow.phase}
        data-pre-vote={arrow.isPreVote}
        style={origin}
      >
        <Pill text={arrow.label} {...LABEL} />
      </g>
    </g>
  );
}

/** Returns the boxes of the badges, which stick out of their nodes. */
function badgeBoxes(scene: Scene, layout: NodeLayout): Box[] {
  const scale = layout.radius / NODE_RADIUS;
  return scene.nodes.flatMap((node) => {
    const badge = formatBadge(node, scene);
    if (badge === null) return [];
    const { x, y } = layout.centers.get(node.id)!;
    const width = scale * labelWidth(badge, BADGE.fontSize);
    return [{ x, y: y + scale * badgeOffset(y), width, height: scale * BADGE.height }];
  });
}

/** Returns where a node's badge is: on the side away from the center, where no arrow ends. */
function badgeOffset(nodeY: number): number {
  return nodeY < -1 ? -BADGE.y : BADGE.y;
}

function pathOf({ start, control, end }: Curve): string {
  return `M${start.x} ${start.y}Q${control.x} ${control.y} ${end.x} ${end.y}`;
}

function clamp(fraction: number): number {
  return Math.min(1, Math.max(0, fraction));
}
