/** Tracks the term and last log index of each peer, for the status report. */

import type { Incarnation, LogIndex, NodeId, NodeIdentity, Term } from "../base/types.ts";
import type { RaftMessage } from "../raft/messages.ts";

/** How much of the log the sender was seen to hold. */
function lastIndexIn(message: RaftMessage): LogIndex {
  switch (message.type) {
    case "append":
      return message.prevLogIndex;
    case "heartbeat":
      return message.leaderCommit;
    case "appendReply":
    case "heartbeatReply":
      return message.durableIndex;
    case "vote":
    case "preVote":
      return message.lastLogIndex;
    case "installSnapshot":
      return message.lastIncludedIndex;
    default:
      return 0;
  }
}

/** What a data directory was last known to hold: shown to people when it is silent. */
export interface LogPosition {
  readonly incarnation: Incarnation;
  term: Term;
  lastIndex: LogIndex;
}

/** Takes from a message what its sender holds. */
export function recordLogPosition(
  positions: Map<NodeId, LogPosition>,
  { id, incarnation }: NodeIdentity,
  message: RaftMessage,
): void {
  const previous = positions.get(id);
  const position =
    previous?.incarnation === incarnation ? previous : { incarnation, term: 0, lastIndex: 0 };
  // A pre-vote names the term that its sender would campaign in, not one that it is in.
  if (message.type !== "preVote") position.term = Math.max(position.term, message.term);
  position.lastIndex = Math.max(position.lastIndex, lastIndexIn(message));
  positions.set(id, position);
}
