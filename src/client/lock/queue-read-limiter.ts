/**
 * Limits a client's concurrent reads of each lock's queue. Such a read examines every key of the
 * lock, so thousands of them would keep the store from serving renewals and other locks.
 */

import { Semaphore } from "../semaphore.ts";

/** The maximum number of reads of one lock's queue that a client has in flight. */
export const MAX_QUEUE_READS = 8;

/** The limit that all contenders of one client share. */
export class QueueReadLimiter {
  readonly #slotsByLock = new Map<string, Semaphore>();

  /** Runs `read` as {@link Semaphore.run} does, with the slots of the lock `name`. */
  async run<T>(name: string, signal: AbortSignal, read: () => Promise<T>): Promise<T> {
    const slots = this.#slotsByLock.getOrInsertComputed(name, () => new Semaphore(MAX_QUEUE_READS));
    try {
      return await slots.run(read, signal);
    } finally {
      if (slots.isIdle && this.#slotsByLock.get(name) === slots) this.#slotsByLock.delete(name);
    }
  }
}
