/** Computes the deadlines of calls from their options and the client's default timeout. */

import type { MonotonicMs } from "../base/types.ts";
import type { TimeLimit } from "./call.ts";
import type { CallOptions } from "./options.ts";
import { CHANGE_TIMEOUT_MS, DEFAULT_CALL_TIMEOUT_MS } from "./timeouts.ts";
import type { Clock } from "../base/os/clock.ts";

/** The time limits of one client's calls. All times are on the client's monotonic clock. */
export class TimeLimits {
  readonly #clock: Clock;
  readonly #timeoutMs: number | undefined;

  /** @param timeoutMs - The timeout that the user has chosen for all calls, if any. */
  constructor(clock: Clock, timeoutMs: number | undefined) {
    this.#clock = clock;
    this.#timeoutMs = timeoutMs;
  }

  /** Returns the deadline of a call that starts now. */
  deadlineMs({ timeoutMs }: CallOptions = {}): MonotonicMs {
    return this.#clock.monotonicMs() + (timeoutMs ?? this.#timeoutMs ?? DEFAULT_CALL_TIMEOUT_MS);
  }

  /** Returns the time limit of a call that starts now and sends several requests. */
  forCall(options: CallOptions = {}): TimeLimit {
    const startedMs = this.#clock.monotonicMs();
    return { startedMs, deadlineMs: this.deadlineMs(options), signal: options.signal };
  }

  /**
   * Returns the time limit for a change that starts now, after the leader has been found. That is
   * the call's `limit` if the caller has chosen a timeout, and otherwise `CHANGE_TIMEOUT_MS` from
   * now.
   */
  forChange({ timeoutMs, signal }: CallOptions, limit: TimeLimit): TimeLimit {
    const isChosen = timeoutMs !== undefined || this.#timeoutMs !== undefined;
    return isChosen ? limit : this.forCall({ timeoutMs: CHANGE_TIMEOUT_MS, signal });
  }
}
