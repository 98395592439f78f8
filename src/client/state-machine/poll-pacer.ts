/**
 * Decides when a replica that has caught up asks the leader for new entries.
 *
 * Normally it asks at once, which costs two datagrams and two wake-ups per commit. During a steady
 * stream of commits, a replica that may lag holds the poll back instead, until a caller needs the
 * new entries or `MAX_HOLD_MS` has passed. A replica without callers then gets many commits per
 * poll, and the poll of a proposer shares the datagram of its next command.
 */

import type { MonotonicMs } from "../../base/types.ts";
import { CallTimer } from "../call-timer.ts";
import type { SessionGroup } from "../session-group.ts";

/** The longest time for which a poll is held back. A stale read can lag by this much more. */
const MAX_HOLD_MS = 20;
/** The time without a commit that ends a steady stream. */
const STREAM_GAP_MS = 100;
/** The number of polls at the start of a stream that are not held back. */
const POLLS_BEFORE_HOLDING = 32;

/** Holds back the polls of one replica, which has at most one at a time. */
export class PollPacer {
  readonly #group: Pick<SessionGroup, "rpc" | "defer">;
  readonly #canLag: () => boolean;
  readonly #timer: CallTimer;
  /** The function that sends the poll that is being held back, or null if there is none. */
  #sendHeldPoll: (() => void) | null = null;
  #sentAtMs: MonotonicMs = -Infinity;
  /** The number of consecutive polls that have ended within `STREAM_GAP_MS`. */
  #shortPolls = 0;
  #isLagging = false;

  /** @param canLag - See `ReplicateOptions.canLag`. */
  constructor(group: Pick<SessionGroup, "rpc" | "defer">, canLag: () => boolean) {
    this.#group = group;
    this.#canLag = canLag;
    this.#timer = new CallTimer(group.rpc.clock, () => this.release());
  }

  /** Whether the current poll has been held back, even if it has been sent since. */
  get isLagging(): boolean {
    return this.#isLagging;
  }

  /** Calls `poll` now, at the next `release`, or within `MAX_HOLD_MS`, and returns its result. */
  pace<T>(poll: () => Promise<T>): Promise<T> {
    const { clock } = this.#group.rpc;
    const nowMs = clock.monotonicMs();
    this.#shortPolls = nowMs - this.#sentAtMs < STREAM_GAP_MS ? this.#shortPolls + 1 : 0;
    const send = (): Promise<T> => {
      this.#sentAtMs = clock.monotonicMs();
      return poll();
    };
    this.#isLagging = this.#shortPolls >= POLLS_BEFORE_HOLDING && this.#canLag();
    if (!this.#isLagging) return send();
    this.#timer.fireBy(nowMs + MAX_HOLD_MS);
    return new Promise((resolve) => {
      this.#sendHeldPoll = () => resolve(send());
    });
  }

  /** Sends the poll that is held back, if any, together with the commands that are queued. */
  release(): void {
    if (this.#sendHeldPoll !== null) this.#group.defer(this.#sendHeldPoll);
    this.#sendHeldPoll = null;
  }
}
