/** Tracks the term and last log index of each peer, for the status report. */

import type { Incarnation, LogIndex, NodeId, NodeIdentity, Term } from "../base/types.ts";
import type { RaftMessage } from "../raft/messages.ts";

/** The last known term and log index of one incarnation of a peer. */
export interface LogPosition {
  readonly incarnation: Incarnation;
  term: Term;
  lastIndex: LogIndex;
}

/** Updates the stored term and log index of a peer from a Raft message that the peer has sent. */
export function recordLogPosition(
  positions: Map<NodeId, LogPosition>,
  { id, incarnation }: NodeIdentity,
  message: RaftMessage,
): void {
  const previous = positions.get(id);
  const position =
    previous?.incarnation === incarnation ? previous : { incarnation, term: 0, lastIndex: 0 };
  // A PreVote request carries the term of the proposed election, not the sender's current term.
  if (message.type !== "preVote") position.term = Math.max(position.term, message.term);
  position.lastIndex = Math.max(position.lastIndex, lastIndexIn(message));
  positions.set(id, position);
}

/** Returns the highest log index that a message shows its sender to have, or 0 if it shows none. */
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
