/**
 * Splits a recording into lanes. A lane is a list of events whose order is known: there is one for
 * each node, and one for the network, the clients and the notes.
 */

import type { NodeId } from "../../../base/types.ts";
import type { NodeState, NodeTraceEvent, TraceEvent } from "../../../formats/trace/events.ts";

/** An event, together with its links to other events. */
export interface LinkedEvent<Event extends TraceEvent = TraceEvent> {
  readonly event: Event;
  /** The position of the event in the recording, which decides between equal times. */
  readonly position: number;
  /** The number of events directly before this one in its lane that have the same recorded time. */
  ordinal: number;
  /** The time in milliseconds, corrected for the error of the node's clock. */
  timeMs: number;
  /** The node's state before the event. Null if it is unknown, because events are missing. */
  before: NodeState | null;
  /** The previous event that the same process recorded. Null after an overflow. */
  previous: LinkedNodeEvent | null;
  /** The next event that the same process recorded. Null before an overflow. */
  next: LinkedNodeEvent | null;
  /** The event of another lane that precedes this one, such as the first send of a message. */
  cause: LinkedEvent | null;
  /** For the nth receipt of a message, its nth send. It is no cause if the network made a copy. */
  likelyCause: LinkedEvent | null;
  /** True for a send if the node has sent the same message to the same peer before. */
  isResend: boolean;
  /** True for the last event that `raft ui` fetched from a process before it went down. */
  isLastFetched: boolean;
  /** The candidate that the node has voted for in its term, if it no longer knows that. */
  forgottenVote: NodeId | null;
}

/** An event that a node recorded, together with its links. */
export type LinkedNodeEvent = LinkedEvent<NodeTraceEvent>;

/** The lanes by node ID. The key null stands for the events that belong to no node. */
export type Lanes = ReadonlyMap<NodeId | null, readonly LinkedEvent[]>;

/** Checks whether a node recorded the event itself. */
export function isNodeEvent(linked: LinkedEvent): linked is LinkedNodeEvent {
  return "state" in linked.event;
}

/** Checks whether an event says that a real node is down, whose last events may be missing. */
export function isRealOutage(event: TraceEvent): boolean {
  return event.type === "down" && event.cause !== "crashed" && event.cause !== "paused";
}

/** Returns the key of the lane that an event belongs to. */
export function laneOf({ event }: LinkedEvent): NodeId | null {
  return "node" in event ? event.node : null;
}

/** Splits `events` into lanes, and links each node's events to their neighbors. */
export function splitIntoLanes(events: readonly TraceEvent[]): Lanes {
  const lanes = Map.groupBy(events.map(createLinkedEvent), laneOf);
  for (const [node, lane] of lanes) {
    if (node === null) lane.sort((a, b) => a.timeMs - b.timeMs);
    else placeOutages(lane);
    linkNeighbors(lane);
    markForgottenVotes(lane);
  }
  return lanes;
}

function createLinkedEvent(event: TraceEvent, position: number): LinkedEvent {
  return {
    event,
    position,
    ordinal: 0,
    timeMs: event.timeMs,
    before: null,
    previous: null,
    next: null,
    cause: null,
    likelyCause: null,
    isResend: false,
    isLastFetched: false,
    forgottenVote: null,
  };
}

/**
 * Moves each "down" and "up" to its place among the node's own events. `raft ui` notices an outage
 * late, and fetches what an unreachable node has recorded only after the outage.
 */
function placeOutages(lane: LinkedEvent[]): void {
  const outages = lane.filter(({ event }) => event.type === "down" || event.type === "up");
  // The last one moves first, because an outage never passes another one.
  for (const outage of outages.toReversed()) {
    const from = lane.indexOf(outage);
    lane.splice(from, 1);
    lane.splice(findPlace(lane, from, outage), 0, outage);
  }
}

function findPlace(lane: readonly LinkedEvent[], from: number, outage: LinkedEvent): number {
  const { event, timeMs } = outage;
  const hasEnded = event.type === "down" && event.cause !== "unreachable";
  let place = from;
  for (let index = from - 1; index >= 0; index--) {
    const earlier = lane[index]!;
    if (!isNodeEvent(earlier) || earlier.timeMs <= timeMs) break;
    if (earlier.event.type === "start" && event.type === "down") place = index;
  }
  if (place < from) return place;
  // A process that has ended records nothing more, whatever the clocks say.
  for (; place < lane.length; place++) {
    const later = lane[place]!;
    if (!isNodeEvent(later) || later.event.type === "start") break;
    if (!hasEnded && later.timeMs >= timeMs) break;
  }
  return place;
}

function linkNeighbors(lane: readonly LinkedEvent[]): void {
  let previous: LinkedNodeEvent | null = null;
  let neighbor: LinkedEvent | undefined;
  for (const linked of lane) {
    if (neighbor?.timeMs === linked.timeMs) linked.ordinal = neighbor.ordinal + 1;
    neighbor = linked;
    const { type } = linked.event;
    if (type === "start" || type === "overflow") previous = null;
    if (previous !== null && isRealOutage(linked.event)) previous.isLastFetched = true;
    if (!isNodeEvent(linked)) continue;
    if (previous !== null) {
      previous.isLastFetched = false;
      previous.next = linked;
      linked.previous = previous;
      if (linked.event.skipped === 0) linked.before = previous.event.state;
    }
    previous = linked;
  }
}

/** Finds the votes that a node forgets in a restart if the playground has switched off its rule. */
function markForgottenVotes(lane: readonly LinkedEvent[]): void {
  let voted: NodeState | null = null;
  for (const linked of lane) {
    if (!isNodeEvent(linked)) continue;
    const { type, state } = linked.event;
    if (voted?.term === state.term && (linked.before ?? state).votedFor === null)
      linked.forgottenVote = voted.votedFor;
    // A node sends nothing until its vote is synced. A scenario begins with a "change".
    if (state.votedFor !== null && (type === "send" || type === "change")) voted = state;
  }
}
