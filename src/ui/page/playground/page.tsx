/** Shows the playground: a simulated cluster that the user can break, and its menus. */

import type { VNode } from "preact";
import { useLayoutEffect, useState } from "preact/hooks";
import { DEFAULT_SEED, type ScenarioName } from "../../../playground/lessons.ts";
import type { Run } from "../../../playground/run.ts";
import { EmptyReplay } from "../replay/view.tsx";
import { App } from "../shell/app.tsx";
import { Dialog, ShortcutButton } from "../shell/controls.tsx";
import { useShortcuts } from "../shell/shortcuts.ts";
import { LessonMenu, useFinishedLessons } from "./lesson-menu.tsx";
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
    press Play. Undo brings the replaced steps back.
  </p>
);

/** Shows the run in the address, or else `firstRun`. */
export function PlaygroundPage({ firstRun }: { readonly firstRun: Run }): VNode {
  const [{ shown, isBusy, problem }, runs] = useRunHistory(firstRun);
  const [dialog, setDialog] = useState<"lessons" | "share" | null>(null);
  const [finished, markFinished] = useFinishedLessons();
  const close = () => setDialog(null);
  const open: RunHistory["open"] = (destination) => {
    close();
    runs.open(destination);
  };
  const openLesson = (scenario: ScenarioName) =>
    open({ run: { scenario, seed: DEFAULT_SEED, actions: [] } });

  const undo = { keys: ["u"], label: "Undo", run: () => runs.undo() };
  const startOver = { keys: ["o"], label: "Start over", run: () => runs.startOver() };
  const share = { keys: ["k"], label: "Share", run: () => setDialog(shown && "share") };
  const lessons = { keys: ["l"], label: "Lessons", run: () => setDialog("lessons") };
  useShortcuts([undo, startOver, share, lessons]);
  // A click leaves the focus where it is, so that Space plays and does not undo a second action.
  const toolbar = (
    <div
      class="playground-tools"
      data-is-busy={isBusy}
      onMouseDown={(event) => event.preventDefault()}
    >
      <ShortcutButton shortcut={undo} class="quiet" isDisabled={!runs.canUndo} />
      <ShortcutButton shortcut={startOver} class="quiet" isDisabled={!shown?.run.actions.length} />
      <ShortcutButton shortcut={share} class="quiet" isDisabled={shown === null} />
      <ShortcutButton shortcut={lessons} />
    </div>
  );
  return (
    <App
      title={shown?.outcome.recording.title ?? "Playground"}
      status={toolbar}
      instructions={INSTRUCTIONS}
    >
      {shown === null ? (
        <section class="panel playground-start">
          <h2 aria-live="polite">
            {problem === null
              ? isBusy
                ? "Simulating the cluster…"
                : "The simulation was canceled"
              : PROBLEM_TITLE}
          </h2>
          {problem !== null && <p role="alert">{problem}</p>}
          <button
            type="button"
            class={isBusy ? undefined : "primary"}
            onClick={isBusy ? () => runs.cancel() : lessons.run}
          >
            {isBusy ? "Cancel" : "Choose a lesson"}
          </button>
        </section>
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

function useRunHistory(firstRun: Run): [PlaygroundState, RunHistory] {
  const [state, setState] = useState<PlaygroundState>({ shown: null, isBusy: true, problem: null });
  const [runs] = useState(() => new RunHistory(new Simulator(), firstRun, setState));
  useLayoutEffect(() => {
    const follow = () => runs.followAddress();
    follow();
    addEventListener("popstate", follow);
    return () => removeEventListener("popstate", follow);
  }, [runs]);
  return [state, runs];
}
