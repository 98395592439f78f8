/** Turns the outcome of a run into the replay that the playground shows. */

import { isIntroduction, LESSONS } from "../../../teaching/playground/lessons.ts";
import { formatCommand } from "../../../teaching/playground/link.ts";
import type { FlippedRun, Outcome, Run } from "../../../teaching/playground/run.ts";
import { findPeriods } from "../../../teaching/trace/periods.ts";
import { buildReplay } from "../../../teaching/trace/replay.ts";
import type { Replay, Step } from "../../../teaching/trace/steps.ts";

/** A run with everything that is needed to draw it. */
export interface ShownRun {
  readonly run: Run;
  readonly outcome: Outcome;
  /** The replay, with an introduction as step 0. */
  readonly replay: Replay;
  /** The position at which the replay opens. It may be beyond the last step. */
  readonly start: number;
  /** What has changed, if the run has resulted from flipping a switch. */
  readonly flip: FlipReport | null;
  /** True if the user has taken all actions of the run, so that none has come with a link. */
  readonly hasOwnActions: boolean;
}

/** How a run differs from the one whose actions it repeats with other rules. */
export interface FlipReport extends Pick<FlippedRun, "skippedActions" | "averted" | "rescue"> {
  /** The run before the flip. */
  readonly before: Run;
}

/** Builds the replay of a run. It opens at the last action, or where the user's part begins. */
export function showRun(run: Run, outcome: Outcome): ShownRun {
  const recorded = endAtViolation(buildReplay(outcome.recording), outcome);
  const { description, command } = outcome.recording;
  const shownCommand = isIntroduction(run.scenario) ? null : command;
  const replay = withIntroduction(recorded, description, shownCommand);
  return {
    run,
    outcome,
    replay,
    start: startOf(run, replay.steps),
    flip: null,
    hasOwnActions: false,
  };
}

/**
 * Builds the replay of the run that a flip has made of `before`. If the flip has averted a
 * violation, it opens at the step at which the rule takes effect, or else at its end.
 */
export function showFlip(before: Run, flipped: FlippedRun): ShownRun {
  const { run, outcome, skippedActions, averted, rescue } = flipped;
  // The simulator's own command does not name the run before the flip.
  const command = formatCommand(run, outcome.fingerprint, before);
  const shown = showRun(run, { ...outcome, recording: { ...outcome.recording, command } });
  const flip = { before, skippedActions, averted, rescue };
  if (averted === null) return { ...shown, flip };
  const { steps } = shown.replay;
  const found = steps.findIndex(({ id }) => id === rescue?.stepId);
  const start = found === -1 ? steps.length - 1 : found;
  const marked = steps.with(start, { ...steps[start]!, landmark: "rescue" });
  return { ...shown, replay: { ...shown.replay, steps: marked }, start, flip };
}

/**
 * Returns the position in `to` that is as many steps after the same action as `position` is in
 * `from`. It is never past the next action, so that acting there replaces the same actions.
 */
export function matchPosition(
  from: readonly Step[],
  position: number,
  to: readonly Step[],
): number {
  const count = from[position]!.actionCount;
  const first = to.findIndex(({ actionCount }) => actionCount === count);
  if (first === -1) return to.length - 1;
  const distance = position - from.findIndex(({ actionCount }) => actionCount === count);
  return Math.min(
    first + distance,
    to.findLastIndex(({ actionCount }) => actionCount === count),
  );
}

/** Makes the step of the violation the last one. Other nodes may have acted at the same instant. */
function endAtViolation(replay: Replay, { violation }: Outcome): Replay {
  const position = replay.steps.findIndex(({ id }) => id === violation?.stepId);
  if (position === -1) return replay;
  const last: Step = { ...replay.steps[position]!, landmark: "violation" };
  const steps = [...replay.steps.slice(0, position), last];
  return { ...replay, steps, periods: findPeriods(steps) };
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
function withIntroduction(
  replay: Replay,
  description: string | null,
  command: string | null,
): Replay {
  const [first] = replay.steps;
  if (first === undefined) return replay;
  const introduction: Step = {
    ...first,
    id: "introduction",
    actor: null,
    sentence: description ?? "This is a simulated cluster.",
    details: command === null ? [] : [`$ ${command}`],
    landmark: null,
    note: { title: "How to start", text: "Press Play, or step with the arrow keys." },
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
