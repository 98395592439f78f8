/** Shows a replay: the cluster and its logs at one step, and a sentence that explains it. */

import type { VNode } from "preact";
import { useEffect, useMemo } from "preact/hooks";
import type { LogIndex } from "../../../base/types.ts";
import type { Recording } from "../../../trace/events.ts";
import type { Replay, Step } from "../../../trace/steps.ts";
import { ClusterDiagram } from "../cluster/diagram.tsx";
import { focusOf } from "../cluster/log-window.ts";
import { LogTable } from "../cluster/logs.tsx";
import { Controls } from "./controls.tsx";
import { Context, Narration } from "./narration.tsx";
import { type Playback, usePlayback } from "./playback.ts";

/** How long the position must stay the same before the address changes. Browsers limit the rate. */
const ADDRESS_DELAY_MS = 200;

interface ReplayViewProps {
  /** The replay. If it is replaced by one from a longer recording, the view keeps its step. */
  readonly replay: Replay;
  /**
   * The simulation that the replay is from. Its replay opens with an introduction, and keeps the
   * step in the address as `#step=N`.
   */
  readonly simulation?: Pick<Recording, "description" | "command">;
  /** Returns the position at which the replay of a real cluster opens. The default is 0. */
  readonly startOf?: (replay: Replay) => number;
}

/** Shows one step of a replay at a time, with the controls to move through it. */
export function ReplayView(props: ReplayViewProps): VNode {
  if (props.replay.steps.length > 0) return <Player {...props} />;
  return (
    <div class="panel">
      <p class="placeholder">There is nothing to replay, because no events have been recorded.</p>
    </div>
  );
}

function Player({ replay: original, simulation, startOf }: ReplayViewProps): VNode {
  const isSimulation = simulation !== undefined;
  const replay = useMemo(
    () => (simulation ? withIntroduction(original, simulation) : original),
    [original, simulation],
  );
  const { steps, labelOf } = replay;
  const playback = usePlayback(
    steps,
    () => (isSimulation ? stepInAddress() : startOf?.(replay)) ?? 0,
  );
  useStepInAddress(playback, isSimulation);
  const highestIndex = useMemo(() => highestIndexOf(steps), [steps]);

  const { position, isArriving } = playback;
  const step = steps[position]!;
  // The nodes keep their previous state until the message has arrived on the screen.
  const previous = (steps[position - 1] ?? step).scene;
  const scene = isArriving ? { ...step.scene, nodes: previous.nodes } : step.scene;
  const focus = focusOf(previous, step.scene);
  const { actor, compared } = step;
  return (
    <div
      class="replay"
      data-begins-note={step.note !== null && step.note !== steps[position - 1]?.note}
    >
      <Narration step={step} isPlaying={playback.isPlaying} />
      <section class="panel replay-diagram" aria-label="Cluster">
        <ClusterDiagram scene={scene} actor={actor} stepId={step.id} />
      </section>
      <Context steps={steps} position={position} />
      <section class="panel replay-logs" aria-label="Logs">
        <LogTable {...{ scene, labelOf, actor, compared, highestIndex }} focus={focus} />
      </section>
      <Controls replay={replay} playback={playback} firstNumber={isSimulation ? 0 : 1} />
    </div>
  );
}

/** Adds a step before the first one that describes the simulation and says how to continue. */
function withIntroduction(
  replay: Replay,
  { description, command }: NonNullable<ReplayViewProps["simulation"]>,
): Replay {
  const first = replay.steps[0]!;
  const introduction: Step = {
    id: "introduction",
    timeMs: first.timeMs,
    moment: first.moment,
    actionCount: 0,
    actor: null,
    sentence: description ?? "This is a simulated cluster.",
    details: command === null ? [] : [`$ ${command}`],
    landmark: null,
    note: {
      title: "How to watch",
      text: "Step with the buttons or the arrow keys, and press ? for help. Each circle is a node, and each row is its log. A term is a numbered period with at most one leader. A committed entry is final: no later leader can overwrite it.",
    },
    compared: [],
    scene: { ...first.scene, arrows: [] },
  };
  const periods = replay.periods.map((period, at) =>
    at === 0
      ? { ...period, stepCount: period.stepCount + 1 }
      : { ...period, firstStep: period.firstStep + 1 },
  );
  return { ...replay, steps: [introduction, ...replay.steps], periods };
}

function highestIndexOf(steps: readonly Step[]): LogIndex {
  let highest = 0;
  for (const { scene } of steps) {
    for (const { state } of scene.nodes) highest = Math.max(highest, state?.lastIndex ?? 0);
  }
  return highest;
}

/** Writes the position to the address, and follows the address if the user changes it. */
function useStepInAddress({ position, seek }: Playback, isEnabled: boolean): void {
  useEffect(() => {
    if (!isEnabled || position === (stepInAddress() ?? 0)) return undefined;
    const timer = setTimeout(() => {
      const parameters = new URLSearchParams(location.hash.slice(1));
      parameters.set("step", String(position));
      history.replaceState(null, "", `#${parameters.toString()}`);
    }, ADDRESS_DELAY_MS);
    return () => clearTimeout(timer);
  }, [position, isEnabled]);
  useEffect(() => {
    if (!isEnabled) return undefined;
    const follow = () => seek(stepInAddress() ?? 0);
    addEventListener("hashchange", follow);
    return () => removeEventListener("hashchange", follow);
  }, [seek, isEnabled]);
}

function stepInAddress(): number | null {
  const text = new URLSearchParams(location.hash.slice(1)).get("step") ?? "";
  return /^\d+$/.test(text) ? Number(text) : null;
}
