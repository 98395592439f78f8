/** Presents the step of a violation, and the step at which the restored rule prevents it. */

import type { VNode } from "preact";
import { useRef } from "preact/hooks";
import { describeSkippedActions } from "../../../teaching/playground/flip.ts";
import { RULES } from "../../../teaching/playground/rules.ts";
import { STATEMENTS, type Violation } from "../../../teaching/playground/safety.ts";
import type { Step } from "../../../teaching/trace/steps.ts";
import { useFittedText } from "../replay/narration.tsx";
import type { Highlight } from "../replay/view.tsx";
import { Icon, ShortcutButton } from "../shell/controls.tsx";
import { useReveal } from "../shell/reveal.ts";
import type { Shortcut } from "../shell/shortcuts.ts";
import type { RunHistory } from "./run-history.ts";
import type { ShownRun } from "./shown-run.ts";

/** The key that goes from a violation to the run with the rule on, and back. */
const COMPARE_KEY = "w";

/** The label of a marked node in the diagram, by the violated property. */
const NODE_LABELS: Record<Violation["property"], string> = {
  "Election Safety": "same term",
  "Leader Append-Only": "lost an entry",
  "Log Matching": "wrong entry",
  "Leader Completeness": "lacks an entry",
  "State Machine Safety": "wrong entry",
};

/**
 * Returns the action that goes from a violation to the run with the rules on, or from any step of
 * that run back to the violation. Returns null if there is no such run to compare with.
 */
export function comparisonOf(
  { run: { rulesOff }, flip }: ShownRun,
  step: Step,
  runs: RunHistory,
): Shortcut | null {
  const keys = [COMPARE_KEY];
  if (flip?.averted) return { keys, label: "Back to the violation", run: () => runs.undo() };
  if (step.landmark !== "violation" || rulesOff.length === 0) return null;
  const label = rulesOff.length === 1 ? "Replay with the rule on" : "Replay with all rules on";
  return { keys, label, run: () => runs.switchOff([]) };
}

/**
 * Returns how to present `step` if it is the violation or the rescue of a run, and else null.
 *
 * @param action - The action of the panel's button. The caller enables its key.
 */
export function highlightOf(
  shown: ShownRun,
  step: Step,
  action: Shortcut | null,
): Highlight | null {
  const { violation } = shown.outcome;
  if (step.landmark === "violation") return highlightViolation(shown, violation!, action);
  return step.landmark === "rescue" ? highlightRescue(shown, step, action) : null;
}

function highlightViolation(
  { run: { rulesOff } }: ShownRun,
  { property, nodes, entries, lostEntry, loss, breach, description }: Violation,
  action: Shortcut | null,
): Highlight {
  const text =
    rulesOff.length > 0
      ? `The property: ${STATEMENTS[property]} ${breach}`
      : `All rules are on, so this is a bug in raft. Please report it with the link from Share. ${description}`;
  // The cell in which a node lacks the entry is marked too.
  const gaps = lostEntry === null ? [] : nodes.map((node) => ({ node, index: lostEntry.index }));
  return {
    tone: "danger",
    headline: loss,
    marks: { nodes, label: NODE_LABELS[property], entries: [...entries, ...gaps] },
    panel: (
      <ClimaxPanel tone="danger" title={`${property} is violated`} text={text} action={action} />
    ),
  };
}

/** Only the headline says what the rule does. The panel adds the result. */
function highlightRescue({ flip }: ShownRun, step: Step, action: Shortcut | null): Highlight {
  const { rescue, averted } = flip!;
  const rule = rescue && RULES[rescue.rule];
  const result = rule === null ? step.sentence : `Your actions no longer violate ${averted}.`;
  return {
    tone: "good",
    headline: rescue?.sentence ?? "The run takes another course this time.",
    marks: null,
    panel: (
      <ClimaxPanel
        tone="good"
        title={rule === null ? `${averted} holds` : `Here the rule ${rule.benefit}`}
        text={[result, rule?.caveat, describeSkippedActions(flip!)].filter(Boolean).join(" ")}
        action={action}
      />
    ),
  };
}

interface ClimaxPanelProps {
  readonly tone: Highlight["tone"];
  readonly title: string;
  readonly text: string;
  readonly action: Shortcut | null;
}

/** Takes the place of the context. Its button keeps the focus from one run to the other. */
function ClimaxPanel({ tone, title, text, action }: ClimaxPanelProps): VNode {
  const box = useFittedText<HTMLDivElement>(text);
  const panel = useRef<HTMLElement>(null);
  useReveal(panel, title);
  // A click leaves the focus where it is, so that Space plays and does not press the button again.
  return (
    <section ref={panel} class="panel context climax" data-tone={tone} aria-label="Result">
      <h2 aria-live="polite">
        <Icon name={tone === "good" ? "check" : "close"} /> {title}
      </h2>
      <div class="context-text" ref={box}>
        <p>{text}</p>
      </div>
      {action && (
        <div class="climax-action" onMouseDown={(event) => event.preventDefault()}>
          <ShortcutButton shortcut={action} class={tone === "danger" ? "primary" : ""} />
        </div>
      )}
    </section>
  );
}

/** Says at which step a restored rule takes effect, on a button that goes there. */
export function RescueBanner(props: {
  readonly shown: ShownRun;
  /** The number that the user sees for the step of the rescue. */
  readonly stepNumber: number;
  readonly onSeek: () => void;
}): VNode | null {
  const rescue = props.shown.flip?.rescue;
  if (!rescue) return null;
  return (
    <button
      type="button"
      class="rule-banner"
      data-tone="good"
      title="Go to the step at which the rule takes effect"
      onMouseDown={(event) => event.preventDefault()}
      onClick={props.onSeek}
    >
      <Icon name="switchOn" />
      <span>
        <b>Rule on again:</b> {RULES[rescue.rule].title}. <u>See step {props.stepNumber}</u>
      </span>
    </button>
  );
}
