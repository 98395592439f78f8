/** Adds the actions, the challenge and the safety checks to the replay of one scenario. */

import type { VNode } from "preact";
import { useLayoutEffect } from "preact/hooks";
import { messagesInFlight, sentMessageOf } from "../../../teaching/playground/branch.ts";
import { repeatsSolution } from "../../../teaching/playground/flip.ts";
import {
  isIntroduction,
  LESSONS,
  SCENARIO_NAMES,
  type ScenarioName,
} from "../../../teaching/playground/lessons.ts";
import type { Verdict } from "../../../teaching/playground/run.ts";
import { safetyAt } from "../../../teaching/playground/safety.ts";
import type { Subject } from "../cluster/selection.ts";
import type { Playback } from "../replay/playback.ts";
import { StepView } from "../replay/view.tsx";
import { Icon, ShortcutButton } from "../shell/controls.tsx";
import { type Shortcut, useShortcuts } from "../shell/shortcuts.ts";
import { ActionBar } from "./action-bar.tsx";
import { ChallengePanel } from "./challenge.tsx";
import { comparisonOf, highlightOf, RescueBanner } from "./climax.tsx";
import { EarlyEndBanner } from "./early-end.tsx";
import { useFoldedPlayback } from "./folding.tsx";
import { RulesOff } from "./rules.tsx";
import type { RunHistory } from "./run-history.ts";
import { SafetyChecks } from "./safety.tsx";
import { useHasSeenLesson } from "./seen-steps.ts";
import type { ShownRun } from "./shown-run.ts";

/** The label of the button that opens the next scenario, by that scenario's section. */
const NEXT_LABELS = {
  Lessons: "Next lesson",
  Challenges: "Next challenge",
  "Break a rule": "Next challenge",
  "Free play": "Free play",
};

interface PlaygroundViewProps {
  readonly shown: ShownRun;
  readonly runs: RunHistory;
  readonly isBusy: boolean;
  /** True while the replay must not advance by itself. */
  readonly isHeld: boolean;
  /** Called when the user has seen all steps of a lesson, or has solved a challenge. */
  readonly onFinish: (scenario: ScenarioName) => void;
  readonly onOpenLesson: (scenario: ScenarioName) => void;
  readonly onOpenRules: () => void;
}

/** Shows one step of a run, and lets the user start another future from there. */
export function PlaygroundView(props: PlaygroundViewProps): VNode {
  const { shown, runs, isBusy, isHeld } = props;
  const { run, outcome, replay } = shown;
  const turnAt = replay.steps.findIndex(({ id }) => id === outcome.challenge?.turnStepId);
  const { playback, visible, numberOf, toggle } = useFoldedPlayback(replay, () => shown.start, {
    key: shown,
    isHeld,
    // The user cannot act during the preparation of a challenge.
    rewindTo: Math.max(0, turnAt),
  });
  const { position } = playback;
  useLayoutEffect(() => runs.setPosition(position), [runs, shown, position]);

  const step = replay.steps[position]!;
  const { verdict, next } = progressAt(shown, position);
  const hasSolved = verdict?.status === "solved" && shown.hasOwnActions;
  const isFinished = useHasSeenLesson(shown, position) || hasSolved;
  useLayoutEffect(() => {
    if (isFinished && typeof run.scenario === "string") props.onFinish(run.scenario);
  }, [isFinished]);

  useAutomaticPauses(shown, playback, verdict);

  const drawn = step.scene.arrows.map((arrow) => sentMessageOf(outcome, step, arrow));
  const rescueAt = replay.steps.findIndex(({ landmark }) => landmark === "rescue");
  const goToTurn = position < turnAt ? () => playback.seek(turnAt) : null;
  const comparison = comparisonOf(shown, step, runs);
  useShortcuts(comparison === null ? [] : [comparison]);
  const simulation = {
    inFlight: messagesInFlight(outcome, step).filter((message) => !drawn.includes(message)),
    showsValue: outcome.showsValue,
    hasVerdict: verdict !== undefined && verdict.status !== "open",
    buttons: !isIntroduction(run.scenario) && toggle,
    highlight: highlightOf(shown, visible.replay.steps[visible.playback.position]!, comparison),
    banners: (
      <>
        <div class="prompt">
          <Prompt {...props} {...{ playback, next, goToTurn, comparison }} />
        </div>
        <EarlyEndBanner shown={shown} onUndo={() => runs.undoAllActions()} />
        <RescueBanner
          shown={shown}
          stepNumber={numberOf(rescueAt)}
          onSeek={() => playback.seek(rescueAt)}
        />
        <RulesOff rulesOff={run.rulesOff} onOpen={props.onOpenRules} />
      </>
    ),
    actionsFor: (subject: Subject) =>
      goToTurn === null ? (
        <ActionBar
          {...{ subject, outcome, step, isBusy }}
          pendingActions={runs.pendingActions}
          onAct={(action) => runs.act(action)}
        />
      ) : (
        <div class="action-bar">
          <p>The challenge is still being prepared. You can act from step {numberOf(turnAt)} on.</p>
        </div>
      ),
  };
  return (
    <StepView {...visible} simulation={simulation}>
      {outcome.challenge && !repeatsSolution(run, shown.flip) && (
        <ChallengePanel
          challenge={outcome.challenge}
          verdict={verdict}
          verdictStep={numberOf(replay.steps.findIndex(({ id }) => id === verdict?.stepId))}
          onRetry={() => runs.startOver()}
        />
      )}
      {!isIntroduction(run.scenario) && (
        <SafetyChecks
          properties={safetyAt(outcome, step)}
          otherFailures={outcome.violations.filter(
            (text) => text !== outcome.violation?.description,
          )}
          hasAllRules={run.rulesOff.length === 0}
        />
      )}
    </StepView>
  );
}

