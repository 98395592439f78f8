/** Offers the actions of the live view, and reports their results. */

import type { ComponentChildren, VNode } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { formatNumber, printable } from "../../../base/text.ts";
import {
  type Action,
  type ActionResult,
  type LiveUpdate,
  MAX_ENTRY_LENGTH,
} from "../../portable/api.ts";
import { KeyButton } from "../shell/controls.tsx";
import { refuseLineBreaks, showNotice, unlessDisabled } from "../shell/notice.tsx";
import { useReveal } from "../shell/reveal.ts";
import { useShortcuts } from "../shell/shortcuts.ts";
import { type NodeActionType, obstacleToAppend, obstacleToNodeAction } from "./availability.ts";
import { requestAction } from "./requests.ts";
import { dismissalOf, formatEntries, formatOutcome } from "./results.tsx";
import { type Appends, type TimedResult, useAppends } from "./use-appends.ts";

/**
 * The time for which the action bar shows the message of a result. A success then disappears. A
 * failure keeps only its outcome there, because its cause may be gone.
 */
const MESSAGE_SHOWN_MS = 10_000;

const PENDING_MESSAGES = {
  transfer: "Transferring leadership…",
  stop: "Stopping the node…",
  restart: "Restarting the node…",
};

const NO_ELECTION = "The page has no events of an election yet.";

/** An action that applies to one node. */
export type ActionOnNode = Extract<Action, { type: NodeActionType }>;

/** The state of the actions. It outlives the live view, so a visit to the replay keeps it. */
export interface Actions {
  readonly appends: Appends;
  /** The action on a node that is in progress, or null. Only one runs at a time. */
  readonly pending: ActionOnNode | null;
  /**
   * The result of the latest action on a node, or of the latest committed entry. Null if there is
   * none or the user has dismissed it.
   */
  readonly result: TimedResult | null;
  readonly perform: (action: ActionOnNode) => void;
  readonly dismiss: () => void;
}

/**
 * Returns the state of the actions.
 *
 * @param generation - The generation of the cluster that the page shows.
 */
export function useActions(token: string | null, generation: number): Actions {
  const [pending, setPending] = useState<ActionOnNode | null>(null);
  const [result, setResult] = useState<TimedResult | null>(null);
  const report = (response: ActionResult) => setResult({ ...response, time: new Date() });
  const appends = useAppends(token, generation, (response) =>
    response.outcome === "done" ? report(response) : setResult(null),
  );
  const isRunning = useRef(false);
  useEffect(() => setResult(null), [generation]);
  useEffect(() => {
    if (result?.outcome !== "done") return;
    const timer = setTimeout(() => setResult(null), MESSAGE_SHOWN_MS);
    return () => clearTimeout(timer);
  }, [result]);
  const run = async (action: ActionOnNode) => {
    if (token === null || isRunning.current) return;
    isRunning.current = true;
    setPending(action);
    setResult(null);
    report(await requestAction(token, action, generation));
    setPending(null);
    isRunning.current = false;
  };
  const perform = (action: ActionOnNode) => void run(action);
  return { appends, pending, result, perform, dismiss: () => setResult(null) };
}

