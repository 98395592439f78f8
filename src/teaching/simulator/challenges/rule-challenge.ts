/**
 * Judges the challenges in which a rule of Raft is off. The safety checker decides whether such a
 * challenge is solved, so each of them supplies only its texts.
 */

import { type RuleName, RULES } from "../../playground/rules.ts";
import type { Scene } from "../../trace/steps.ts";
import { type Challenge, open, solved } from "./challenge.ts";

/** The task of violating a safety property while only `rule` is off. */
interface RuleChallenge extends Pick<Challenge, "goal" | "hints"> {
  readonly rule: RuleName;
  /** The reason why Raft needs the rule. It must be true of every solution. */
  readonly lesson: string;
  /**
   * Creates the function that says at each step how far the user has come with the rule off. A miss
   * is no failure, because the user can still cause a violation with other entries or terms.
   */
  readonly createGuide: () => (scene: Scene) => string;
}

/** Returns a challenge that is solved at the step at which the missing rule causes a violation. */
export function ruleChallenge(challenge: RuleChallenge): Challenge {
  const { goal, hints, rule } = challenge;
  return {
    goal,
    hints,
    rule,
    createJudge(_labelOf, run) {
      if (run.rulesOff.length === 0)
        return () =>
          open(
            `The rule is on, so no action can reach the goal. To solve the challenge, switch off "${RULES[rule].title}".`,
          );
      const describeProgress = challenge.createGuide();
      return (scene, stepId) =>
        stepId === run.violation?.stepId ? solved(challenge.lesson) : open(describeProgress(scene));
    },
  };
}
