/**
 * Groups ordered events into the units that become steps, such as a request, the sync that it
 * causes and the reply.
 *
 * A group takes later events of the same node ahead of other nodes' events. That preserves the
 * causal order, because it never takes a receipt whose send has not been shown.
 */

import type {
  NodeTraceEvent,
  ObserverEvent,
  TracedMessage,
  TraceEvent,
} from "../../formats/trace/events.ts";
import { isNodeEvent, type LinkedEvent, type LinkedNodeEvent } from "./order/lanes.ts";
import { changeOf, isEarlyAck, type Topic, topicOf } from "./topics.ts";

/** The longest time between the first and the last event of a group. */
export const MAX_GROUP_DURATION_MS = 100;
/** The longest time between two messages that belong to one broadcast. */
const MAX_BROADCAST_DURATION_MS = 5;
/** The number of events after a dropped message that are searched for the rest of its broadcast. */
const FAULT_SEARCH_LIMIT = 64;
const PHASE_EVENT_TYPES: ReadonlySet<TraceEvent["type"]> = new Set([
  "down",
  "up",
  "partition",
  "note",
  "action",
  "idle",
]);

type Send = Extract<NodeTraceEvent, { type: "send" }>;

/** Consecutive events of one node. */
export interface NodeGroup {
  readonly kind: "node";
  /** The topic of `main`. Null for a routine event, which changes the scene but is no step. */
  readonly topic: Topic | null;
  /** The event that the sentence is about. */
  readonly main: LinkedNodeEvent;
  /** All events in order, including routine ones in between. */
  readonly events: readonly LinkedNodeEvent[];
  /** The events that the step shows, in order. They include `main`. */
  readonly shown: readonly NodeTraceEvent[];
}

/** One observer event, or the same fault of several messages from one sender. */
export interface ObserverGroup {
  readonly kind: "observer";
  readonly events: readonly LinkedEvent<ObserverEvent>[];
}

/** Yields groups that contain each of the `ordered` events exactly once. */
export function* groupEvents(
  ordered: readonly LinkedEvent[],
): Generator<NodeGroup | ObserverGroup> {
  const taken = new Uint8Array(ordered.length);
  // A group never extends past a crash, a partition or a note, which begin a new phase.
  const phases = new Uint32Array(ordered.length);
  let phase = 0;
  for (const { event, position } of ordered)
    phases[position] = beginsPhase(event) ? ++phase : phase;
  const isTaken = (linked: LinkedEvent | null) => linked === null || taken[linked.position] === 1;

  for (const [index, first] of ordered.entries()) {
    if (isTaken(first)) continue;
    const canTake = (next: LinkedEvent): boolean =>
      phases[next.position] === phases[first.position] &&
      next.timeMs - first.timeMs <= MAX_GROUP_DURATION_MS &&
      isTaken(next.cause) &&
      isTaken(next.likelyCause);
    const group = isNodeEvent(first)
      ? groupNodeEvents(first, canTake)
      : groupObserverEvents(ordered, index, canTake);
    for (const { position } of group.events) taken[position] = 1;
    yield group;
  }
}

/** Checks whether an event changes the conditions under which the cluster runs. */
export function beginsPhase({ type }: TraceEvent): boolean {
  return PHASE_EVENT_TYPES.has(type);
}

function groupObserverEvents(
  ordered: readonly LinkedEvent[],
  index: number,
  canTake: (next: LinkedEvent) => boolean,
): ObserverGroup {
  const first = ordered[index] as LinkedEvent<ObserverEvent>;
  const events = [first];
  if (first.event.type !== "fault") return { kind: "observer", events };
  const { from, fault } = first.event;
  for (const next of ordered.slice(index + 1, index + FAULT_SEARCH_LIMIT)) {
    if (isNodeEvent(next)) continue;
    const { event } = next;
    if (event.type !== "fault" || event.from !== from || event.fault !== fault) break;
    if (!canTake(next) || next.timeMs - first.timeMs > MAX_BROADCAST_DURATION_MS) break;
    events.push(next as LinkedEvent<ObserverEvent>);
  }
  return { kind: "observer", events };
}

function groupNodeEvents(
  first: LinkedNodeEvent,
  canTake: (next: LinkedEvent) => boolean,
): NodeGroup {
  let topic = topicOf(first);
  let main = first;
  const events = [first];
  const shown = [first.event];
  let length = 1;
  for (let next = first.next; topic !== null && next !== null; next = next.next) {
    if (!canTake(next) || next.event.skipped > 0) break;
    const nextTopic = topicOf(next);
    const isMain = supersedes(topic, main, shown, nextTopic, next.event);
    const isShown = isMain || completes(topic, main.event, shown, nextTopic, next.event);
    if (!isShown && nextTopic !== null) break;
    events.push(next);
    if (!isShown) continue;
    shown.push(next.event);
    length = events.length;
    if (isMain) [topic, main] = [nextTopic, next];
  }
  // Routine events at the end stay where they are, so that they do not appear early.
  return { kind: "node", topic, main, events: events.slice(0, length), shown };
}

