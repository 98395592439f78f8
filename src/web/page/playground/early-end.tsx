/** Tells the user that an action has replaced the rest of a lesson. */

import type { VNode } from "preact";
import { useLayoutEffect } from "preact/hooks";
import { LESSONS } from "../../../teaching/playground/lessons.ts";
import { foldPreVotes } from "../../../teaching/trace/folding.ts";
import { readTabState, writeTabState } from "../shell/tab-state.ts";
import type { ShownRun } from "./shown-run.ts";

/** Shows a button that returns to a lesson, if the first action has come before its last step. */
export function EarlyEndBanner(props: {
  readonly shown: ShownRun;
  readonly onUndo: () => void;
}): VNode | null {
  const { run, replay } = props.shown;
  const {
    scenario,
    seed,
    actions: [firstAction],
  } = run;
  const isLesson = typeof scenario === "string" && LESSONS[scenario].section === "Lessons";
  // Only the run without actions shows where the lesson ends, so the tab remembers that.
  const name = `end ${JSON.stringify([scenario, seed])}`;
  useLayoutEffect(() => {
    if (isLesson && firstAction === undefined)
      writeTabState(name, foldPreVotes(replay).steps.at(-1)!.moment.events);
  }, [replay]);
  const eventsAtEnd = Number(readTabState(name));
  if (firstAction === undefined || firstAction.at.events >= eventsAtEnd) return null;
  return (
    <button
      type="button"
      class="rule-banner"
      data-tone="warning"
      title="Take back all of your actions, and return to the lesson"
      onMouseDown={(event) => event.preventDefault()}
      onClick={props.onUndo}
    >
      <span>
        <b>Lesson ended early</b> by your {run.actions.length === 1 ? "action" : "actions"}.{" "}
        <u>Undo</u>
      </span>
    </button>
  );
}
