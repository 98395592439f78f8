/** Draws the nodes of a cluster and the messages between them. */

import type { VNode } from "preact";
import { formatNumber } from "../../../base/text.ts";
import type { NodeId } from "../../../base/types.ts";
import type { SentMessage } from "../../../teaching/playground/run.ts";
import { isCut } from "../../../teaching/trace/cuts.ts";
import { formatEntryText } from "../../../teaching/trace/entry-text.ts";
import { MESSAGE_NAMES } from "../../../formats/trace/format.ts";
import type { Arrow, NodeView, Scene } from "../../../teaching/trace/steps.ts";
import { describeNode, formatBadge, formatRole } from "./describe.ts";
import {
  type Box,
  CLIENT,
  connect,
  connectClient,
  type Curve,
  DIAGRAM,
  LABEL,
  labelWidth,
  MAX_SPARSE_NODES,
  type NodeLayout,
  placeArrows,
  type PlacedArrow,
  placeNodes,
  pointOn,
} from "./geometry.ts";
import { type Marks, type PictureSelection, selectable } from "./selection.ts";

/** A node is drawn with this radius, and then scaled to the radius of the layout. */
const NODE_RADIUS = 60;
const RING_RADIUS = 56.5;
const BADGE = { y: 57, height: 23, fontSize: 15 };
const HOST_FONT_SIZE = 13.5;
/** The number of characters of a host name that fit on a node. */
const MAX_HOST_LENGTH = 14;
/** The number of characters of a stored value that fit on a node. */
const MAX_VALUE_LENGTH = 8;

interface ClusterDiagramProps {
  readonly scene: Scene;
  /** The node to highlight, because it acts in the current step. */
  readonly actor?: NodeId | null;
  /** A value that changes whenever the messages should start to move again. */
  readonly stepId?: string;
  /** The host names to show on the nodes. They may contain any character. */
  readonly hosts?: ReadonlyMap<NodeId, string | null>;
  /** The stored values to show on the nodes. They may contain any character. */
  readonly values?: ReadonlyMap<NodeId, string> | undefined;
  /** The messages of earlier steps that are still in flight. */
  readonly inFlight?: readonly SentMessage[];
  readonly showsClient?: boolean;
  readonly marks?: Marks | null;
  readonly selection: PictureSelection;
  /** True if the user can select links, besides nodes and messages. */
  readonly selectsLinks?: boolean;
}

interface PartProps {
  readonly layout: NodeLayout;
  readonly selection: PictureSelection;
}

/** Draws a scene as large as its parent element allows, and describes it for screen readers. */
export function ClusterDiagram(props: ClusterDiagramProps): VNode {
  const { scene, actor = null, stepId = "", selection, inFlight = [], showsClient = false } = props;
  const hostOf = ({ id }: NodeView) => props.hosts?.get(id) ?? null;
  if (scene.nodes.length === 0) return <p class="placeholder">No node is known yet.</p>;
  const { width, height } = DIAGRAM;
  const layout = placeNodes(scene.nodes.map((node) => node.id));
  const arrows = placeArrows(layout, scene.arrows, [
    ...badgeBoxes(scene, layout),
    ...(showsClient ? [CLIENT] : []),
  ]);
  const hasArrival = arrows.some(({ arrow }) => arrow.phase === "received");
  return (
    <div class="diagram">
      <svg
        viewBox={`${-width / 2} ${-height / 2} ${width} ${height}`}
        role="group"
        aria-label="Nodes and messages"
      >
        <Links {...{ scene, layout, selection }} isSelectable={props.selectsLinks === true} />
        {showsClient && <Client client={scene.client} layout={layout} />}
        <g key={stepId} class="arrows" data-has-arrival={hasArrival}>
          {arrows.map((placed, position) => (
            <ArrowLine key={position} {...placed} selection={selection} />
          ))}
          <InFlight messages={inFlight} {...{ layout, selection }} />
          {arrows.map((placed, position) => (
            <ArrowLabel key={`label ${position}`} {...placed} selection={selection} />
          ))}
        </g>
        {scene.nodes.map((node) => (
          <Node
            key={node.id}
            {...{ node, scene, layout, selection }}
            host={hostOf(node)}
            value={props.values?.get(node.id)}
            isActor={node.id === actor}
            mark={props.marks?.nodes.includes(node.id) ? props.marks.label : null}
          />
        ))}
      </svg>
    </div>
  );
}

