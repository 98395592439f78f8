/** Decides when the event loop runs its next iteration. */

import type { MonotonicMs } from "../base/types.ts";
import { afterPendingIo, type Clock } from "../os/clock.ts";
import { PauseMonitor } from "./pause-monitor.ts";

/** Far less than the silence after which a leader is given up. */
const SUSPENSION_THRESHOLD_MS = 50;
/** A timer that is earlier than necessary by this much is set again. This spares an idle follower
 *  the wakeups for election deadlines that heartbeats have long since moved. */
const MAX_TIMER_EARLY_MS = 100;

/** Asked for by whatever comes in, and due at the smallest deadline of all parts: a node has this
 *  one timer. */
export class LoopScheduler {
  readonly #pauses: PauseMonitor;
  readonly #clock: Clock;
  readonly #runIteration: () => void;
  #isScheduled = false;
  #isStopped = false;
  /** When the timer ends; Infinity: it is not set. */
  #timerDueMs: MonotonicMs = Infinity;
  #cancelTimer: () => void = () => {};
  /** When the last turn ended. */
  #lastIterationEndMs: MonotonicMs = 0;

  /** `run`: one turn. */
  constructor(clock: Clock, pauses: PauseMonitor, run: () => void) {
    this.#clock = clock;
    this.#pauses = pauses;
    this.#runIteration = run;
  }

  /** One more, after everything that has already arrived. */
  schedule(): void {
    if (this.#isScheduled || this.#isStopped) return;
    this.#isScheduled = true;
    this.#pauses.recordDue(this.#clock.monotonicMs());
    const run = (): void => {
      this.#isScheduled = false;
      if (this.#isStopped) return;
      this.#runIteration();
      this.#lastIterationEndMs = this.#clock.monotonicMs();
    };
    this.#clock.defer(() => {
      // The process may have been stopped: a disk's answer comes before what waits in the sockets.
      if (this.#clock.monotonicMs() - this.#lastIterationEndMs >= SUSPENSION_THRESHOLD_MS)
        this.#clock.defer(run);
      else run();
    });
  }

  /** Schedules an iteration for `deadlineMs` at the latest. Deadlines move into the future with
   *  every datagram, so a timer that is only slightly early is left as it is. */
  scheduleBy(deadlineMs: MonotonicMs, nowMs: MonotonicMs): void {
    // Some say 0 for "as soon as possible": nobody has waited since then.
    const dueMs = Math.max(deadlineMs, nowMs);
    const earlyMs = dueMs - this.#timerDueMs;
    if (this.#isStopped || (earlyMs >= 0 && earlyMs < MAX_TIMER_EARLY_MS)) return;
    this.#cancelTimer();
    this.#timerDueMs = dueMs;
    this.#cancelTimer = afterPendingIo(this.#clock, dueMs - nowMs, () => {
      this.#timerDueMs = Infinity;
      this.#pauses.recordDue(dueMs);
      this.schedule();
    });
  }

  /** There are no more. */
  stop(): void {
    this.#isStopped = true;
    this.#cancelTimer();
  }
}
