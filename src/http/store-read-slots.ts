/**
 * Limits the concurrent reads of the store, and tells the clients of failed ones about `stale=1`.
 */

import { formatStaleAdvice } from "../client/kv/errors.ts";
import type { KvGetOptions } from "../client/kv/types.ts";
import { Semaphore } from "../client/semaphore.ts";
import { Problem, toProblem } from "./problem.ts";

/**
 * The slots for one kind of read. Stale reads have their own, because during an outage the other
 * reads occupy all slots until they time out, and then fail every read that waits for one. So does
 * a stale read of a revision that no surviving node has, so those with a revision are separate too.
 */
export class StoreReadSlots {
  /** The slots of the linearizable reads. */
  readonly current: Semaphore;
  readonly #stale: Semaphore;
  readonly #staleAtRevision: Semaphore;

  /** @param limit - The number of slots in each of the three groups. */
  constructor(limit: number) {
    this.current = new Semaphore(limit);
    this.#stale = new Semaphore(limit);
    this.#staleAtRevision = new Semaphore(limit);
  }

  /**
   * Runs `read` when a slot is free.
   *
   * @param options - The options that the HTTP client has given, which select the slots.
   * @throws {Problem} 503 if the cluster has no quorum. Other errors of `read` are unchanged.
   */
  async run<T>(options: KvGetOptions, read: () => Promise<T>): Promise<T> {
    const isStale = options.stale === true;
    const staleSlots = options.revision === undefined ? this.#stale : this.#staleAtRevision;
    try {
      return await (isStale ? staleSlots : this.current).run(read);
    } catch (error) {
      const advice = formatStaleAdvice(error, "stale=1", isStale);
      if (advice === null) throw error;
      throw new Problem(503, `${toProblem(error).message} ${advice}`);
    }
  }
}
