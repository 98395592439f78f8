/**
 * Recognizes messages that only repeat the previous one, so that they do not fill the event buffer.
 * Examples are the heartbeats of an idle cluster, the heartbeats that confirm reads, the probes of
 * a follower that is down, and the PreVote requests of a node without a quorum.
 */

import type { LogIndex, NodeId } from "../../base/types.ts";
import type { RaftMessage } from "../../raft/messages.ts";

/**
 * The number of retransmissions that are recorded before further ones are folded. The first few
 * explain how a node recovered from a lost message. Heartbeats are folded from the first repeat.
 */
export const MAX_RECORDED_REPEATS = 3;

/** The latest message of one type. It is updated in place, so that a check allocates no memory. */
interface Latest {
  message: RaftMessage;
  detail: Detail;
  repeats: number;
}

/** A value outside the message that must also repeat, such as the reason for a vote. */
type Detail = LogIndex | string | null;

/** Remembers the latest message of each type that was exchanged with each peer in one direction. */
export class RepeatFilter {
  readonly #latest = new Map<NodeId, Map<RaftMessage["type"], Latest>>();

  /** Remembers a message, and returns true if it is a repeat that should be folded. */
  shouldFold(peer: NodeId, message: RaftMessage, detail: Detail): boolean {
    let byType = this.#latest.get(peer);
    if (byType === undefined) this.#latest.set(peer, (byType = new Map()));
    const latest = byType.get(message.type);
    if (latest === undefined) {
      byType.set(message.type, { message, detail, repeats: 0 });
      return false;
    }
    const isRepeat = latest.detail === detail && isSameExceptRound(latest.message, message);
    latest.message = message;
    latest.detail = detail;
    latest.repeats = isRepeat ? latest.repeats + 1 : 0;
    const isHeartbeat = message.type === "heartbeat" || message.type === "heartbeatReply";
    return latest.repeats > (isHeartbeat ? 0 : MAX_RECORDED_REPEATS);
  }

  /** Forgets the messages that were exchanged with one peer. */
  forget(peer: NodeId): void {
    this.#latest.delete(peer);
  }

  /** Forgets all messages. */
  clear(): void {
    this.#latest.clear();
  }
}

/** Compares the numbers, strings and flags of two messages that have the same type. */
function isSameExceptRound(a: RaftMessage, b: RaftMessage): boolean {
  for (const name in a) {
    const key = name as keyof RaftMessage;
    if (key !== "round" && a[key] !== b[key] && typeof a[key] !== "object") return false;
  }
  return true;
}
