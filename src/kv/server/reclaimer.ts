/** Frees the memory that compactions have left in a store, without waiting for further writes. */

import type { Clock } from "../../base/os/clock.ts";
import type { Store } from "../store/store.ts";

/** The pause between two steps. Each frees at least half a megabyte of a large store. */
const RECLAIM_INTERVAL_MS = 5;

/** Takes the steps of `Store.reclaim`, because the store has no timers. */
export class Reclaimer {
  readonly #store: Pick<Store, "canReclaim" | "reclaim">;
  readonly #clock: Clock;
  #cancelTimer: (() => void) | null = null;

  constructor(store: Pick<Store, "canReclaim" | "reclaim">, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
    this.maybeStart();
  }

  /** Starts the steps if there is memory to free. Call it after each command. */
  maybeStart(): void {
    if (this.#cancelTimer !== null || !this.#store.canReclaim) return;
    this.#cancelTimer = this.#clock.after(RECLAIM_INTERVAL_MS, () => {
      this.#cancelTimer = null;
      this.#store.reclaim();
      this.maybeStart();
    });
  }

  /** Stops the timer. */
  close(): void {
    this.#cancelTimer?.();
  }
}
