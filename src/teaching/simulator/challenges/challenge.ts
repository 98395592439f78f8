/**
 * Defines a challenge, and judges a run of it. A judge sees the same scenes as the user, and not
 * the user's actions, so every way to the goal counts.
 */

import { type RuleName, RULES } from "../../playground/rules.ts";
import type { ChallengeState, Outcome, Run, Verdict } from "../../playground/run.ts";
import { buildReplay } from "../../trace/replay.ts";
import type { Replay, Scene } from "../../trace/steps.ts";

/** The title of the last note of every script. The user may act from that step on. */
export const YOUR_TURN = "Your turn";

const PREPARING = "The situation is still being prepared. Your turn comes afterward.";
const ACTED_TOO_EARLY =
  "You acted before the situation was prepared, so the preparation ended there. Start over, which takes you to your turn.";

/** A task for the user of the playground. */
export interface Challenge extends Pick<ChallengeState, "goal" | "hints"> {
  /** The only rule that the user may switch off. By default, all rules must be on. */
  readonly rule?: RuleName;
  /** Creates the judge of a run in which no other rule is off. */
  readonly createJudge: (labelOf: Replay["labelOf"], run: JudgedRun) => Judge;
}

/** What a judge may know about a run besides its scenes. */
export type JudgedRun = Pick<Run, "rulesOff"> & Pick<Outcome, "recording" | "violation">;

/** Returns the verdict at one step. It is called for each step in order, so it may keep state. */
export type Judge = (scene: Scene, stepId: string) => Pick<Verdict, "status" | "text">;

/** Judges each step of a run, up to the first one at which the challenge is solved or failed. */
export function judgeRun(challenge: Challenge, run: JudgedRun): ChallengeState {
  const { goal, hints, rule, createJudge } = challenge;
  const { steps, labelOf } = buildReplay(run.recording);
  const turnAt = steps.findIndex(({ note }) => note?.title === YOUR_TURN);
  const hasOtherRulesOff = run.rulesOff.some((name) => name !== rule);
  const judge = hasOtherRulesOff
    ? judgeWithOtherRulesOff(challenge, run)
    : createJudge(labelOf, run);
  const verdicts: Verdict[] = [];
  for (const [at, { id, scene, actionCount }] of steps.entries()) {
    // The judge also sees the preparation, because it may keep state.
    let verdict = judge(scene, id);
    // With other rules off, the script may never reach the user's turn.
    if (!hasOtherRulesOff && (turnAt === -1 || at < turnAt))
      verdict = actionCount > 0 ? failed(ACTED_TOO_EARLY) : open(PREPARING);
    if (verdict.text !== verdicts.at(-1)?.text) verdicts.push({ ...verdict, stepId: id });
    if (verdict.status !== "open") break;
  }
  return { goal, hints, turnStepId: steps[turnAt]?.id ?? null, verdicts };
}

function judgeWithOtherRulesOff({ rule }: Challenge, { violation }: JudgedRun): Judge {
  const condition =
    rule === undefined
      ? "This challenge counts only if all rules are on."
      : `This challenge counts only if "${RULES[rule].title}" is the only rule that is off.`;
  return (_scene, stepId) =>
    stepId === violation?.stepId
      ? failed(`${violation.property} is violated. ${condition}`)
      : open(condition);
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
