/** Decides what the user can do at a step of a replay, and turns an action into a new run. */

import { hasControlCharacter } from "../../base/text.ts";
import { isCut } from "../trace/cuts.ts";
import { isSameMessage } from "../trace/order/causes.ts";
import type { Arrow, NodeView, Scene, Step } from "../trace/steps.ts";
import { type Outcome, type Run, RUN_LIMITS, type SentMessage, type UserAction } from "./run.ts";

/**
 * A character as a reader counts it: a flag, or a code point with all that modifies or joins it.
 * `Intl.Segmenter` would add 3 MB to the executable.
 */
const CHARACTER = /\p{RI}{2}|.(?:\p{M}|\p{EMod}|[\u{e0020}-\u{e007f}]|\u200d.)*/gsu;

/**
 * Returns the run in which the user performs `action` directly after `step`. The new run has the
 * same past as `run`, and none of its later actions.
 *
 * If the action drops or delays a message that has already arrived, it happens just before that
 * arrival.
 *
 * @param outcome - The outcome of `run`, from which `step` was built.
 */
export function branch(
  run: Run,
  outcome: Outcome,
  step: Pick<Step, "moment">,
  action: UserAction,
): Run {
  const messageId = "message" in action ? action.message : null;
  const latest = outcome.messages.find(({ id }) => id === messageId)?.inFlightUntil ?? null;
  const at = latest !== null && latest.events <= step.moment.events ? latest : step.moment;
  const past = outcome.recording.events.slice(0, at.events);
  const actionCount = past.filter(({ type }) => type === "action").length;
  return { ...run, actions: [...run.actions.slice(0, actionCount), { ...action, at }] };
}

/** Returns the messages that have been sent by the time of `step`, and have not arrived yet. */
export function messagesInFlight(
  { messages }: Outcome,
  { moment }: Pick<Step, "moment">,
): readonly SentMessage[] {
  return messages.filter(
    ({ id, inFlightUntil }) =>
      id < moment.events && moment.events <= (inFlightUntil?.events ?? Infinity),
  );
}

/**
 * Returns the message that an arrow of `step` shows. Returns null if the user can neither drop nor
 * delay it, because it is lost anyway, because its sender has not recorded it, or because undoing
 * its arrival would also undo an action. The last happens if it has waited at a paused node.
 */
export function sentMessageOf(
  { messages, recording }: Outcome,
  { moment }: Pick<Step, "moment">,
  arrow: Arrow,
): SentMessage | null {
  if (arrow.phase === "dropped") return null;
  const isShown = ({ id, from, to, message }: SentMessage): boolean =>
    id < moment.events &&
    from === arrow.from &&
    to === arrow.to &&
    arrow.message.type !== "foreign" &&
    isSameMessage(message, arrow.message);
  const sent = messages.findLast(isShown);
  if (sent === undefined) return null;
  const undone = recording.events.slice(sent.inFlightUntil?.events ?? Infinity, moment.events);
  return undone.some(({ type }) => type === "action") ? null : sent;
}

/** Returns a sentence that says why `action` makes no sense in `scene`, or null if it does. */
export function obstacleTo(action: UserAction, { nodes, cuts }: Scene): string | null {
  if (!("node" in action)) return null;
  const view = nodes.find(({ id }) => id === action.node);
  if (!view?.state) return `Node ${action.node} has not joined the cluster yet.`;
  const { id } = view;
  const ownCuts = cuts.filter((cut) => cut.includes(id));
  switch (action.type) {
    case "crash":
      return view.down === "crashed" ? describeOutage(view) : null;
    case "restart":
      return view.down === "crashed" ? null : `Node ${id} has not crashed.`;
    case "pause":
      return describeOutage(view);
    case "resume":
      return view.down === "paused" ? null : `Node ${id} is not paused.`;
    case "timeout":
      if (view.down !== null) return describeOutage(view);
      if (view.state.role === "pre-candidate") return `Node ${id} has already timed out.`;
      return view.state.role === "leader" ? "A leader has no election timer." : null;
    case "isolate":
      return ownCuts.length < nodes.length - 1 ? null : `Node ${id} has no link to cut.`;
    case "reconnect":
      return ownCuts.length > 0 ? null : `No link of node ${id} is cut.`;
    case "cut":
      return isCut(cuts, id, action.peer) ? "This link is already cut." : null;
    case "heal":
      return isCut(cuts, id, action.peer) ? null : "This link is not cut.";
    // A client may well try a node that is down.
    case "send":
      return findTextProblem(action.text);
    case "read":
      return null;
  }
}

/** Returns a sentence that says why the user cannot send `text` as an entry, or null. */
export function findTextProblem(text: string): string | null {
  if (text.trim() === "") return "An entry needs a text.";
  const { textLength, textBytes } = RUN_LIMITS;
  if ((text.match(CHARACTER)?.length ?? 0) > textLength)
    return `An entry can have at most ${textLength} characters here.`;
  const bytes = new TextEncoder().encode(text).length;
  if (bytes > textBytes)
    return `An entry can have at most ${textBytes} bytes here, and this one has ${bytes}.`;
  // `raft simulate` prints the entries of a link that another person has made.
  const isPlain = text.isWellFormed() && !hasControlCharacter(text);
  return isPlain ? null : "An entry cannot contain control characters here.";
}

function describeOutage({ id, down }: NodeView): string | null {
  if (down === null) return null;
  return down === "paused" ? `Node ${id} is paused.` : `Node ${id} has crashed.`;
}
