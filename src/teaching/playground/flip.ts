/** Interprets the result of a flip, in the same way for the page and for the terminal. */

import { LESSONS } from "./lessons.ts";
import type { FlippedRun, Run } from "./run.ts";

/**
 * Reports whether a run repeats the solution of a rule's challenge safely. It has no goal then.
 *
 * @param flip - The result of the flip that has made the run, or null if no flip has.
 */
export function repeatsSolution(
  { scenario, rulesOff }: Run,
  flip: Pick<FlippedRun, "averted"> | null,
): boolean {
  const needsRuleOff = typeof scenario === "string" && LESSONS[scenario].section === "Break a rule";
  return needsRuleOff && rulesOff.length === 0 && Boolean(flip?.averted);
}

/** Returns a sentence on the actions that a flip has left out, or "" if it has repeated all. */
export function describeSkippedActions({
  skippedActions: count,
}: Pick<FlippedRun, "skippedActions">): string {
  if (count === 0) return "";
  return count === 1
    ? "One action was left out, because this run lacks its message or ends before it."
    : `${count} actions were left out, because this run lacks their messages or ends before them.`;
}
