/** Decides what a node's event is about, and whether it deserves a sentence. */

import type { CoreEvent } from "../../raft/ready.ts";
import type { NodeState, NodeTraceEvent, TracedMessage } from "../../formats/trace/events.ts";
import { majorityIndexOf, syncedIndexOf, termAt } from "./node-state.ts";
import type { LinkedNodeEvent } from "./order/lanes.ts";

/** The most important thing that an event did. */
export type Topic =
  | "start"
  /** The node found that a disk has lost entries, or that two logs have diverged. */
  | "data loss"
  /** The node answered a request for a vote or a pre-vote. */
  | "decision"
  /** The node became a pre-candidate, a candidate or the leader. */
  | "pre-vote"
  | "candidacy"
  | "victory"
  /** The node gave up its leadership or its campaign. */
  | "step down"
  /** A campaigning node received a vote that does not decide the election. */
  | "tally"
  /** The timer of a node that may not campaign expired. */
  | "leader lost"
  | "transfer timeout"
  /** The node sent a request other than a heartbeat. */
  | "request"
  /** The leader appended entries. */
  | "append"
  /** The leader advanced its commit index. */
  | "commit"
  /** The leader found an entry of an earlier term on a majority (§5.4.2). */
  | "earlier term"
  /** The leader received an acknowledgment that commits nothing yet. */
  | "acknowledgment"
  /** The leader received a rejection of its entries. */
  | "rejection"
  /** The node received entries, a snapshot or another request from a leader. */
  | "receipt"
  /** The node received a heartbeat that had an effect. */
  | "heartbeat"
  | "sync";

/** Returns the topic of an event, or null if the event is routine, such as a late reply. */
export function topicOf(linked: LinkedNodeEvent): Topic | null {
  const { event, before } = linked;
  if (event.type === "start") return "start";
  const changed = event.changes.length > 0 ? topicOfChanges(linked) : null;
  if (changed !== null) return changed;
  if (event.type === "append") return "append";
  if (event.type === "send") return isCurrentRequest(event.message, event.state) ? "request" : null;
  const { state } = event;
  if (state.role === "leader" && before !== null) {
    if (state.commitIndex > before.commitIndex) return "commit";
    if (hasNewEarlierMajority(before, state)) return "earlier term";
  }
  if (event.type === "receive") return topicOfReceipt(linked, event);
  if (event.type !== "sync" || event.what !== "log") return null;
  // The leader's own sync matters only if it completes a majority.
  return state.role === "leader" || state.durableIndex === before?.durableIndex ? null : "sync";
}

/** Returns the last change of the given type that an event caused, or undefined. */
export function changeOf<Type extends CoreEvent["type"]>(
  event: NodeTraceEvent,
  type: Type,
): Extract<CoreEvent, { type: Type }> | undefined {
  return event.changes.findLast(
    (change): change is Extract<CoreEvent, { type: Type }> => change.type === type,
  );
}

/**
 * Checks whether a message acknowledges entries that its sender has not synced. Only a follower in
 * the playground does that, if its rule is switched off.
 */
export function isEarlyAck(message: TracedMessage): boolean {
  if (message.type !== "appendReply" || message.result !== "matched") return false;
  return message.matchIndex > message.durableIndex;
}

function topicOfChanges({ event, previous }: LinkedNodeEvent): Topic | null {
  if (changeOf(event, "lostData") ?? changeOf(event, "diverged")) return "data loss";
  if (changeOf(event, "vote")) return "decision";
  switch (changeOf(event, "role")?.role) {
    case "pre-candidate":
      return "pre-vote";
    case "candidate":
      return "candidacy";
    case "leader":
      return "victory";
    case "follower": {
      // If the message also changes the log, the sentence about the log mentions the new role.
      const type = event.type === "receive" ? event.message.type : null;
      const wasLeader = previous?.event.state.role === "leader";
      if (type === "append" || type === "installSnapshot") return "receipt";
      return type === "heartbeat" && !wasLeader ? "heartbeat" : "step down";
    }
    case undefined:
      if (changeOf(event, "transfer")?.outcome === "timed out") return "transfer timeout";
      return event.type === "timer" && changeOf(event, "leader") ? "leader lost" : null;
  }
}

/** Checks whether the leader has just found an entry of an earlier term on a majority. */
function hasNewEarlierMajority(before: NodeState, state: NodeState): boolean {
  if (termAt(state, state.commitIndex) === state.term) return false;
  const index = majorityIndexOf(state);
  const isNew = index > state.commitIndex && index > majorityIndexOf(before);
  return isNew && termAt(state, index) !== state.term;
}

/**
 * Checks whether a message is a request, other than a heartbeat, of the sender's present role and
 * term. A node handles all waiting input before it sends, so a request can be obsolete by then.
 */
function isCurrentRequest({ type, term }: TracedMessage, sender: NodeState): boolean {
  switch (type) {
    case "preVote":
      return sender.role === "pre-candidate" && term === sender.term + 1;
    case "vote":
      return sender.role === "candidate" && term === sender.term;
    case "append":
    case "installSnapshot":
    case "lostData":
      return sender.role === "leader" && term === sender.term;
    default:
      // A leader that has removed itself sends this request when it steps down.
      return type === "timeoutNow";
  }
}

function topicOfReceipt(
  { before }: LinkedNodeEvent,
  { from, message, state, changes }: Extract<NodeTraceEvent, { type: "receive" }>,
): Topic | null {
  switch (message.type) {
    // The voter's own step has already explained a rejection.
    case "preVoteReply":
    case "voteReply":
      return state.votes.includes(from) && before?.votes.includes(from) === false ? "tally" : null;
    case "appendReply": {
      if (state.role !== "leader" || message.term !== state.term) return null;
      const index = syncedIndexOf(state, from);
      if (message.result === "conflict") return message.prevLogIndex > index ? "rejection" : null;
      if (message.result !== "matched") return null;
      if (before === null) return "acknowledgment";
      const isNew = index > state.commitIndex && index > syncedIndexOf(before, from);
      return isNew ? "acknowledgment" : null;
    }
    case "heartbeat": {
      const hasEffect = changes.length > 0 || state.commitIndex !== before?.commitIndex;
      return hasEffect || message.term < state.term ? "heartbeat" : null;
    }
    case "append":
    case "installSnapshot":
    case "timeoutNow":
    case "lostData":
      return "receipt";
    // A request for a vote always causes a decision.
    case "preVote":
    case "vote":
    case "heartbeatReply":
      return null;
  }
}