/** Returns the result of the latest action on a node, unless that action has succeeded. */
export function failureOf({ result }: Actions): TimedResult | null {
  return result?.outcome === "done" ? null : result;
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

interface ActionBarProps {
  /** The latest update, even if the view is paused. */
  readonly update: LiveUpdate;
  /** The reason why no action can work now, or null. */
  readonly obstacle: string | null;
  /** Called when the user appends an entry. */
  readonly onAppend: () => void;
  readonly actions: Actions;
  /** Opens the replay at the latest election. Null if the page has no events of an election. */
  readonly onReplay: (() => void) | null;
  /** Notes on the replay, which go below its button. */
  readonly children: ComponentChildren;
}

/** Shows the text field, the buttons and the result of the latest action. */
export function ActionBar(props: ActionBarProps): VNode {
  const { actions, update, obstacle, onAppend, onReplay } = props;
  const reasons = {
    append: obstacle ?? obstacleToAppend(update),
    replay: onReplay === null ? NO_ELECTION : null,
  };
  const { attempt, refusal } = useRefusal(reasons);
  const append = () => {
    onAppend();
    actions.dismiss();
    actions.appends.submit(reasons.append);
  };
  const retry = unlessDisabled(reasons.append, () => {
    onAppend();
    actions.dismiss();
    actions.appends.retry();
  });
  const replay = { keys: ["e"], label: "Replay the election", run: attempt("replay", onReplay!) };
  useShortcuts([replay]);

  const mayStop = update.nodes.some(({ id }) => obstacleToNodeAction("stop", id, update) === null);
  const bar = useRef<HTMLElement>(null);
  useReveal(bar, refusal ?? actions.result ?? actions.appends.unresolved.at(-1)?.problem ?? null);
  return (
    <section ref={bar} class="live-actions" aria-label="Actions">
      <AppendForm appends={actions.appends} disabledReason={reasons.append} onSubmit={append} />
      <p class="muted">Click a node to inspect{mayStop && " or stop"} it.</p>
      <KeyButton shortcut={replay} disabledReason={reasons.replay} class="primary" />
      <div class="live-messages">
        <Result {...{ actions, refusal }} appendObstacle={reasons.append} onRetry={retry} />
        {props.children}
      </div>
    </section>
  );
}

/** Shows the text field. It keeps the focus after an append, because the user may type on. */
function AppendForm(props: {
  readonly appends: Appends;
  readonly disabledReason: string | null;
  readonly onSubmit: () => void;
}): VNode {
  const { appends, disabledReason } = props;
  const field = useRef<HTMLInputElement>(null);
  const submitButton = useRef<HTMLButtonElement>(null);
  const focusField = () => field.current!.focus();
  // If the key were a letter, a text that starts with it would be appended without that letter.
  useShortcuts([{ keys: ["/"], label: "Append an entry", run: focusField }]);
  // The next text must replace one that has come back, and not extend it.
  useLayoutEffect(() => {
    if (appends.isReturned) field.current!.setSelectionRange(0, appends.draft.length);
  }, [appends.isReturned, appends.unresolved]);
  const handleSubmit = (event: Event) => {
    event.preventDefault();
    const { length } = Array.from(appends.draft);
    if (length > MAX_ENTRY_LENGTH) showNotice(formatTooLong(length));
    else if (length > 0) props.onSubmit();
    else if (disabledReason === null) focusField();
    else showNotice(disabledReason);
  };
  return (
    <form onSubmit={handleSubmit}>
      <input
        ref={field}
        aria-label="Text of a new entry"
        placeholder="Text of a new entry"
        title="Esc leaves the field, so that the shortcuts work again."
        aria-keyshortcuts="/"
        autocomplete="off"
        value={appends.draft}
        onInput={(event) => appends.setDraft(event.currentTarget.value)}
        onPaste={refuseLineBreaks}
        onKeyDown={(event) => event.key === "Escape" && submitButton.current?.focus()}
      />
      <button
        ref={submitButton}
        type="submit"
        aria-disabled={disabledReason !== null}
        title={disabledReason ?? undefined}
        // Only a mouse click or a tap has a count. A keyboard user stays on the button.
        onClick={({ detail }) => detail > 0 && focusField()}
      >
        Append <kbd aria-hidden="true">/</kbd>
      </button>
    </form>
  );
}

function formatTooLong(length: number): string {
  return `Nothing was appended, because the text has ${formatNumber(length)} characters and the page takes at most ${formatNumber(MAX_ENTRY_LENGTH)}. Shorten it, or use “raft send”.`;
}

/**
 * Shows the first of these: the action in progress, why a button did nothing, the latest result,
 * the oldest unresolved entry, and why the page cannot append.
 */
function Result(props: {
  readonly actions: Actions;
  readonly refusal: string | null;
  readonly appendObstacle: string | null;
  readonly onRetry: () => void;
}): VNode {
  const { actions, refusal, appendObstacle } = props;
  const { appends, pending } = actions;
  const [unresolved] = appends.unresolved;
  const result = actions.result ?? unresolved?.problem ?? null;
  const label = `Retry ${formatEntries(appends.unresolved)}`;
  const retry = { keys: ["t"], label, isDestructive: true, run: props.onRetry };
  const dismiss = { keys: ["x"], label: "Dismiss", isDestructive: true, run: actions.dismiss };
  const hasFailure = failureOf(actions) !== null;
  useShortcuts([
    ...(unresolved === undefined ? [] : [retry]),
    hasFailure || unresolved === undefined
      ? { ...dismiss, label: "Dismiss the result of an action" }
      : dismissalOf(unresolved, appends),
  ]);

  let content: ComponentChildren = <span class="muted">{refusal ?? appendObstacle}</span>;
  if (pending !== null) content = PENDING_MESSAGES[pending.type];
  else if (appends.pendingCount === 1) content = "Appending the entry…";
  else if (appends.pendingCount > 1) content = `Appending ${appends.pendingCount} entries…`;
  else if (refusal === null && result !== null) {
    // This needs no timer, because each poll renders the bar again.
    const isOld =
      result.outcome !== "done" && Date.now() - result.time.getTime() > MESSAGE_SHOWN_MS;
    content = (
      <>
        <strong>{formatOutcome(result)}:</strong>{" "}
        {isOld ? "The list of problems has the reason." : printable(result.message.split("\n")[0]!)}
      </>
    );
  }
  return (
    <div class="live-result" data-outcome={result?.outcome}>
      <p role="status">{content}</p>
      {hasFailure && <KeyButton shortcut={dismiss} />}
      {unresolved !== undefined && <KeyButton shortcut={retry} disabledReason={appendObstacle} />}
    </div>
  );
}
