/** Lists the lessons and challenges in order, and marks which ones the user has finished. */

import type { VNode } from "preact";
import {
  LESSONS,
  SCENARIO_NAMES,
  type ScenarioName,
} from "../../../teaching/playground/lessons.ts";
import type { Run } from "../../../teaching/playground/run.ts";
import { Dialog, Icon } from "../shell/controls.tsx";

interface LessonMenuProps {
  readonly current: Run["scenario"] | undefined;
  readonly finished: ReadonlySet<string>;
  readonly onOpen: (scenario: ScenarioName) => void;
  readonly onClose: () => void;
}

/** Shows the menu as a dialog, with the focus on the current lesson. */
export function LessonMenu({ current, finished, onOpen, onClose }: LessonMenuProps): VNode {
  const sections = new Set(SCENARIO_NAMES.map((name) => LESSONS[name].section));
  const item = (name: ScenarioName, at: number) => (
    <li key={name}>
      <button
        type="button"
        class="quiet"
        aria-current={name === current}
        autofocus={name === current}
        onClick={() => onOpen(name)}
      >
        <span class="lesson-number" data-is-finished={finished.has(name)}>
          {finished.has(name) ? <Icon name="check" /> : at + 1}
        </span>
        <b>{LESSONS[name].title}</b>
        <span class="muted">{LESSONS[name].summary}</span>
        {finished.has(name) && <span class="visually-hidden">(finished)</span>}
      </button>
    </li>
  );
  return (
    <Dialog title="Learn Raft by breaking it" class="lesson-menu" onClose={onClose}>
      <div class="lesson-sections">
        {[...sections].map((section) => (
          <section key={section}>
            <h3>{section}</h3>
            <ol>{SCENARIO_NAMES.filter((name) => LESSONS[name].section === section).map(item)}</ol>
          </section>
        ))}
      </div>
    </Dialog>
  );
}
