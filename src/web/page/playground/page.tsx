/** Shows the playground: a simulated cluster that the user can break, and its menus. */

import type { VNode } from "preact";
import { useLayoutEffect, useState } from "preact/hooks";
import { isIntroduction, type ScenarioName } from "../../../teaching/playground/lessons.ts";
import type { Destination } from "../../../teaching/playground/link.ts";
import { initialRunOf } from "../../../teaching/playground/run.ts";
import type { PlaygroundContent } from "../../portable/api.ts";
import { EmptyReplay } from "../replay/view.tsx";
import { App } from "../shell/app.tsx";
import { Dialog, ShortcutButton } from "../shell/controls.tsx";
import { unlessDisabled } from "../shell/notice.tsx";
import { useShortcuts } from "../shell/shortcuts.ts";
import { useFinishedLessons } from "./finished-lessons.ts";
import { LessonMenu } from "./lesson-menu.tsx";
import { RulesDialog } from "./rules.tsx";
import { type PlaygroundState, RunHistory } from "./run-history.ts";
import { ShareDialog } from "./share.tsx";
import { Simulator } from "./simulator.ts";
import { PlaygroundView } from "./view.tsx";

const PROBLEM_TITLE = "This run cannot be shown";

const INSTRUCTIONS = (
  <p class="instructions">
    These nodes run the real Raft code on a simulated network.{" "}
    <b>Click a node, link, message or entry</b>, or reach it with Tab and Enter, to see its fields
    and actions. The underlined letter of an action is its key. An action happens right after the
    step that you see, and replaces all later steps. Take as many actions as you like, and then
    press Play. Undo brings the replaced steps back. <b>Rules</b> lets you switch off a rule of
    Raft, to see which data it protects.
  </p>
);

type DialogName = "lessons" | "rules" | "share";

/** Shows the run in the address, or else the one in `content`. */
export function PlaygroundPage({ content }: { readonly content: PlaygroundContent }): VNode {
  const [state, runs] = useRunHistory(content);
  const { shown, isBusy, problem } = state;
  const [dialog, setDialog] = useState<DialogName | null>(null);
  const [finished, markFinished] = useFinishedLessons(content.finishedLessons);
  const close = () => setDialog(null);
  const open: RunHistory["open"] = (destination) => {
    close();
    runs.open(destination);
    scrollTo(0, 0);
  };
  const openLesson = (scenario: ScenarioName) => open({ run: initialRunOf(scenario) });

  const controls = { ...state, runs, onOpenDialog: setDialog };
  return (
    <App
      title={shown?.outcome.recording.title ?? "Playground"}
      status={<Toolbar {...controls} />}
      instructions={INSTRUCTIONS}
    >
      {shown === null ? (
        <StartPanel {...controls} />
      ) : shown.replay.steps.length === 0 ? (
        <EmptyReplay />
      ) : (
        // Another scenario starts paused, without a selection and without hints.
        <PlaygroundView
          key={JSON.stringify(shown.run.scenario)}
          {...{ shown, runs, isBusy }}
          isHeld={isBusy || dialog !== null || problem !== null}
          onFinish={markFinished}
          onOpenLesson={openLesson}
          onOpenRules={() => setDialog("rules")}
        />
      )}
      {dialog === "lessons" && (
        <LessonMenu
          current={shown?.run.scenario}
          finished={finished}
          onOpen={openLesson}
          onClose={close}
        />
      )}
      {dialog === "rules" && (
        <RulesDialog
          shown={shown!}
          rulesOff={runs.rulesOff}
          isBusy={isBusy}
          onChange={(rulesOff) => runs.switchOff(rulesOff)}
          onClose={close}
        />
      )}
      {dialog === "share" && (
        <ShareDialog
          fragment={runs.formatFragment()}
          command={shown!.outcome.recording.command!}
          onOpen={open}
          onClose={close}
        />
      )}
      {shown !== null && problem !== null && (
        <ProblemDialog problem={problem} onClose={() => runs.cancel()} />
      )}
    </App>
  );
}

