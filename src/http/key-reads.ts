/** Limits the concurrent reads of keys, and tells the clients of failed ones about `stale=1`. */

import { formatStaleAdvice } from "../client/kv/errors.ts";
import { Semaphore } from "../client/semaphore.ts";
import { Problem, toProblem } from "./problem.ts";

/**
 * The slots for one kind of read. Stale reads have their own, because during an outage the other
 * reads occupy all slots until they time out, and then fail every read that waits for one.
 */
export class KeyReads {
  /** The slots of the linearizable reads. */
  readonly current: Semaphore;
  readonly #stale: Semaphore;

  /** @param limit - The number of slots for linearizable reads, and the number for stale ones. */
  constructor(limit: number) {
    this.current = new Semaphore(limit);
    this.#stale = new Semaphore(limit);
  }

  /**
   * Runs `read` when a slot is free.
   *
   * @throws {Problem} 503 if the cluster has no quorum. Other errors of `read` are unchanged.
   */
  async run<T>(isStale: boolean, read: () => Promise<T>): Promise<T> {
    try {
      return await (isStale ? this.#stale : this.current).run(read);
    } catch (error) {
      const advice = formatStaleAdvice(error, "stale=1", isStale);
      if (advice === null) throw error;
      throw new Problem(503, `${toProblem(error).message} ${advice}`);
    }
  }
}
