/**
 * Remembers which entries the transport is still delivering to a follower.
 *
 * On a slow link, heartbeats overtake large AppendEntries messages, so the Raft core takes those
 * for lost. The transport retransmits their chunks itself, and a copy would only lengthen the
 * queue.
 */

import type { LogIndex, MonotonicMs, Term } from "../../base/types.ts";
import { MAX_RETRY_MS } from "../../raft/progress.ts";

/** An AppendEntries message that travels as a stream of chunks. */
export interface QueuedAppend {
  readonly term: Term;
  readonly prevLogIndex: LogIndex;
  readonly lastIndex: LogIndex;
  /** The size of its records. */
  readonly bytes: number;
  readonly isSending: () => boolean;
}

interface Tracked {
  readonly append: QueuedAppend;
  /**
   * The time until which the message counts as queued even if it has arrived. Once the core has
   * taken it for lost, the core's next retry may still rest on a reply from before its arrival.
   */
  untilMs: MonotonicMs;
}

/** The messages of one connection. The transport's limit on its streams limits their number. */
export class QueuedAppends {
  /** The messages by `prevLogIndex`, oldest first. */
  readonly #tracked = new Map<LogIndex, Tracked>();

  /** Adds a message, and forgets the oldest ones if they have arrived. */
  add(append: QueuedAppend, nowMs: MonotonicMs): void {
    for (const [index, oldest] of this.#tracked) {
      if (oldest.append.isSending() || nowMs < oldest.untilMs) break;
      this.#tracked.delete(index);
    }
    this.#tracked.set(append.prevLogIndex, { append, untilMs: -Infinity });
  }

  /**
   * Returns the message that makes it needless to send the entries from `fromIndex` on, or null.
   */
  find(term: Term, fromIndex: LogIndex, nowMs: MonotonicMs): QueuedAppend | null {
    const tracked = this.#tracked.get(fromIndex - 1);
    if (tracked?.append.term !== term) return null;
    if (tracked.append.isSending()) tracked.untilMs = nowMs + MAX_RETRY_MS;
    return nowMs < tracked.untilMs ? tracked.append : null;
  }
}
