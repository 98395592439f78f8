/** Offers the actions of the live view, and reports their results. */

import type { ComponentChildren, VNode } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { printable } from "../../../base/text.ts";
import type { Action, ActionResult, LiveUpdate, MessageLines } from "../../portable/api.ts";
import { toLines } from "../../portable/message-lines.ts";
import { KeyButton } from "../shell/controls.tsx";
import { useShortcuts } from "../shell/shortcuts.ts";
import { obstacleToAppend, obstacleToNodeAction } from "./availability.ts";
import { formatTimeOfDay } from "./numbers.ts";
import { requestAction } from "./requests.ts";

/** The length limit of the text field, in UTF-16 code units. The server accepts more. */
const MAX_ENTRY_LENGTH = 1_000;

/** The time for which the page shows a success. A failure stays until the user dismisses it. */
const SUCCESS_SHOWN_MS = 10_000;

const PENDING_MESSAGES = {
  append: "Appending the entry…",
  transfer: "Transferring leadership…",
  stop: "Stopping the node…",
  restart: "Restarting the node…",
};

const OUTCOME_LABELS = { done: "Done", failed: "Failed", unknown: "Outcome unknown" };

const NO_ELECTION = "The page has no events of an election yet.";

const UNKNOWN_APPEND_ADVICE =
  "The entry may still be committed. If you append the text again, the log may contain it twice. Wait until the cluster has a leader, and then look for it with “raft log”.";

/** The state of the actions. It outlives the live view, so a visit to the replay keeps it. */
export interface Actions {
  /** The contents of the text field. */
  readonly draft: string;
  readonly setDraft: (text: string) => void;
  /** The action that is in progress, or null. Only one runs at a time. */
  readonly pending: Action | null;
  /**
   * The result of the latest action, with its local time of day. Null if there is none or the user
   * has dismissed it.
   */
  readonly result: (ActionResult & Pick<Action, "type"> & { readonly time: string }) | null;
  readonly perform: (action: Action) => void;
  readonly dismiss: () => void;
}

/**
 * Returns the state of the actions. Only a successful append clears the text field.
 *
 * @param generation - The generation of the cluster that the page shows.
 */
export function useActions(token: string | null, generation: number): Actions {
  const [draft, setDraft] = useState("");
  const [pending, setPending] = useState<Action | null>(null);
  const [result, setResult] = useState<Actions["result"]>(null);
  const isRunning = useRef(false);
  useEffect(() => setResult(null), [generation]);
  useEffect(() => {
    if (result?.outcome !== "done") return;
    const timer = setTimeout(() => setResult(null), SUCCESS_SHOWN_MS);
    return () => clearTimeout(timer);
  }, [result]);
  const run = async (action: Action) => {
    if (token === null || isRunning.current) return;
    isRunning.current = true;
    setPending(action);
    setResult(null);
    const response = await requestAction(token, action, generation);
    if (action.type === "append" && response.outcome === "done")
      setDraft((text) => (text === action.text ? "" : text));
    setResult({ ...response, type: action.type, time: formatTimeOfDay(Date.now()) });
    setPending(null);
    isRunning.current = false;
  };
  const perform = (action: Action) => void run(action);
  return { draft, setDraft, pending, result, perform, dismiss: () => setResult(null) };
}

/** Returns the full explanation of an action that has not succeeded, for the list of problems. */
export function adviceOf(result: Actions["result"]): readonly MessageLines[] {
  if (result === null || result.outcome === "done") return [];
  const [summary = "", ...rest] = result.message.split("\n");
  const isUnknownAppend = result.type === "append" && result.outcome === "unknown";
  const lines = [
    // The explanation describes the cluster as it was then, which the verdict may now contradict.
    `${OUTCOME_LABELS[result.outcome]} at ${result.time}: ${summary}`,
    ...(isUnknownAppend ? [UNKNOWN_APPEND_ADVICE] : []),
    ...rest,
  ];
  return [toLines(lines.join("\n"))];
}

/**
 * Lets disabled buttons answer a press, because a tooltip reaches neither a keyboard nor an
 * audience. `attempt` wraps the handler of a button. `refusal` is the reason why the button that
 * was pressed last did nothing, until that button works again.
 *
 * @param reasons - For each button, the reason why it is disabled, or null.
 */
export function useRefusal<Name extends string>(reasons: Readonly<Record<Name, string | null>>) {
  const [refused, setRefused] = useState<Name | null>(null);
  const refusal = refused === null ? null : reasons[refused];
  useLayoutEffect(() => {
    if (refusal === null) setRefused(null);
  }, [refusal]);
  const attempt = (name: Name, run: () => void) => () => {
    setRefused(reasons[name] === null ? null : name);
    if (reasons[name] === null) run();
  };
  return { attempt, refusal };
}

