/** Offers the actions that apply to the selected node, link or message. */

import type { VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { NodeId } from "../../../base/types.ts";
import { obstacleTo, sentMessageOf } from "../../../teaching/playground/branch.ts";
import type { Outcome, UserAction } from "../../../teaching/playground/run.ts";
import { isCut, isCutOff } from "../../../teaching/trace/cuts.ts";
import type { Scene, Step } from "../../../teaching/trace/steps.ts";
import type { Subject } from "../cluster/selection.ts";
import { refuseLineBreaks, unlessDisabled } from "../shell/notice.tsx";
import { useShortcuts } from "../shell/shortcuts.ts";

/** The texts that the page suggests for new entries. They continue those of the lessons. */
const SUGGESTIONS = "ant bee cat dog eel fox gnu hen ibis jay koi lynx mole newt owl pig".split(
  " ",
);

const NOTHING_TYPED = "Type a text first, or press “Send” to send the suggested one.";

/** The first value that the client stores in the lessons that show a value. */
const FIRST_VALUE = 5;

/** A delay that only reorders messages, and one that outlasts an election. */
const DELAYS = [
  { key: "e", text: "50 ms", delayMs: 50 },
  { key: "s", text: "2 s", delayMs: 2_000 },
];

/** The label, key and tooltip of each action. An action and its opposite share a key. */
const BUTTONS: Record<UserAction["type"], readonly [label: string, key: string, effect: string]> = {
  crash: ["Crash", "r", "Kill the node. Only the data on its disk survives."],
  restart: ["Restart", "r", "Start the node with the data on its disk."],
  pause: ["Pause", "e", "Freeze the node. It keeps its memory, and notices nothing."],
  resume: ["Resume", "e", "Let the node continue where it was."],
  timeout: ["Time out", "t", "Let the node's election timer expire now."],
  isolate: ["Cut off", "c", "Cut all links of the node."],
  reconnect: ["Reconnect", "c", "Heal all links of the node."],
  cut: ["Cut link", "i", "Lose all messages between these two nodes."],
  heal: ["Heal link", "i", "Let messages pass between these two nodes again."],
  send: ["Send", "s", "A client asks this node to append the entry."],
  read: ["Read", "a", "A client asks this node for the newest entry."],
  drop: ["Drop", "r", "The network loses this message."],
  delay: ["Delay", "e", "The message arrives later."],
};

interface ActionBarProps {
  readonly subject: Subject;
  readonly outcome: Outcome;
  readonly step: Step;
  readonly isBusy: boolean;
  /** The user's actions that `outcome` may lack, because their simulation has not finished. */
  readonly pendingActions: readonly UserAction[];
  readonly onAct: (action: UserAction) => void;
}

/** Shows the buttons for a subject. An entry has none, because only Raft may change a log. */
export function ActionBar(props: ActionBarProps): VNode | null {
  const { subject, step } = props;
  if (subject.kind === "entry") return null;
  if (step.landmark === "violation") {
    return (
      <div class="action-bar">
        <p>The run has ended at a violation. Go back to an earlier step to act.</p>
      </div>
    );
  }
  return (
    <div class="action-bar" role="group" aria-label="Actions">
      {subject.kind === "node" && <NodeActions {...props} node={subject.node} />}
      {subject.kind === "link" && (
        <ActionButton {...props} action={linkAction(step.scene, subject.node, subject.peer)} />
      )}
      {subject.kind === "message" && <MessageActions {...props} subject={subject} />}
    </div>
  );
}

function NodeActions(props: ActionBarProps & { node: NodeId }): VNode {
  const { node, step } = props;
  const { down } = step.scene.nodes.find(({ id }) => id === node)!;
  const [typed, setTyped] = useState<string | null>(null);
  const entry = { type: "send", node, text: typed ?? suggestText(props) } as const;
  const send = unlessDisabled(obstacleTo(entry, step.scene), () => {
    props.onAct(entry);
    setTyped(null);
  });
  // Enter sends only typed text, because a second Enter would otherwise send the next suggestion.
  const sendTyped = unlessDisabled(typed === null ? NOTHING_TYPED : null, send);
  // The field keeps the focus after Enter, and the next text must replace the new suggestion.
  const field = useRef<HTMLInputElement>(null);
  useLayoutEffect(() => {
    if (typed === null && document.activeElement === field.current) field.current!.select();
  }, [typed, entry.text]);
  // The user's text replaces a suggestion, even if a click has removed the selection.
  const handleBeforeInput = ({ inputType }: InputEvent) => {
    if (typed === null && inputType.startsWith("insert")) field.current!.select();
  };
  const focusInspector = () => field.current!.closest("section")!.focus();
  const handleKeyDown = (event: KeyboardEvent) => {
    if (event.isComposing || event.repeat) return;
    if (event.key === "Enter") sendTyped();
    // The shortcuts are off while the text field has the focus.
    else if (event.key === "Escape") focusInspector();
  };
  const isIsolated = isCutOff(step.scene, node);
  const isPartlyConnected = !isIsolated && step.scene.cuts.some((cut) => cut.includes(node));
  // The second button disappears with its action, and must not take the focus with it.
  const reconnect = (action: UserAction) => {
    focusInspector();
    props.onAct(action);
  };
  return (
    <>
      <ActionButton {...props} action={{ type: down === "crashed" ? "restart" : "crash", node }} />
      <ActionButton {...props} action={{ type: down === "paused" ? "resume" : "pause", node }} />
      <ActionButton {...props} action={{ type: "timeout", node }} />
      <ActionButton {...props} action={{ type: isIsolated ? "reconnect" : "isolate", node }} />
      {isPartlyConnected && (
        <ActionButton
          {...props}
          action={{ type: "reconnect", node }}
          onAct={reconnect}
          hasKey={false}
        />
      )}
      <div class="client-actions">
        <label>
          Entry
          <input
            ref={field}
            value={entry.text}
            title="Esc leaves the field, so that the shortcuts work again."
            onPaste={refuseLineBreaks}
            onFocus={(event) => event.currentTarget.select()}
            onBeforeInput={handleBeforeInput}
            onInput={(event) => setTyped(event.currentTarget.value)}
            onKeyDown={handleKeyDown}
          />
        </label>
        <ActionButton {...props} action={entry} onAct={send} />
        <ActionButton {...props} action={{ type: "read", node }} />
      </div>
    </>
  );
}

function MessageActions(props: ActionBarProps & { subject: { kind: "message" } }): VNode {
  const {
    subject: { envelope },
    outcome,
    step,
  } = props;
  const sent = "id" in envelope ? envelope : sentMessageOf(outcome, step, envelope);
  const phase = "phase" in envelope ? envelope.phase : "sent";
  const receiver = step.scene.nodes.find(({ id }) => id === envelope.to);
  return (
    <>
      {sent && <ActionButton {...props} action={{ type: "drop", message: sent.id }} />}
      {sent &&
        DELAYS.map(({ delayMs }) => (
          <ActionButton
            key={delayMs}
            {...props}
            action={{ type: "delay", message: sent.id, delayMs }}
          />
        ))}
      <ActionButton {...props} action={linkAction(step.scene, envelope.from, envelope.to)} />
      {sent && phase === "received" && <p>Drop and Delay undo its arrival.</p>}
      {!sent && phase !== "dropped" && (
        <p>
          {receiver?.down === "crashed"
            ? "Its receiver has crashed, so it is lost anyway."
            : "A repeated, queued or large message cannot be dropped or delayed."}
        </p>
      )}
    </>
  );
}

interface ActionButtonProps extends ActionBarProps {
  readonly action: UserAction;
  /** False if the opposite action is offered too, and has the key that they share. */
  readonly hasKey?: boolean;
}

/** Shows a button, and enables its key. A button that cannot work keeps the focus, and says why. */
function ActionButton({ action, step, isBusy, onAct, hasKey = true }: ActionButtonProps): VNode {
  const [verb, defaultKey, effect] = BUTTONS[action.type];
  const delay = DELAYS.find(({ delayMs }) => action.type === "delay" && action.delayMs === delayMs);
  const [label, key] = delay ? [`${verb} ${delay.text}`, delay.key] : [verb, defaultKey];
  const obstacle =
    isBusy && "message" in action ? "The simulator is still busy." : obstacleTo(action, step.scene);
  const run = unlessDisabled(obstacle, () => onAct(action));
  useShortcuts(hasKey ? [{ keys: [key], label, run }] : []);
  // A double click is one action. The browser counts the quick clicks in `detail`.
  const handleClick = ({ detail }: MouseEvent) => {
    if (detail <= 1) run();
  };
  const at = label.toLowerCase().indexOf(key);
  return (
    <button
      type="button"
      data-action={action.type}
      title={obstacle ?? (hasKey ? `${effect} (${key.toUpperCase()})` : effect)}
      aria-keyshortcuts={hasKey ? key : undefined}
      aria-disabled={obstacle !== null}
      onClick={handleClick}
    >
      <span>
        {label.slice(0, at)}
        {hasKey ? <u>{label[at]}</u> : label[at]}
        {label.slice(at + 1)}
      </span>
    </button>
  );
}

function linkAction(scene: Scene, node: NodeId, peer: NodeId): UserAction {
  return { type: isCut(scene.cuts, node, peer) ? "heal" : "cut", node, peer };
}

/** Returns the text that follows those that the clients have sent up to `step`, or will send. */
function suggestText({ outcome, step, pendingActions }: ActionBarProps): string {
  const { recording, showsValue } = outcome;
  const past = recording.events.slice(0, step.moment.events);
  const used = new Set(recording.labels.map(({ text }) => text));
  for (const event of past) {
    if (event.type === "request") used.add(event.text);
  }
  for (const action of pendingActions) {
    if (action.type === "send") used.add(action.text);
  }
  if (showsValue)
    return `x = ${FIRST_VALUE + [...used].filter((text) => text.startsWith("x = ")).length}`;
  return SUGGESTIONS.find((text) => !used.has(text)) ?? `no. ${used.size + 1}`;
}