function describeArrow({ from, to, label, phase }: Arrow): string {
  return `Message from node ${from} to node ${to}, ${phase}: ${label}`;
}

/**
 * Draws a dotted line for every cut. Faint lines connect the other nodes if the cluster is small,
 * or if the user can select them.
 */
function Links(props: PartProps & { scene: Scene; isSelectable: boolean }): VNode {
  const { scene, layout } = props;
  const selection = props.isSelectable ? props.selection : undefined;
  const { nodes, arrows } = scene;
  const link = (a: NodeView, b: NodeView) => {
    const [node, peer] = [a.id, b.id];
    const path = pathOf(connect(layout, node, peer)!);
    const state = isCut(scene.cuts, node, peer) ? "cut" : "connected";
    const label = `Link between nodes ${node} and ${peer}: ${state}`;
    const hasArrow = arrows.some(
      ({ from, to }) => Math.min(from, to) === node && Math.max(from, to) === peer,
    );
    const isOfInterest =
      selection !== undefined ||
      (nodes.length <= MAX_SPARSE_NODES && a.down === null && b.down === null);
    return (
      <g key={`${node} ${peer}`} {...selectable(selection, { kind: "link", node, peer }, label)}>
        {selection && (
          <path class="target" data-is-wide={nodes.length <= MAX_SPARSE_NODES} d={path}>
            <title>{label}</title>
          </path>
        )}
        {(state === "cut" || (isOfInterest && !hasArrow)) && (
          <path class="link" data-state={state} d={path} />
        )}
      </g>
    );
  };
  return <g>{nodes.flatMap((a, at) => nodes.slice(at + 1).map((b) => link(a, b)))}</g>;
}

/** Draws the client, with an arrow for its request or for the response. */
function Client({ client, layout }: { client: Scene["client"]; layout: NodeLayout }): VNode {
  const { x, y, width, height } = CLIENT;
  const curve = !client || client.node === null ? null : connectClient(layout, client.node);
  return (
    <g class="client" data-phase={client?.phase}>
      {curve && (
        <g class="arrow">
          <ArrowShape
            curve={
              client?.phase === "response"
                ? { ...curve, start: curve.end, end: curve.start }
                : curve
            }
            isLost={client?.phase === "failure"}
          />
        </g>
      )}
      <g transform={`translate(${x} ${y})`}>
        <rect x={-width / 2} y={-height / 2} width={width} height={height} rx={9} />
        <text class="client-name" y={client ? -6 : 6} font-size={client ? 14 : 18}>
          client
        </text>
        {client && (
          <FittedText
            class="client-label"
            y={14}
            size={18}
            width={width - 14}
            text={client.label}
          />
        )}
      </g>
    </g>
  );
}

/** Draws a triangle for each message in flight. The oldest one is nearest to its receiver. */
function InFlight({
  messages,
  layout,
  selection,
}: PartProps & { messages: readonly SentMessage[] }): VNode {
  const marker = (envelope: SentMessage) => {
    const { id, from, to, message } = envelope;
    const curve = connect(layout, from, to);
    if (curve === null) return null;
    const queue = messages.filter((other) => other.from === from && other.to === to);
    const { x, y } = pointOn(curve, 0.85 - (0.35 * queue.indexOf(envelope)) / queue.length);
    const label = `Message from node ${from} to node ${to}, in flight: ${MESSAGE_NAMES[message.type]}`;
    return (
      <g
        key={id}
        class="in-flight"
        transform={`translate(${x} ${y})`}
        {...selectable(selection, { kind: "message", envelope }, label)}
      >
        <title>{label}</title>
        <circle class="target" r={4} />
        <path d="M7 0l-12-6v12z" transform={`rotate(${finalDegreesOf(curve)})`} />
      </g>
    );
  };
  return <g>{messages.map(marker)}</g>;
}

