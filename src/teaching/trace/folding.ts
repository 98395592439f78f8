/** Folds the pre-votes of a replay away, because the paper's elections have none. */

import type { NodeId } from "../../base/types.ts";
import { findPeriods } from "./periods.ts";
import { describeFoldedRequest, rewordRefusal } from "./sentences/election.ts";
import type { NodeView, Replay, Step } from "./steps.ts";

/** A replay that leaves out some steps of the full one. */
export interface FoldedReplay extends Replay {
  /** For each step, its position in the full replay. Links and verdicts use those positions. */
  readonly positions: readonly number[];
}

/**
 * Leaves out each pre-vote that leads to an election. Of any other pre-vote, the first request and
 * the refusals remain in plain words, because they explain why a timeout starts no election.
 * The user's actions, the step at which a rule takes effect, and the last step always remain.
 *
 * @param keptPosition - The position of a step that must remain, because the user is looking at it.
 */
export function foldPreVotes(replay: Replay, keptPosition: number | null = null): FoldedReplay {
  const steps: Step[] = [];
  const positions: number[] = [];
  /** The pre-candidates whose first request has been handled. */
  const asking = new Set<NodeId>();
  let hiddenLandmark: Step["landmark"] = null;
  for (const [position, step] of replay.steps.entries()) {
    for (const id of asking) if (roleOf(step, id) !== "pre-candidate") asking.delete(id);
    const isPinned = step.landmark === "action" || step.landmark === "rescue";
    let shown: Step | null = isPinned ? step : withoutPreVoteArrows(step);
    if (step.preVote !== null) {
      const { candidate, part } = step.preVote;
      const isFirstRequest = part === "request" && !asking.has(candidate);
      if (isFirstRequest) asking.add(candidate);
      const isNeeded = isPinned || !leadsToElection(replay.steps, position, candidate);
      if (isFirstRequest && isNeeded)
        shown = { ...step, sentence: describeFoldedRequest(candidate) };
      else if (part === "refusal" && isNeeded)
        shown = { ...step, sentence: rewordRefusal(step.sentence, candidate) };
      else if (isPinned || position === keptPosition || position === replay.steps.length - 1)
        shown = step;
      else shown = null;
    }
    if (shown === null) {
      hiddenLandmark ??= step.landmark;
      continue;
    }
    steps.push({ ...markPreCandidates(shown), landmark: shown.landmark ?? hiddenLandmark });
    positions.push(position);
    hiddenLandmark = null;
  }
  return { ...replay, steps, periods: findPeriods(steps), positions };
}

/** Checks whether a pre-candidate becomes a candidate before the next action or fault. */
function leadsToElection(steps: readonly Step[], position: number, id: NodeId): boolean {
  for (let at = position; at < steps.length; at++) {
    const step = steps[at]!;
    if (at > position && (step.landmark === "action" || step.landmark === "fault")) return false;
    const role = roleOf(step, id);
    if (role !== "pre-candidate") return role === "candidate" || role === "leader";
  }
  return false;
}

function roleOf({ scene }: Step, id: NodeId) {
  return scene.nodes.find((node) => node.id === id)?.state?.role;
}

/** Marks the pre-candidates of a step, so that the page can avoid that term. */
function markPreCandidates(step: Step): Step {
  const isPreCandidate = ({ state }: NodeView) => state?.role === "pre-candidate";
  if (!step.scene.nodes.some(isPreCandidate)) return step;
  const nodes = step.scene.nodes.map((node): NodeView =>
    isPreCandidate(node) ? { ...node, isPreVoteFolded: true } : node,
  );
  return { ...step, scene: { ...step.scene, nodes } };
}

/** Removes the replies with which a pre-vote ends from the step that starts the election. */
function withoutPreVoteArrows(step: Step): Step {
  const { arrows } = step.scene;
  if (!arrows.some(({ isPreVote }) => isPreVote)) return step;
  const isKept = (_: unknown, at: number) => arrows[at]?.isPreVote !== true;
  const scene = { ...step.scene, arrows: arrows.filter(isKept) };
  return { ...step, details: step.details.filter(isKept), scene };
}
