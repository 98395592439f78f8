/** Tells whether the user has seen the whole of a lesson. */

import { useLayoutEffect, useMemo } from "preact/hooks";
import { LESSONS } from "../../../teaching/playground/lessons.ts";
import { foldPreVotes } from "../../../teaching/trace/folding.ts";
import { useTabState } from "../shell/tab-state.ts";
import type { ShownRun } from "./shown-run.ts";

/**
 * Notes that the user sees the step at `position`, and reports whether the user has now seen every
 * step of the lesson, in any order. The steps after an action and those with a rule off are not the
 * lesson's own. The introduction and the folded pre-votes are not required. The tab remembers
 * the steps across a reload, and while it shows another lesson.
 *
 * The calling component must be mounted again for another scenario.
 */
export function useHasSeenLesson({ run, replay }: ShownRun, position: number): boolean {
  const { scenario, rulesOff, actions } = run;
  const [seenIds, setSeenIds] = useTabState<string[]>(`seen ${JSON.stringify(scenario)}`, []);
  const isLesson =
    typeof scenario === "string" &&
    LESSONS[scenario].section === "Lessons" &&
    rulesOff.length === 0;
  const required = useMemo(
    () => (isLesson && actions.length === 0 ? foldPreVotes(replay).steps.slice(1) : null),
    [replay],
  );
  const step = replay.steps[position]!;
  useLayoutEffect(() => {
    if (isLesson && step.actionCount === 0 && !seenIds.includes(step.id))
      setSeenIds([...seenIds, step.id]);
  }, [step]);
  return required?.every(({ id }) => seenIds.includes(id)) ?? false;
}
