/** Shows a replay: the cluster and its logs at one step, and a sentence that explains it. */

import type { ComponentChildren, RefObject, VNode } from "preact";
import { useLayoutEffect, useMemo, useRef } from "preact/hooks";
import type { LogIndex } from "../../../base/types.ts";
import type { SentMessage } from "../../../teaching/playground/run.ts";
import type { Replay, Step } from "../../../teaching/trace/steps.ts";
import { storedValuesOf } from "../cluster/describe.ts";
import { ClusterDiagram } from "../cluster/diagram.tsx";
import { type CellStatus, ENTRY_STATUSES, focusOf, hasStatus } from "../cluster/log-window.ts";
import { LogTable } from "../cluster/logs.tsx";
import type { Marks, Subject } from "../cluster/selection.ts";
import { Inspector } from "../inspector/inspector.tsx";
import { useSelection } from "../inspector/use-selection.ts";
import { useReveal } from "../shell/reveal.ts";
import { Controls } from "./controls.tsx";
import { Context, Narration } from "./narration.tsx";
import { type Playback, usePlayback } from "./playback.ts";

interface ReplayViewProps {
  /** The replay. If it is replaced by one from a longer recording, the view keeps its step. */
  readonly replay: Replay;
  /** Returns the position at which the replay opens. */
  readonly startOf: (replay: Replay) => number;
}

/** Shows the replay of a real cluster, which the user can inspect but not change. */
export function ReplayView(props: ReplayViewProps): VNode {
  return props.replay.steps.length > 0 ? <Player {...props} /> : <EmptyReplay />;
}

/** Stands in for a replay without steps. */
export function EmptyReplay(): VNode {
  return (
    <div class="panel">
      <p class="placeholder">There is nothing to replay, because no events have been recorded.</p>
    </div>
  );
}

function Player({ replay, startOf }: ReplayViewProps): VNode {
  const playback = usePlayback(replay.steps, () => startOf(replay));
  return <StepView replay={replay} playback={playback} />;
}

/** The presentation of a step that is the point of the whole run. */
export interface Highlight {
  readonly tone: "danger" | "good";
  /** The sentence that takes the place of the step's own. */
  readonly headline: string;
  readonly marks: Marks | null;
  /** The panel that takes the place of the context. */
  readonly panel: VNode;
}

interface StepViewProps {
  readonly replay: Replay;
  readonly playback: Playback;
  /** The parts that only a simulation has. */
  readonly simulation?: {
    /** The messages in flight that are not among the step's arrows. */
    readonly inFlight: readonly SentMessage[];
    /** True to show the value that each node stores. */
    readonly showsValue: boolean;
    /** True if a challenge is solved or has failed at this step. */
    readonly hasVerdict: boolean;
    readonly highlight: Highlight | null;
    /** The prompt in the corner of the diagram, and the lines below it. */
    readonly banners: ComponentChildren;
    /** Returns the inspector's buttons for a subject. */
    readonly actionsFor: (subject: Subject) => ComponentChildren;
    /** Further buttons for the row of the playback. */
    readonly buttons: ComponentChildren;
  };
  /** Further panels. Their style sheet places them in the grid. */
  readonly children?: ComponentChildren;
}

