/** The only place that reads a clock, sets a timer or asks the operating system for randomness.
 *  Everything else is given the time and the numbers: so a simulation repeats a run. */

import type { MonotonicMs, WallMs } from "../base/types.ts";

export interface Clock {
  /** Never jumps; origin means nothing. */
  readonly monotonicMs: () => MonotonicMs;
  /** Informative only; may jump. */
  readonly wallMs: () => WallMs;
  /** Calls `run` once after `delayMs` (0 or more). Returns the cancellation. */
  readonly after: (delayMs: number, run: () => void) => () => void;
  /** Calls `run` once after everything that has already arrived was taken in. */
  readonly defer: (run: () => void) => void;
}

/** How late periodic maintenance may run. With this slack it shares the wakeup for the next
 *  heartbeat instead of causing one of its own, which costs an idle process more than the work. */
export const MAINTENANCE_SLACK_MS = 100;

/** The same as `clock.after`, but what has arrived by then is taken in first, if `run` asks for a
 *  turn with `defer`. After a pause (a suspended or starved process) the loop runs its timers before
 *  it reads the sockets; without this round in between a node would think its leader silent whose
 *  heartbeats wait there. */
export function afterPendingIo(clock: Clock, delayMs: number, run: () => void): () => void {
  return clock.after(delayMs, () => clock.defer(run));
}

/** Resolves after `delayMs`, or as soon as `signal` is aborted. Never rejects. */
export function sleep(clock: Clock, delayMs: number, signal?: AbortSignal): Promise<void> {
  if (signal?.aborted === true) return Promise.resolve();
  return new Promise((resolve) => {
    const finish = (): void => {
      cancelTimer();
      signal?.removeEventListener("abort", finish);
      resolve();
    };
    const cancelTimer = clock.after(delayMs, finish);
    signal?.addEventListener("abort", finish);
  });
}

export const systemClock: Clock = {
  monotonicMs: () => performance.now(),
  wallMs: () => Date.now(),
  after(delayMs, run) {
    const timer = setTimeout(run, Math.max(0, delayMs));
    return () => clearTimeout(timer);
  },
  defer(run) {
    setImmediate(run);
  },
};

/** "14:05:02", in the local time zone. */
export function formatTimeOfDay(wallMs: WallMs): string {
  return new Date(wallMs).toTimeString().slice(0, 8);
}

/** "14:05" */
export function formatHourAndMinute(wallMs: WallMs): string {
  return formatTimeOfDay(wallMs).slice(0, 5);
}
