/**
 * Derives the state of a node from the messages that other nodes have received from it. A node's
 * events exist only in its memory, so the last ones are often lost when it goes down.
 */

import type { LogIndex } from "../../base/types.ts";
import type { NodeState, NodeTraceEvent } from "../../formats/trace/events.ts";
import { termAt } from "./node-state.ts";

type Receipt = Extract<NodeTraceEvent, { type: "receive" }>;

/**
 * Advances `state`, the last known state of a message's sender, by what the message proves. Returns
 * the same object if the message proves nothing new.
 */
export function advanceState(state: NodeState, receipt: Receipt): NodeState {
  const { message, from, node: receiver } = receipt;
  // Unless it is a rejection, the reply to a pre-vote only echoes the term of the request.
  if (message.type === "preVoteReply" && message.result !== "rejected") return state;
  const term = message.type === "preVote" ? message.term - 1 : message.term;
  if (term < state.term) return state;
  let next = state;
  const learn = (facts: Partial<NodeState>): void => {
    const keys = Object.keys(facts) as (keyof NodeState)[];
    if (keys.some((key) => next[key] !== facts[key])) next = { ...next, ...facts, timer: null };
  };
  if (term > state.term)
    learn({ term, role: "follower", leader: null, votedFor: null, votes: [], matchIndexes: [] });
  if (message.type === "vote" && next.votedFor === null)
    learn({ role: "candidate", votedFor: from, votes: [from] });
  if (message.type === "voteReply" && message.result === "granted") learn({ votedFor: receiver });
  if (message.type === "append" || message.type === "heartbeat") {
    // A leader that has stepped down within its term may still have messages in flight.
    if (term > state.term || next.role === "candidate")
      learn({ role: "leader", leader: from, votedFor: from, votes: [] });
    if (message.type === "append" && termAt(receipt.state, message.lastIndex) === term)
      learn(copyLog(next, receipt.state, message.lastIndex));
    const commitIndex = Math.min(message.leaderCommit, next.lastIndex);
    if (commitIndex > next.commitIndex && termAt(next, commitIndex) === term)
      learn({ commitIndex });
  }
  const isAcknowledgment = message.type === "appendReply" && message.result === "matched";
  if (isAcknowledgment && receipt.state.term === term) {
    if (term > state.term || next.role === "candidate")
      learn({ role: "follower", leader: receiver });
    learn(copyLog(next, receipt.state, message.matchIndex));
    if (message.matchIndex > next.durableIndex && message.matchIndex <= next.lastIndex)
      learn({ durableIndex: message.matchIndex });
  }
  return next;
}

/** Returns the changes that make `log` equal to `source` up to `index` (§5.3, Log Matching). */
function copyLog(log: NodeState, source: NodeState, index: LogIndex): Partial<NodeState> {
  const term = termAt(source, index);
  if (index <= log.commitIndex || term === undefined || termAt(log, index) === term) return {};
  const isPrefix = termAt(source, log.durableIndex) === termAt(log, log.durableIndex);
  return {
    termRuns: source.termRuns.filter(({ firstIndex }) => firstIndex <= index),
    lastIndex: index,
    durableIndex: Math.min(log.durableIndex, isPrefix ? index : log.commitIndex),
  };
}
