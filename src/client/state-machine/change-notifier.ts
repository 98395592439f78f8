/** Wakes the watches of a replica when its state may have changed. */

/**
 * Counts the commands that a replica applies, and lets watches wait for the next one. A watch
 * remembers only the count that it has seen, so nothing is queued for a slow watch.
 */
export class ChangeNotifier {
  readonly #waiters = new Set<() => void>();
  #count = 0;

  /** The number of calls to `notify` so far. */
  get count(): number {
    return this.#count;
  }

  /**
   * Reports that the replica has applied a command or has stopped. The watches continue in a later
   * microtask, so none of them runs while the replica is applying commands.
   */
  notify(): void {
    this.#count++;
    if (this.#waiters.size > 0) for (const wake of this.#waiters) wake();
  }

  /** Resolves as soon as `count` exceeds `seenCount` or `signal` is aborted. Never rejects. */
  waitForChange(seenCount: number, signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve) => {
      if (this.#count > seenCount || signal?.aborted === true) return resolve();
      const wake = (): void => {
        this.#waiters.delete(wake);
        signal?.removeEventListener("abort", wake);
        resolve();
      };
      this.#waiters.add(wake);
      signal?.addEventListener("abort", wake);
    });
  }
}
