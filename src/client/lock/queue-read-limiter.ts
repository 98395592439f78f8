/**
 * Limits a client's concurrent reads of each lock's queue. Such a read examines every key of the
 * lock, so thousands of them would keep the store from serving renewals and other locks.
 */

import { onAbort } from "../../base/abort.ts";
import { isOutage } from "../kv/errors.ts";

/** The maximum number of reads of one lock's queue that a client has in flight. */
export const MAX_QUEUE_READS = 8;

/** The reads of one lock's queue. */
interface QueueReads {
  inFlight: number;
  /** The reads that wait for a slot, oldest first. */
  readonly waiting: Set<PromiseWithResolvers<void>>;
}

/** The limit that all contenders of one client share. */
export class QueueReadLimiter {
  readonly #readsByLock = new Map<string, QueueReads>();

  /**
   * Runs `read` when the lock `name` has a free slot. If it fails because of an outage, the waiting
   * reads fail with the same error, because otherwise their timeouts would add up.
   *
   * @param signal - Ends the wait for a slot. The call then rejects with the signal's reason.
   */
  async run<T>(name: string, signal: AbortSignal, read: () => Promise<T>): Promise<T> {
    const reads = this.#readsByLock.get(name) ?? { inFlight: 0, waiting: new Set() };
    this.#readsByLock.set(name, reads);
    if (reads.inFlight < MAX_QUEUE_READS) reads.inFlight += 1;
    else await waitForSlot(reads, signal);
    try {
      return await read();
    } catch (error) {
      if (isOutage(error)) {
        for (const slot of reads.waiting) slot.reject(error);
        reads.waiting.clear();
      }
      throw error;
    } finally {
      const [next] = reads.waiting;
      if (next !== undefined) {
        reads.waiting.delete(next);
        next.resolve();
      } else if (--reads.inFlight === 0) this.#readsByLock.delete(name);
    }
  }
}

async function waitForSlot({ waiting }: QueueReads, signal: AbortSignal): Promise<void> {
  signal.throwIfAborted();
  const slot = Promise.withResolvers<void>();
  waiting.add(slot);
  const removeAbortHandler = onAbort(signal, () => {
    waiting.delete(slot);
    slot.reject(signal.reason);
  });
  await slot.promise.finally(removeAbortHandler);
}
