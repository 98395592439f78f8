/** Delays the writes of a follower that is catching up, so that it syncs larger batches. */

import type { MonotonicMs } from "../../base/types.ts";
import type { Core } from "../../raft/core.ts";
import type { LogStore } from "../../storage/log/store.ts";

const MAX_GROUP_BYTES = 262_144;
/** The leader sends no more than the window before it hears what is durable here: a batch has to be
 *  written while the next one comes in. */
const BATCHES_PER_WINDOW = 4;
const MAX_GROUP_DELAY_MS = 4;

/** Lets a follower that is behind write in large batches.
 *
 *  What is committed already is durable at a majority: nobody waits for this disk. A sync and its
 *  acknowledgement cost the same for one datagram as for many, so what was appended waits a little
 *  for more. One entry that is not known to be committed ends the waiting, for the leader may need
 *  this very disk. */
export class GroupCommit {
  /** A batch of this size waits no longer. */
  readonly #targetBytes: number;
  #deadlineMs: MonotonicMs = Infinity;

  /** `receiveWindowBytes`: what others may have in flight to this node. */
  constructor(receiveWindowBytes: number) {
    this.#targetBytes = Math.min(MAX_GROUP_BYTES, receiveWindowBytes / BATCHES_PER_WINDOW);
  }

  /** True: do not write yet, but call again at the latest at `nextDeadlineMs`. */
  shouldDelayWrite(core: Core, log: LogStore, nowMs: MonotonicMs): boolean {
    const { unflushedBytes, isFlushing } = log;
    const isUrgent = core.role !== "follower" || core.commitIndex < core.lastIndex;
    if (!isUrgent && !isFlushing && unflushedBytes !== 0 && unflushedBytes < this.#targetBytes) {
      if (this.#deadlineMs === Infinity) this.#deadlineMs = nowMs + MAX_GROUP_DELAY_MS;
      if (nowMs < this.#deadlineMs) return true;
    }
    this.#deadlineMs = Infinity;
    return false;
  }

  nextDeadlineMs(): MonotonicMs {
    return this.#deadlineMs;
  }
}