/** The properties of a component that offers actions. */
export interface ActionProps {
  /** The latest update, even if the view is paused. */
  readonly update: LiveUpdate;
  /** The reason why no action can work now, or null. */
  readonly obstacle: string | null;
  /** Starts an action, and resumes a paused view. */
  readonly perform: (action: Action) => void;
}

interface ActionBarProps extends ActionProps {
  readonly actions: Actions;
  /** Opens the replay at the latest election. Null if the page has no events of an election. */
  readonly onReplay: (() => void) | null;
  /** Notes on the replay, which go below its button. */
  readonly children: ComponentChildren;
}

/** Shows the text field, the buttons and the result of the latest action. */
export function ActionBar(props: ActionBarProps): VNode {
  const { actions, update, obstacle, perform, onReplay } = props;
  const reasons = {
    append: obstacle ?? obstacleToAppend(update),
    replay: onReplay === null ? NO_ELECTION : null,
  };
  const { attempt, refusal } = useRefusal(reasons);
  const append = attempt("append", () => perform({ type: "append", text: actions.draft }));
  const replay = { keys: ["e"], label: "Replay the election", run: attempt("replay", onReplay!) };
  useShortcuts([replay]);

  const mayStop = update.nodes.some(({ id }) => obstacleToNodeAction("stop", id, update) === null);
  const hint = refusal ?? (actions.result === null ? reasons.append : null);
  return (
    <section class="live-actions" aria-label="Actions">
      <AppendForm actions={actions} disabledReason={reasons.append} onSubmit={append} />
      <p class="muted">Click a node to inspect{mayStop && " or stop"} it.</p>
      <KeyButton shortcut={replay} disabledReason={reasons.replay} class="primary" />
      <div class="live-messages">
        <Result actions={actions} hint={hint} />
        {props.children}
      </div>
    </section>
  );
}

function AppendForm(props: {
  readonly actions: Actions;
  readonly disabledReason: string | null;
  readonly onSubmit: () => void;
}): VNode {
  const { actions, disabledReason } = props;
  const field = useRef<HTMLInputElement>(null);
  // A user who has reached the field with its shortcut expects the next key to be a shortcut too.
  const submitButton = useRef<HTMLButtonElement>(null);
  const isFocusedByShortcut = useRef(false);
  const focusByShortcut = () => {
    field.current?.focus();
    field.current?.select();
    isFocusedByShortcut.current = true;
  };
  useShortcuts([{ keys: ["a"], label: "Append an entry", run: focusByShortcut }]);
  const handleSubmit = (event: Event) => {
    event.preventDefault();
    if (actions.draft === "" && disabledReason === null) return field.current?.focus();
    if (isFocusedByShortcut.current) submitButton.current?.focus();
    props.onSubmit();
  };
  return (
    <form onSubmit={handleSubmit}>
      <input
        ref={field}
        aria-label="Text of a new entry"
        placeholder="Text of a new entry"
        aria-keyshortcuts="a"
        autocomplete="off"
        maxLength={MAX_ENTRY_LENGTH}
        value={actions.draft}
        onInput={(event) => actions.setDraft(event.currentTarget.value)}
        onBlur={() => (isFocusedByShortcut.current = false)}
        // The other shortcuts work again once the field has lost the focus.
        onKeyDown={(event) => event.key === "Escape" && submitButton.current?.focus()}
      />
      <button
        ref={submitButton}
        type="submit"
        aria-disabled={disabledReason !== null}
        title={disabledReason ?? undefined}
      >
        Append <kbd aria-hidden="true">A</kbd>
      </button>
    </form>
  );
}

/** Shows the action in progress, or else why a button is disabled, or else the latest result. */
function Result({ actions, hint }: { actions: Actions; hint: string | null }): VNode {
  const { pending, result } = actions;
  const dismiss = { keys: ["x"], label: "Dismiss", run: actions.dismiss };
  useShortcuts([{ ...dismiss, label: "Dismiss the result of an action" }]);
  return (
    <div class="live-result" data-outcome={result?.outcome}>
      <p role="status">
        {pending !== null && PENDING_MESSAGES[pending.type]}
        {pending === null && hint !== null && <span class="muted">{hint}</span>}
        {result !== null && hint === null && (
          <>
            <strong>{OUTCOME_LABELS[result.outcome]}:</strong>{" "}
            {printable(result.message.split("\n")[0]!)}
          </>
        )}
      </p>
      {result !== null && result.outcome !== "done" && <KeyButton shortcut={dismiss} />}
    </div>
  );
}
