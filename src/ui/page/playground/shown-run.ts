/** Turns the outcome of a run into the replay that the playground shows. */

import { LESSONS } from "../../../playground/lessons.ts";
import type { Outcome, Run } from "../../../playground/run.ts";
import type { Recording } from "../../../trace/events.ts";
import { buildReplay } from "../../../trace/replay.ts";
import type { Replay, Step } from "../../../trace/steps.ts";

/** A run with everything that is needed to draw it. */
export interface ShownRun {
  readonly run: Run;
  readonly outcome: Outcome;
  /** The replay, with an introduction as step 0. */
  readonly replay: Replay;
  /** The position at which the replay opens. It may be beyond the last step. */
  readonly start: number;
}

/** Builds the replay of a run. It opens at the last action, or where the user's part begins. */
export function showRun(run: Run, outcome: Outcome): ShownRun {
  const replay = withIntroduction(buildReplay(outcome.recording), outcome.recording);
  return { run, outcome, replay, start: startOf(run, replay.steps) };
}

function startOf({ scenario, actions }: Run, steps: readonly Step[]): number {
  if (actions.length > 0) {
    const position = steps.findIndex(({ actionCount }) => actionCount === actions.length);
    return position === -1 ? steps.length - 1 : position;
  }
  // The script of a challenge or of free play only prepares the cluster.
  const isPreparation = typeof scenario === "string" && LESSONS[scenario].section !== "Lessons";
  return isPreparation ? steps.length - 1 : 0;
}

/** Adds a step before the first one that describes the simulation and says how to continue. */
function withIntroduction(replay: Replay, { description, command }: Recording): Replay {
  const [first] = replay.steps;
  if (first === undefined) return replay;
  const introduction: Step = {
    ...first,
    id: "introduction",
    actor: null,
    sentence: description ?? "This is a simulated cluster.",
    details: command === null ? [] : [`$ ${command}`],
    landmark: null,
    note: {
      title: "Watch, and interfere at any step",
      text: "Press Play or the arrow keys. Each circle is a node, and each row is its log. Click a node to crash it, a link to cut it, or a message to drop it. A term is a numbered period with at most one leader. A committed entry is final. Press ? for help.",
    },
    compared: [],
    preVote: null,
    scene: { ...first.scene, arrows: [], client: null },
  };
  const periods = replay.periods.map((period, at) =>
    at === 0
      ? { ...period, stepCount: period.stepCount + 1 }
      : { ...period, firstStep: period.firstStep + 1 },
  );
  return { ...replay, steps: [introduction, ...replay.steps], periods };
}
