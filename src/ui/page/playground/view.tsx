/** Adds the actions, the challenge and the safety checks to the replay of one scenario. */

import type { VNode } from "preact";
import { useLayoutEffect } from "preact/hooks";
import { messagesInFlight, sentMessageOf } from "../../../playground/branch.ts";
import {
  isIntroduction,
  LESSONS,
  SCENARIO_NAMES,
  type ScenarioName,
} from "../../../playground/lessons.ts";
import { safetyAt } from "../../../playground/safety.ts";
import type { Subject } from "../cluster/selection.ts";
import type { Playback } from "../replay/playback.ts";
import { StepView } from "../replay/view.tsx";
import { Icon } from "../shell/controls.tsx";
import { ActionBar } from "./action-bar.tsx";
import { ChallengePanel } from "./challenge.tsx";
import { useFoldedPlayback } from "./folding.tsx";
import type { RunHistory } from "./run-history.ts";
import { SafetyChecks } from "./safety.tsx";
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
  /** Called when the user has reached the end of a lesson, or the solution of a challenge. */
  readonly onFinish: (scenario: ScenarioName) => void;
  readonly onOpenLesson: (scenario: ScenarioName) => void;
}

/** Shows one step of a run, and lets the user start another future from there. */
export function PlaygroundView(props: PlaygroundViewProps): VNode {
  const { shown, runs, isBusy, isHeld } = props;
  const { run, outcome, replay } = shown;
  const { playback, visible, numberOf, toggle } = useFoldedPlayback(replay, () => shown.start, {
    key: shown,
    isHeld,
  });
  const { position } = playback;
  useLayoutEffect(() => runs.setPosition(position), [runs, shown, position]);

  const step = replay.steps[position]!;
  const isAtEnd = position === replay.steps.length - 1;
  const pastIds = new Set(replay.steps.slice(0, position + 1).map(({ id }) => id));
  const verdict = outcome.challenge?.verdicts.findLast(({ stepId }) => pastIds.has(stepId));
  const name = typeof run.scenario === "string" ? run.scenario : null;
  const isWatched = name !== null && LESSONS[name].section === "Lessons" && isAtEnd;
  const finished = isWatched || verdict?.status === "solved" ? name : null;
  useLayoutEffect(() => {
    if (finished !== null) props.onFinish(finished);
  }, [finished]);
  const next = finished === null ? undefined : SCENARIO_NAMES[SCENARIO_NAMES.indexOf(finished) + 1];

  // Only an action keeps the replay playing. After Undo or Start over, the user needs time to act.
  useLayoutEffect(() => {
    if (step.landmark !== "action") playback.pause();
  }, [shown]);
  // A final verdict describes the picture of its own step, so the replay stops there.
  const isDecided = verdict !== undefined && verdict.status !== "open";
  useLayoutEffect(() => {
    if (isDecided) playback.pause();
  }, [isDecided]);

  const drawn = step.scene.arrows.map((arrow) => sentMessageOf(outcome, step, arrow));
  const simulation = {
    inFlight: messagesInFlight(outcome, step).filter((message) => !drawn.includes(message)),
    showsValue: outcome.showsValue,
    buttons: !isIntroduction(run.scenario) && toggle,
    actionsFor: (subject: Subject) => (
      <ActionBar {...{ subject, outcome, step, isBusy }} onAct={(action) => runs.act(action)} />
    ),
  };
  return (
    <StepView {...visible} simulation={simulation}>
      <div class="prompt">
        <Prompt {...props} playback={playback} next={next} />
      </div>
      {outcome.challenge && (
        <ChallengePanel
          challenge={outcome.challenge}
          verdict={verdict}
          verdictStep={numberOf(replay.steps.findIndex(({ id }) => id === verdict?.stepId))}
          onRetry={() => runs.startOver()}
        />
      )}
      {!isIntroduction(run.scenario) && (
        <SafetyChecks properties={safetyAt(outcome, step)} violations={outcome.violations} />
      )}
    </StepView>
  );
}

/** Suggests the one thing to do next, in a corner of the diagram. */
function Prompt(
  props: PlaygroundViewProps & { playback: Playback; next: ScenarioName | undefined },
): VNode {
  const { shown, playback, next } = props;
  const { steps } = shown.replay;
  const isAtEnd = playback.position === steps.length - 1;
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
    return (
      <button
        type="button"
        class="primary"
        title={LESSONS[next].title}
        onClick={() => props.onOpenLesson(next)}
      >
        <span>{NEXT_LABELS[LESSONS[next].section]}</span>
        <Icon name="forward" />
      </button>
    );
  }
  if (steps[playback.position]!.landmark === "action" && !playback.isPlaying && !isAtEnd) {
    return (
      <button type="button" class="primary" title="Play (Space)" onClick={playback.togglePlaying}>
        See what happens
      </button>
    );
  }
  return (
    <p>
      <Icon name="pointer" /> Click a node, link, message or entry
    </p>
  );
}
