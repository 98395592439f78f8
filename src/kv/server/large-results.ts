/** Evaluates the results of `client.kv` that read many keys, while other requests continue. */

import type { Steps } from "../../base/steps.ts";
import type { Clock } from "../../base/os/clock.ts";
import type { Revision } from "../../formats/kv/messages.ts";
import type { DeferredResult, ReadingResponse } from "../store/deferred-result.ts";

/** The cost, as a number of keys, up to which a result is evaluated without a pause. */
export const MAX_UNPAUSED_KEYS = 20_000;

/** Runs one evaluation at a time, so that the waiting ones take almost no memory. */
export class LargeResults {
  readonly #clock: Pick<Clock, "defer">;
  /** Settles when the last evaluation in the queue has ended. */
  #last: Promise<unknown> = Promise.resolve();
  #running: DeferredResult | null = null;

  constructor(clock: Pick<Clock, "defer">) {
    this.#clock = clock;
  }

  /**
   * Evaluates a result in steps, after the earlier ones.
   *
   * @param begin - Returns the result when its turn has come, or null if there is nothing to do.
   * @returns The response, or null if there is none or a compaction has preceded its turn.
   */
  evaluate(begin: () => DeferredResult | null): Promise<ReadingResponse | null> {
    const response = this.#last.then(() => {
      this.#running = begin();
      return this.#running === null ? null : this.#run(this.#running.evaluate());
    });
    this.#last = response.then(
      () => {},
      () => {},
    );
    return response;
  }

  /** Completes the running evaluation if a compaction at `revision` would make it impossible. */
  handleCompacting(revision: Revision): void {
    if (this.#running !== null && this.#running.oldestRevision < revision) this.#running.finish();
  }

  async #run<Result>(steps: Steps<Result>): Promise<Result> {
    try {
      for (;;) {
        const step = steps.next();
        if (step.done) return step.value;
        await new Promise<void>((resolve) => this.#clock.defer(resolve));
      }
    } finally {
      this.#running = null;
    }
  }
}
