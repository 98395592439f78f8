/**
 * Defines a challenge, and judges a run of it. A judge sees the same scenes as the user, and not
 * the user's actions, so every way to the goal counts.
 */

import type { ChallengeState, Outcome, Run, Verdict } from "../../playground/run.ts";
import { buildReplay } from "../../trace/replay.ts";
import type { Replay, Scene } from "../../trace/steps.ts";

/** A task for the user of the playground. */
export interface Challenge extends Pick<ChallengeState, "goal" | "hints"> {
  /** Creates the judge of one run. */
  readonly createJudge: (labelOf: Replay["labelOf"], run: JudgedRun) => Judge;
}

/** What a judge may know about a run besides its scenes. */
export type JudgedRun = Pick<Run, "rulesOff"> & Pick<Outcome, "recording" | "violation">;

/** Returns the verdict at one step. It is called for each step in order, so it may keep state. */
export type Judge = (scene: Scene, stepId: string) => Pick<Verdict, "status" | "text">;

/** Judges each step of a run, up to the first one at which the challenge is solved or failed. */
export function judgeRun({ goal, hints, createJudge }: Challenge, run: JudgedRun): ChallengeState {
  const { steps, labelOf } = buildReplay(run.recording);
  const judge = createJudge(labelOf, run);
  const verdicts: Verdict[] = [];
  for (const { id, scene } of steps) {
    const verdict = judge(scene, id);
    if (verdict.text !== verdicts.at(-1)?.text) verdicts.push({ ...verdict, stepId: id });
    if (verdict.status !== "open") break;
  }
  return { goal, hints, verdicts };
}

/** Returns the verdict that the goal can still be reached. */
export function open(progress: string): ReturnType<Judge> {
  return { status: "open", text: progress };
}

/** Returns the verdict that the goal is reached. `lesson` says what the solution shows. */
export function solved(lesson: string): ReturnType<Judge> {
  return { status: "solved", text: lesson };
}

/**
 * Returns the verdict that the student can no longer solve a playground challenge from the current
 * state. `advice` tells the student how far to rewind the simulation.
 */
export function failed(advice: string): ReturnType<Judge> {
  return { status: "failed", text: advice };
}
