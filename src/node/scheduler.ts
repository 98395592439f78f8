/** Decides when the event loop runs its next iteration. */

import type { MonotonicMs } from "../base/types.ts";
import { afterPendingIo, type Clock } from "../base/os/clock.ts";
import type { PauseMonitor } from "./pause-monitor.ts";

/**
 * The time without an iteration after which the process may have been suspended. The value is far
 * below the election timeout.
 */
const SUSPENSION_THRESHOLD_MS = 50;
/**
 * The timer is set again if it would fire at least this much before the deadline. This spares an
 * idle follower the wakeups for election deadlines that heartbeats have since postponed.
 */
const MAX_TIMER_EARLY_MS = 100;

/**
 * Schedules an iteration of the event loop when input arrives or a deadline is reached. All
 * components share one timer, which is set to the earliest of their deadlines.
 */
export class LoopScheduler {
  readonly #pauses: PauseMonitor;
  readonly #clock: Clock;
  readonly #runIteration: () => void;
  #isScheduled = false;
  #isStopped = false;
  /** The time at which the timer fires, or Infinity if the timer is not set. */
  #timerDueMs: MonotonicMs = Infinity;
  #cancelTimer: () => void = () => {};
  #lastIterationEndMs: MonotonicMs = 0;

  /** @param run - Runs one iteration of the event loop. */
  constructor(clock: Clock, pauses: PauseMonitor, run: () => void) {
    this.#clock = clock;
    this.#pauses = pauses;
    this.#runIteration = run;
  }

  /**
   * Schedules an iteration to run after all input that has already arrived. Does nothing if an
   * iteration is already scheduled.
   */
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
      // After a suspension, disk callbacks run before the sockets are read. Defer once more, so
      // that waiting heartbeats are handled before the election timeout is checked.
      if (this.#clock.monotonicMs() - this.#lastIterationEndMs >= SUSPENSION_THRESHOLD_MS)
        this.#clock.defer(run);
      else run();
    });
  }

  /**
   * Schedules an iteration for `deadlineMs` at the latest. Deadlines move into the future with
   * every datagram, so a timer that is only slightly early is left as it is.
   */
  scheduleBy(deadlineMs: MonotonicMs, nowMs: MonotonicMs): void {
    // A deadline of 0 means "as soon as possible". Raise it to now, so that it is not measured as a
    // long pause.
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

  /** Cancels the timer and prevents all further iterations. */
  stop(): void {
    this.#isStopped = true;
    this.#cancelTimer();
  }
}
