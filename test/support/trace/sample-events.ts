/** Builds hand-written trace events of a cluster with the voters 1, 2 and 3. */

import type { NodeId } from "../../../src/base/types.ts";
import type {
  NodeAction,
  NodeState,
  NodeTraceEvent,
  Recording,
  TracedMessage,
  TraceEvent,
} from "../../../src/formats/trace/events.ts";

/** The fields of an event that a test may set, with only the relevant part of the state. */
export type EventFields = Partial<
  Pick<NodeTraceEvent, "changes" | "entries" | "folded" | "skipped">
> & { readonly state?: Partial<NodeState> };

/** Returns the state of a follower of node 1 in term 1 that has one committed entry. */
export function sampleState(fields: Partial<NodeState> = {}): NodeState {
  return {
    role: "follower",
    term: 1,
    votedFor: 1,
    leader: 1,
    voters: [1, 2, 3],
    learners: [],
    termRuns: [{ firstIndex: 1, term: 1 }],
    lastIndex: 1,
    durableIndex: 1,
    commitIndex: 1,
    votes: [],
    matchIndexes: [],
    timer: fields.role === "leader" ? null : { timeoutMs: 300, remainingMs: 300 },
    ...fields,
  };
}

/** Returns an event of `node`. By default, node 1 is the leader and the others follow it. */
export function nodeEvent(
  node: NodeId,
  timeMs: number,
  action: NodeAction,
  fields: EventFields = {},
): NodeTraceEvent {
  const state = sampleState({ role: node === 1 ? "leader" : "follower", ...fields.state });
  const defaults = { changes: [], entries: [], folded: 0, skipped: 0 };
  return { ...action, node, timeMs, ...defaults, ...fields, state };
}

/** Returns an event that only reveals the state of `node`. */
export function stateEvent(node: NodeId, timeMs: number, fields?: EventFields): NodeTraceEvent {
  return nodeEvent(node, timeMs, { type: "change" }, fields);
}

/** Returns the event in which `from` sends a message. */
export function sendEvent(
  [from, to]: readonly [NodeId, NodeId],
  timeMs: number,
  message: TracedMessage,
  fields?: EventFields,
): NodeTraceEvent {
  return nodeEvent(from, timeMs, { type: "send", to, message }, fields);
}

/** Returns the event in which `to` receives a message. */
export function receiveEvent(
  [from, to]: readonly [NodeId, NodeId],
  timeMs: number,
  message: TracedMessage,
  fields?: EventFields,
): NodeTraceEvent {
  return nodeEvent(to, timeMs, { type: "receive", from, message }, fields);
}

/** Returns the event in which a follower of node 1 times out after `silenceMs`. */
export function timeoutEvent(
  node: NodeId,
  timeMs: number,
  silenceMs: number,
  fields: EventFields = {},
): NodeTraceEvent {
  const reason = `no heartbeat from leader 1 for ${silenceMs} ms (election timeout)`;
  const changes = [{ type: "role", role: "pre-candidate", term: 1, reason, votes: [] }] as const;
  const state = { role: "pre-candidate", leader: null, votes: [node] } as const;
  return nodeEvent(node, timeMs, { type: "timer" }, { changes, state, ...fields });
}

/** Returns a heartbeat. */
export function heartbeat(round: number, term = 1): TracedMessage {
  return { type: "heartbeat", term, round, leaderCommit: 1 };
}

/** Returns a recording of a real cluster with the given events. */
export function recordingOf(events: readonly TraceEvent[]): Recording {
  return { title: "test", description: null, command: null, events, labels: [] };
}