/** Pauses the replay at the steps at which the user needs time. */
function useAutomaticPauses(shown: ShownRun, playback: Playback, verdict?: Verdict): void {
  const step = shown.replay.steps[playback.position]!;
  // Only an action keeps the replay playing. After Undo or Start over, the user needs time to act.
  useLayoutEffect(() => {
    if (step.landmark !== "action") playback.pause();
  }, [shown]);
  // A final verdict or a rescue describes the picture of its own step, so the replay stops there.
  const isDecided =
    (verdict !== undefined && verdict.status !== "open") || step.landmark === "rescue";
  useLayoutEffect(() => {
    if (isDecided) playback.pause();
  }, [isDecided]);
}

/** How far the user has come with a scenario at one step. */
interface Progress {
  readonly verdict: Verdict | undefined;
  /** The scenario to suggest. */
  readonly next: ScenarioName | undefined;
}

function progressAt({ run, outcome, replay: { steps } }: ShownRun, position: number): Progress {
  const pastIds = new Set(steps.slice(0, position + 1).map(({ id }) => id));
  const verdict = outcome.challenge?.verdicts.findLast(({ stepId }) => pastIds.has(stepId));
  const name = run.scenario;
  if (typeof name !== "string") return { verdict, next: undefined };
  const { section } = LESSONS[name];
  const { landmark } = steps[position]!;
  const isAtEnd =
    section === "Lessons" && position === steps.length - 1 && landmark !== "violation";
  const isRescued = section === "Break a rule" && landmark === "rescue";
  const isDone = isAtEnd || isRescued || verdict?.status === "solved";
  const next = isDone ? SCENARIO_NAMES[SCENARIO_NAMES.indexOf(name) + 1] : undefined;
  return { verdict, next };
}

interface PromptProps extends PlaygroundViewProps {
  readonly playback: Playback;
  readonly next: ScenarioName | undefined;
  /** Goes to the step at which the user may act. Null unless a challenge is being prepared. */
  readonly goToTurn: (() => void) | null;
  /** The action that leads to the run with the other rules, if there is one. */
  readonly comparison: Shortcut | null;
}

/** Suggests the one thing to do next, in a corner of the diagram. */
function Prompt(props: PromptProps): VNode | null {
  const { shown, playback, next } = props;
  const { steps } = shown.replay;
  const isAtEnd = playback.position === steps.length - 1;
  const { landmark, scene } = steps[playback.position]!;
  if (props.isBusy) {
    return (
      <div class="busy">
        <p role="status">Simulating…</p>
        <button type="button" onClick={() => props.runs.cancel()}>
          Cancel
        </button>
      </div>
    );
  }
  if (isAtEnd && shown.outcome.isTruncated)
    return <p role="status">The run has reached its size limit. Go back to act.</p>;
  if (next !== undefined) {
    // At a violation, the replay with the rule on comes first.
    return (
      <button
        type="button"
        class={landmark === "violation" ? undefined : "primary"}
        title={LESSONS[next].title}
        onClick={() => props.onOpenLesson(next)}
      >
        <span>{NEXT_LABELS[LESSONS[next].section]}</span>
        <Icon name="forward" />
      </button>
    );
  }
  if (landmark === "violation") return <p>The run ends here. Go back to act.</p>;
  if (props.goToTurn !== null) {
    return (
      <button type="button" class="primary" onClick={props.goToTurn}>
        Go to your turn
      </button>
    );
  }
  // At the rescue, the panel of the result has this button.
  if (props.comparison !== null && landmark !== "rescue")
    return <ShortcutButton shortcut={props.comparison} />;
  if (landmark === "action" && !playback.isPlaying && !isAtEnd) {
    // A challenge often needs several actions at the same moment.
    const isChallenge = shown.outcome.challenge !== null;
    return (
      <>
        {isChallenge && <div>Act again now, or</div>}
        <button
          type="button"
          class={isChallenge ? undefined : "primary"}
          title="Play (Space)"
          onClick={playback.togglePlaying}
        >
          See what happens
        </button>
      </>
    );
  }
  // The introduction has its own instruction.
  if (playback.position === 0) return null;
  const subjects = scene.nodes.length === 1 ? "the node" : "a node, link, message or entry";
  return (
    <p>
      <Icon name="pointer" /> Click {subjects}
    </p>
  );
}
