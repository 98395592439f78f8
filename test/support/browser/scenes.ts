/** Builds node states, scenes and recordings by hand, for cases that no scenario produces. */

import type { NodeId } from "../../../src/base/types.ts";
import type { NodeState, NodeTraceEvent, Recording } from "../../../src/formats/trace/events.ts";
import type { NodeView, Scene } from "../../../src/teaching/trace/steps.ts";

/** Returns the IDs from 1 to `count`. */
export function nodeIds(count: number): NodeId[] {
  return Array.from({ length: count }, (_, at) => at + 1);
}

/** Returns the state of a follower of node 1 in a cluster of three, with a log of term 1. */
export function nodeState(changes: Partial<NodeState> = {}): NodeState {
  const lastIndex = changes.lastIndex ?? 0;
  return {
    role: "follower",
    term: 1,
    votedFor: null,
    leader: 1,
    voters: nodeIds(3),
    learners: [],
    termRuns: lastIndex === 0 ? [] : [{ firstIndex: 1, term: 1 }],
    lastIndex,
    durableIndex: lastIndex,
    commitIndex: 0,
    votes: [],
    matchIndexes: [],
    timer: changes.role === "leader" ? null : { timeoutMs: 300, remainingMs: 120 },
    ...changes,
  };
}

/** Returns a scene without messages whose nodes are running and have the IDs 1, 2 and so on. */
export function sceneOf(...states: Partial<NodeState>[]): Scene {
  const nodes = states.map((state, at): NodeView => ({
    id: at + 1,
    state: nodeState(state),
    down: null,
    isOldLeader: false,
    isLastKnown: false,
    overwritten: null,
  }));
  return { nodes, arrows: [], cuts: [] };
}

/** Returns the event of a node that starts in the given state. */
export function startEvent(node: NodeId, state: Partial<NodeState>, timeMs = 0): NodeTraceEvent {
  const effects = { changes: [], entries: [], folded: 0, skipped: 0 };
  return { type: "start", node, timeMs, state: nodeState(state), ...effects };
}

/** Returns a recording that is empty except for the given fields. */
export function recordingOf(fields: Partial<Recording>): Recording {
  return { title: "test", description: null, command: null, events: [], labels: [], ...fields };
}