/** Checks whether the sentence about `next` also covers the group so far. */
function supersedes(
  topic: Topic,
  main: LinkedNodeEvent,
  shown: readonly NodeTraceEvent[],
  nextTopic: Topic | null,
  next: NodeTraceEvent,
): boolean {
  const { event, before } = main;
  switch (topic) {
    case "tally":
      return (
        next.type === "receive" &&
        (nextTopic === topic || nextTopic === "candidacy" || nextTopic === "victory")
      );
    case "rejection":
      return nextTopic === topic && shown.every(({ type }) => type === "receive");
    case "acknowledgment":
      return nextTopic === topic || nextTopic === "commit" || nextTopic === "earlier term";
    // A new leader sends its first heartbeat and its no-op together.
    case "heartbeat":
      return (
        event.state.commitIndex === before?.commitIndex &&
        event.changes.length > 0 &&
        next.type === "receive" &&
        next.message.type === "append" &&
        next.message.term === event.state.term
      );
    default:
      return false;
  }
}

/** Checks whether `next` is a direct consequence of `main`, such as its reply. */
function completes(
  topic: Topic,
  main: NodeTraceEvent,
  shown: readonly NodeTraceEvent[],
  nextTopic: Topic | null,
  next: NodeTraceEvent,
): boolean {
  if (next.type === "sync") {
    if (next.what !== "log" || (nextTopic !== null && nextTopic !== "sync")) return false;
    // A user must be able to crash a follower between such an acknowledgment and its sync.
    if (shown.some((event) => event.type === "send" && isEarlyAck(event.message))) return false;
    const hasEntries = main.type === "receive" && main.message.type !== "timeoutNow";
    return topic === "append" || (topic === "receipt" && hasEntries);
  }
  if (next.type !== "send" || shown.some((event) => isRepeatOf(event, next))) return false;
  const { to, message } = next;
  const isToSender = main.type === "receive" && main.from === to;
  switch (topic) {
    case "decision": {
      // A repeated request has the same round, but can get a different reply.
      const isDecided = "result" in message && message.result === changeOf(main, "vote")?.result;
      return isToSender && isDecided && isReplyTo(main.message, message);
    }
    case "pre-vote":
      return message.type === "preVote";
    case "candidacy":
      return message.type === "vote";
    case "append":
      return (
        main.type === "append" &&
        message.type === "append" &&
        message.prevLogIndex + 1 === main.firstIndex &&
        message.lastIndex === main.lastIndex
      );
    case "request":
      return main.type === "send" && isSameBurst(main, next);
    case "rejection":
      return (
        shown.some((event) => event.type === "receive" && event.from === to) &&
        (message.type === "append" || message.type === "installSnapshot")
      );
    case "heartbeat":
      return isToSender && message.type === "heartbeatReply" && message.term > main.message.term;
    case "receipt":
      return isToSender && isReplyTo(main.message, message);
    case "sync":
      return message.type === "appendReply" && message.result === "matched";
    default:
      return false;
  }
}

/**
 * Checks whether a send repeats entries, an acknowledgment or a request for a vote. A group must
 * not take the repeat, because an action at its step would then come later than the step shows.
 */
function isRepeatOf(first: NodeTraceEvent, { to, message }: Send): boolean {
  if (first.type !== "send" || first.to !== to) return false;
  const earlier = first.message;
  if (earlier.type === "append" && message.type === "append")
    return earlier.prevLogIndex === message.prevLogIndex && earlier.lastIndex === message.lastIndex;
  if (earlier.type === "appendReply" && message.type === "appendReply")
    return earlier.result === message.result && earlier.matchIndex === message.matchIndex;
  return earlier.type === message.type && (message.type === "preVote" || message.type === "vote");
}

/** Checks whether `reply` belongs to `request`, and not to an earlier request of the same node. */
function isReplyTo(request: TracedMessage, reply: TracedMessage): boolean {
  if (reply.type !== "appendReply")
    return reply.type === `${request.type}Reply` && reply.round === request.round;
  if (reply.result !== "matched") return reply.round === request.round;
  // One acknowledgment covers all entries that the follower has accepted so far.
  const isAccepted = request.type !== "append" || reply.matchIndex >= request.prevLogIndex;
  return isAccepted && reply.term === request.term;
}

/** Checks whether a send goes out together with `first`, to a further peer. */
function isSameBurst(first: Send, next: Send): boolean {
  return (
    first.message.type === next.message.type &&
    first.to !== next.to &&
    next.timeMs - first.timeMs <= MAX_BROADCAST_DURATION_MS
  );
}
