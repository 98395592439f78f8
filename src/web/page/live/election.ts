/** Finds the step at which the replay of a running cluster opens. */

import type { Replay } from "../../../teaching/trace/steps.ts";

/**
 * Returns the position of the step with which the latest change of leader begins: the failure of
 * the previous leader, or the timeout or transfer that started to replace it. If the cluster has no
 * leader, that change is still in progress. Returns the last position if there was no election.
 */
export function latestElectionStart({ steps, periods }: Pick<Replay, "steps" | "periods">): number {
  const previous = periods.slice(0, -1).findLast(({ leader }) => leader !== null);
  if (previous === undefined) {
    const first = steps.findIndex(({ landmark }) => landmark === "election");
    return first === -1 ? steps.length - 1 : first;
  }
  // At this step the previous leader has failed, stepped down or been replaced.
  const end = previous.firstStep + previous.stepCount;
  const hasElectionBegun = steps[end]!.scene.nodes.some(
    ({ state, down }) =>
      down === null &&
      state !== null &&
      (state.term > previous.term || state.role === "pre-candidate"),
  );
  if (!hasElectionBegun) return end;
  const start = steps.findLastIndex(({ landmark }, at) => at <= end && landmark === "election");
  return start < previous.firstStep ? end : start;
}