interface NodeProps extends PartProps {
  readonly node: NodeView;
  readonly scene: Scene;
  readonly host: string | null;
  readonly value: string | undefined;
  readonly isActor: boolean;
  /** What is wrong with the node, if a violation concerns it. */
  readonly mark: string | null;
}

function Node(props: NodeProps): VNode {
  const { node, scene, layout, host, mark } = props;
  const { x, y } = layout.centers.get(node.id)!;
  const value =
    props.value === undefined ? null : `value: ${formatEntryText(props.value, MAX_VALUE_LENGTH)}`;
  const description = [describeNode(node, scene, host), value, mark && `violation: ${mark}`]
    .filter(Boolean)
    .join(", ");
  const role = formatRole(node);
  const badge = mark === null ? formatBadge(node, scene) : `! ${mark}`;
  const timer = node.down === null ? node.state?.timer : null;
  const term = node.state === null ? "" : `term ${formatNumber(node.state.term)}`;
  return (
    <g
      class="node"
      data-node={node.id}
      data-role={role}
      data-down={node.down !== null}
      data-marked={mark !== null}
      transform={`translate(${x} ${y}) scale(${layout.radius / NODE_RADIUS})`}
    >
      <title>{description}</title>
      <circle
        class="node-selection"
        r={NODE_RADIUS + 6}
        {...selectable(props.selection, { kind: "node", node: node.id }, description)}
      />
      {props.isActor && mark === null && <circle class="node-halo" r={NODE_RADIUS + 7} />}
      {mark !== null && <circle class="node-mark" r={NODE_RADIUS + 2.5} />}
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
      {value !== null && (
        <g
          class="node-value"
          transform={`translate(0 ${badge === null ? badgeOffset(y) : -badgeOffset(y)})`}
        >
          <Pill text={value} height={BADGE.height} fontSize={BADGE.fontSize} />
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

type ArrowProps = PlacedArrow & Pick<PartProps, "selection">;

function arrowButton({ arrow, selection }: ArrowProps): ReturnType<typeof selectable> {
  return selectable(selection, { kind: "message", envelope: arrow }, describeArrow(arrow));
}

/** Draws an arrow. If it has a label, the label is its button, and the line only takes clicks. */
function ArrowLine(props: ArrowProps): VNode {
  const { arrow, curve, label } = props;
  const button = arrowButton(props);
  return (
    <g
      class="arrow"
      data-phase={arrow.phase}
      data-pre-vote={arrow.isPreVote}
      {...(label === null ? button : { onClick: button.onClick })}
    >
      <path class="target" d={pathOf(curve)} />
      <ArrowShape curve={curve} isLost={arrow.phase === "dropped"} />
    </g>
  );
}

function ArrowShape({ curve, isLost }: { curve: Curve; isLost: boolean }): VNode {
  const { end } = curve;
  return (
    <>
      <path class="arrow-line" d={pathOf(curve)} />
      <path
        class="arrow-tip"
        d={isLost ? "M-13-7l14 14m0-14l-14 14" : "M1 0l-13-6.5v13z"}
        transform={`translate(${end.x} ${end.y}) rotate(${finalDegreesOf(curve)})`}
      />
    </>
  );
}

function ArrowLabel(props: ArrowProps): VNode | null {
  const { arrow, curve, label } = props;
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
        {...arrowButton(props)}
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

/** Returns the direction in which a curve ends, in degrees. */
function finalDegreesOf({ control, end }: Curve): number {
  return (Math.atan2(end.y - control.y, end.x - control.x) * 180) / Math.PI;
}

function pathOf({ start, control, end }: Curve): string {
  return `M${start.x} ${start.y}Q${control.x} ${control.y} ${end.x} ${end.y}`;
}

function clamp(fraction: number): number {
  return Math.min(1, Math.max(0, fraction));
}
