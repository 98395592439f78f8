/** Finds the step at which the replay of a running cluster opens. */

import type { Replay } from "../../../trace/steps.ts";

/**
 * Returns the position of the step with which the latest change of leader begins. That is the
 * failure of the previous leader if the replay has it, and otherwise the first attempt to replace
 * that leader. Returns the last position if the replay has neither.
 */
export function latestElectionStart({ steps, periods }: Pick<Replay, "steps" | "periods">): number {
  const led = periods.filter(({ leader }) => leader !== null);
  const current = periods.at(-1)?.leader === null ? undefined : led.at(-1);
  const previous = led.findLast(({ term }) => term !== current?.term);
  const from = previous?.firstStep ?? -1;
  const to = current === undefined ? steps.length : current.firstStep;
  // Attempts that failed while the previous leader was still working are not part of the change.
  const previousEnd = previous === undefined ? 0 : previous.firstStep + previous.stepCount;
  const isLeaderDown = (at: number) =>
    steps[at]!.scene.nodes.some(({ id, down }) => id === previous?.leader && down !== null);

  let start = -1;
  for (let at = Math.min(to, steps.length - 1); at > from; at--) {
    const { landmark } = steps[at]!;
    if (at > 0 && isLeaderDown(at) && !isLeaderDown(at - 1)) start = at;
    else if (landmark === "election" && (at >= previousEnd || start === -1)) start = at;
    if (start !== -1 && start <= previousEnd) break;
  }
  return start === -1 ? steps.length - 1 : start;
}