/** Shows the current step of a playback, with the controls to move through the replay. */
export function StepView({ replay, playback, simulation, children }: StepViewProps): VNode {
  const { steps, labelOf } = replay;
  const highestIndex = useMemo(() => highestIndexOf(steps), [steps]);
  const { position, isArriving } = playback;
  const step = steps[position]!;
  const legend = useLegend(steps, position);
  // The nodes keep their previous state until the message has arrived on the screen.
  const previous = (steps[position - 1] ?? step).scene;
  const scene = isArriving ? { ...step.scene, nodes: previous.nodes } : step.scene;
  const highlight = simulation?.highlight ?? null;
  const marks = isArriving ? null : (highlight?.marks ?? null);
  const focus = highlight?.marks?.entries[0]?.index ?? focusOf(previous, step.scene);
  const inFlight = simulation?.inFlight ?? [];
  const selection = useSelection(scene, { inFlight, pause: playback.pause });
  const { subject } = selection;
  // The inspector would hide the panel of the highlight. The user can open it again.
  useLayoutEffect(() => {
    if (highlight !== null) selection.select(null);
  }, [highlight?.headline]);
  const { actor, compared } = step;
  const values = simulation?.showsValue ? storedValuesOf(scene, labelOf) : undefined;
  const showsClient = simulation?.showsValue === true || Boolean(scene.client);
  // The lessons about a stored value come before the one that explains terms.
  const showsTerms = !simulation?.showsValue || replay.periods.some(({ term }) => term > 1);
  const hasNote = step.note !== null && highlight === null;
  const beginsNote =
    subject === null && hasNote && step.note.title !== steps[position - 1]?.note?.title;
  const sidePanels = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    if (beginsNote) sidePanels.current!.scrollTop = 0;
  }, [beginsNote, step.note?.title]);
  useRevealViolation(sidePanels, marks !== null && subject === null ? highlight!.headline : null);
  return (
    <div class="replay" data-shows-terms={showsTerms} data-begins-note={beginsNote}>
      <Narration step={step} isPlaying={playback.isPlaying} highlight={highlight} />
      <DiagramPanel moveCount={playback.moveCount} hasVerdict={simulation?.hasVerdict ?? false}>
        <ClusterDiagram
          {...{ scene, actor, selection, inFlight, values, showsClient, marks }}
          selectsLinks={simulation !== undefined}
          stepId={step.id}
        />
        {simulation?.banners}
      </DiagramPanel>
      <div class="side-panels" ref={sidePanels}>
        {subject !== null && (
          <Inspector {...{ subject, scene, labelOf }} onClose={() => selection.select(null)}>
            {simulation?.actionsFor(subject)}
          </Inspector>
        )}
        {(subject === null || hasNote) &&
          (highlight?.panel ?? <Context steps={steps} position={position} />)}
        {children}
        <section class="panel replay-logs" aria-label="Logs">
          <LogTable
            {...{ scene, labelOf, legend, actor, compared, highestIndex, focus, selection, marks }}
            stepId={step.id}
          />
        </section>
      </div>
      <Controls replay={replay} playback={playback} firstNumber={simulation ? 0 : 1}>
        {simulation?.buttons}
      </Controls>
    </div>
  );
}

interface DiagramPanelProps extends Pick<Playback, "moveCount"> {
  readonly hasVerdict: boolean;
  readonly children: ComponentChildren;
}

/**
 * Brings the nodes into view when the user plays or steps, and at a verdict. A replay that advances
 * by itself does not scroll. The panels of a result scroll after this one, so they take precedence.
 */
function DiagramPanel({ moveCount, hasVerdict, children }: DiagramPanelProps): VNode {
  const panel = useRef<HTMLElement>(null);
  useReveal(panel, moveCount === 0 ? null : moveCount);
  useReveal(panel, hasVerdict ? "verdict" : null);
  return (
    <section ref={panel} class="panel replay-diagram" aria-label="Cluster" tabIndex={-1}>
      {children}
    </section>
  );
}

/**
 * Brings the rows and the panel of a violation into view, as far as they fit together.
 *
 * @param headline - The sentence that describes the violation, or null if none is shown.
 */
function useRevealViolation(panels: RefObject<HTMLElement | null>, headline: string | null): void {
  useLayoutEffect(() => {
    if (headline === null) return;
    // The most important part comes last, because it may push the others out of view.
    for (const selector of ["tr:has(.cell-mark)", 'tr:has([data-marked="true"])', ".climax"]) {
      for (const part of panels.current!.querySelectorAll(selector))
        part.scrollIntoView({ block: "nearest" });
    }
  }, [panels, headline]);
}

/** Returns the statuses that have occurred up to a step. */
function useLegend(steps: readonly Step[], position: number): CellStatus[] {
  const firstUses = useMemo(
    () =>
      [...ENTRY_STATUSES, "overwritten" as const].map((status) => ({
        status,
        at: steps.findIndex(({ scene }) => hasStatus(scene, status)),
      })),
    [steps],
  );
  return firstUses.filter(({ at }) => at !== -1 && at <= position).map(({ status }) => status);
}

function highestIndexOf(steps: readonly Step[]): LogIndex {
  let highest = 0;
  for (const { scene } of steps) {
    for (const { state } of scene.nodes) highest = Math.max(highest, state?.lastIndex ?? 0);
  }
  return highest;
}
