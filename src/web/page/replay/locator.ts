/** Finds a step again after the replay has been built from a newer recording. */

import type { Step } from "../../../teaching/trace/steps.ts";

type StepKey = Pick<Step, "id" | "timeMs">;

/**
 * Returns a function that finds the position of a step in `steps`, which must not be empty. For a
 * step that is gone, it returns the next one in time, or else the last one.
 */
export function createLocator(steps: readonly StepKey[]): (step: StepKey) => number {
  const positions = new Map(steps.map(({ id }, position) => [id, position]));
  return ({ id, timeMs }) => {
    const position = positions.get(id) ?? steps.findIndex((step) => step.timeMs >= timeMs);
    return position === -1 ? steps.length - 1 : position;
  };
}
