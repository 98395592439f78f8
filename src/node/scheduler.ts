/** Decides when the event loop runs its next iteration. */

import type { MonotonicMs } from "../base/types.ts";
import { afterPendingIo, type Clock } from "../os/clock.ts";
import { PauseMonitor } from "./pause-monitor.ts";

/** Far less than the silence after which a leader is given up. */
const STOPPED_MS = 50;
/** A timer that is earlier than necessary by this much is set again. This spares an idle follower
 *  the wakeups for election deadlines that heartbeats have long since moved. */
const TIMER_EARLY_MS_MAX = 100;

/** Asked for by whatever comes in, and due at the smallest deadline of all parts: a node has this
 *  one timer. */
export class LoopScheduler {
  readonly #pauses: PauseMonitor;
  readonly #clock: Clock;
  readonly #take: () => void;
  #isAsked = false;
  #isOver = false;
  /** When the timer ends; Infinity: it is not set. */
  #dueMs: MonotonicMs = Infinity;
  #cancel: () => void = () => {};
  /** When the last turn ended. */
  #tookMs: MonotonicMs = 0;

  /** `take`: one turn. */
  constructor(clock: Clock, pauses: PauseMonitor, take: () => void) {
    this.#clock = clock;
    this.#pauses = pauses;
    this.#take = take;
  }

  /** One more, after everything that has already arrived. */
  schedule(): void {
    if (this.#isAsked || this.#isOver) return;
    this.#isAsked = true;
    this.#pauses.recordDue(this.#clock.monotonicMs());
    const take = (): void => {
      this.#isAsked = false;
      if (this.#isOver) return;
      this.#take();
      this.#tookMs = this.#clock.monotonicMs();
    };
    this.#clock.defer(() => {
      // The process may have been stopped: a disk's answer comes before what waits in the sockets.
      if (this.#clock.monotonicMs() - this.#tookMs >= STOPPED_MS) this.#clock.defer(take);
      else take();
    });
  }

  /** Schedules an iteration for `deadlineMs` at the latest. Deadlines move into the future with
   *  every datagram, so a timer that is only slightly early is left as it is. */
  scheduleBy(deadlineMs: MonotonicMs, nowMs: MonotonicMs): void {
    // Some say 0 for "as soon as possible": nobody has waited since then.
    const dueMs = Math.max(deadlineMs, nowMs);
    const earlyMs = dueMs - this.#dueMs;
    if (this.#isOver || (earlyMs >= 0 && earlyMs < TIMER_EARLY_MS_MAX)) return;
    this.#cancel();
    this.#dueMs = dueMs;
    this.#cancel = afterPendingIo(this.#clock, dueMs - nowMs, () => {
      this.#dueMs = Infinity;
      this.#pauses.recordDue(dueMs);
      this.schedule();
    });
  }

  /** There are no more. */
  stop(): void {
    this.#isOver = true;
    this.#cancel();
  }
}
