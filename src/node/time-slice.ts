/** Limits how long a node works for its clients before it handles heartbeats and timers again. */

import type { Clock } from "../base/os/clock.ts";

/**
 * The time that one kind of work, such as serving requests, may take in one iteration of the event
 * loop. It is a tenth of the default heartbeat interval, so that heartbeats stay on time.
 */
export const TIME_SLICE_MS = 5;

/** Adds up the time that tasks take. The caller postpones further tasks once it is used up. */
export class TimeSlice {
  readonly #clock: Pick<Clock, "monotonicMs">;
  #usedMs = 0;

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
  }

  /** Whether the tasks since the last reset have taken `TIME_SLICE_MS` or longer. */
  get isUsedUp(): boolean {
    return this.#usedMs >= TIME_SLICE_MS;
  }

  /** Runs `task` to its end, and charges its duration to this slice. */
  run(task: () => void): void {
    const startedMs = this.#clock.monotonicMs();
    task();
    this.#usedMs += this.#clock.monotonicMs() - startedMs;
  }

  /** Starts a new slice. */
  reset(): void {
    this.#usedMs = 0;
  }
}