interface RunControlProps extends PlaygroundState {
  readonly runs: RunHistory;
  readonly onOpenDialog: (name: DialogName) => void;
}

/** Shows the playground's buttons in the header, and enables their keys. */
function Toolbar({ shown, isBusy, runs, onOpenDialog }: RunControlProps): VNode {
  const whyNoUndo = runs.canUndo ? null : "There is nothing to undo.";
  const whyNoStart = runs.canStartOver ? null : "You have not changed this run yet.";
  const whyNoShare = shown === null ? "There is no run to share yet." : null;
  const undo = { keys: ["u"], label: "Undo", run: unlessDisabled(whyNoUndo, () => runs.undo()) };
  const startOver = {
    keys: ["o"],
    label: "Start over",
    run: unlessDisabled(whyNoStart, () => runs.startOver()),
  };
  const share = {
    keys: ["k"],
    label: "Share",
    run: unlessDisabled(whyNoShare, () => onOpenDialog("share")),
  };
  const lessons = { keys: ["l"], label: "Lessons", run: () => onOpenDialog("lessons") };
  const rules = { keys: ["b"], label: "Rules", run: () => onOpenDialog("rules") };
  const hasRules = shown !== null && !isIntroduction(shown.run.scenario);
  useShortcuts([undo, startOver, ...(hasRules ? [rules] : []), share, lessons]);
  // A click leaves the focus where it is, so that Space plays and does not undo a second action.
  return (
    <div
      class="playground-tools"
      data-is-busy={isBusy}
      onMouseDown={(event) => event.preventDefault()}
    >
      <ShortcutButton shortcut={undo} class="quiet" disabledReason={whyNoUndo} />
      <ShortcutButton shortcut={startOver} class="quiet" disabledReason={whyNoStart} />
      {hasRules && <ShortcutButton shortcut={rules} class="quiet" />}
      <ShortcutButton shortcut={share} class="quiet" disabledReason={whyNoShare} />
      <ShortcutButton shortcut={lessons} />
    </div>
  );
}

/** Says why no run is shown yet: its simulation is in progress, was canceled or has failed. */
function StartPanel({ isBusy, problem, runs, onOpenDialog }: RunControlProps): VNode {
  const progress = isBusy ? "Simulating the cluster…" : "The simulation was canceled";
  return (
    <section class="panel playground-start">
      <h2 aria-live="polite">{problem === null ? progress : PROBLEM_TITLE}</h2>
      {problem !== null && <p role="alert">{problem}</p>}
      <button
        type="button"
        class={isBusy ? undefined : "primary"}
        onClick={() => (isBusy ? runs.cancel() : onOpenDialog("lessons"))}
      >
        {isBusy ? "Cancel" : "Choose a lesson"}
      </button>
    </section>
  );
}

function ProblemDialog({ problem, onClose }: { problem: string; onClose: () => void }): VNode {
  return (
    <Dialog title={PROBLEM_TITLE} class="run-problem" onClose={onClose}>
      <p role="alert">{problem}</p>
      <button type="button" class="primary" onClick={onClose}>
        Back to the previous run
      </button>
    </Dialog>
  );
}

function useRunHistory(first: Destination): [PlaygroundState, RunHistory] {
  const [state, setState] = useState<PlaygroundState>({ shown: null, isBusy: true, problem: null });
  const [runs] = useState(() => new RunHistory(new Simulator(), first, setState));
  useLayoutEffect(() => {
    const [navigation] = performance.getEntriesByType(
      "navigation",
    ) as PerformanceNavigationTiming[];
    runs.followAddress({ isReload: navigation?.type === "reload" });
    const follow = () => runs.followAddress();
    addEventListener("popstate", follow);
    return () => removeEventListener("popstate", follow);
  }, [runs]);
  return [state, runs];
}
