/** Wakes the watches of a replica when its state may have changed. */

import { captureImage, isSameImage, type ValueImage } from "./value-image.ts";

/**
 * Counts the changes of a replica's state, and lets watches wait for the next one. A watch
 * remembers only the count that it has seen, so nothing is queued for a slow watch.
 *
 * A command that changes nothing does not count. Otherwise a loop that proposes one, such as a
 * claim that fails, would wake itself forever.
 */
export class ChangeNotifier {
  readonly #waiters = new Set<() => void>();
  #count = 0;
  /** The current state if a watch has seen it. Null if none has, or if the state has no image. */
  #seenImage: ValueImage | null = null;
  /** False once the state had no image, because each attempt on a large state takes time. */
  #comparesStates = true;

  /** Records that a watch reads `state`, and returns the count to pass to `waitForChange`. */
  markSeen(state: object): number {
    if (this.#comparesStates) this.#seenImage ??= captureImage(state);
    this.#comparesStates = this.#seenImage !== null;
    return this.#count;
  }

  /** Wakes the watches after a command, unless it has certainly left the state unchanged. */
  handleApplied(state: object): void {
    if (this.#seenImage !== null && isSameImage(this.#seenImage, captureImage(state))) return;
    this.notify();
  }

  /**
   * Reports that the state has changed or the replica has stopped. The watches continue in a later
   * microtask, so none of them runs while the replica is applying commands.
   */
  notify(): void {
    this.#seenImage = null;
    this.#count++;
    if (this.#waiters.size > 0) for (const wake of this.#waiters) wake();
  }

  /** Resolves as soon as the count exceeds `seenCount` or `signal` is aborted. Never rejects. */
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
