/**
 * Splits long-running work into short steps, so that it does not block the event loop.
 *
 * Followers start an election after about 250 ms without a heartbeat, and reading and verifying a
 * segment of 32 MiB takes longer than that. Code that passes over a whole segment is therefore
 * written as a generator that yields after each step. A running node executes one step per event
 * loop iteration. Startup and the offline tools execute all steps without a pause.
 */

import type { Steps } from "../../base/steps.ts";

/** The number of log bytes that one step processes. This takes a few milliseconds at most. */
export const STEP_BYTES = 65_536;

/** Runs at most one computation in the background, one step per call of `step`. */
export class BackgroundTask {
  readonly #onError: (thrown: unknown) => void;
  #steps: Steps<void> | null = null;

  /** @param onError - Receives any exception that a step throws. */
  constructor(onError: (thrown: unknown) => void) {
    this.#onError = onError;
  }

  /** Whether a computation has been started and has not finished. */
  get isRunning(): boolean {
    return this.#steps !== null;
  }

  /** Abandons the current computation, if any, and executes the first step of `steps`. */
  start(steps: Steps<void>): void {
    this.#steps = steps;
    this.step();
  }

  /** Abandons the current computation, if any. */
  cancel(): void {
    this.#steps = null;
  }

  /** Executes the next step of the current computation, if any. */
  step(): void {
    const steps = this.#steps;
    try {
      // The step itself may have started another computation, which must not be discarded.
      if (steps?.next().done === true && this.#steps === steps) this.#steps = null;
    } catch (thrown) {
      this.#onError(thrown);
    }
  }
}
