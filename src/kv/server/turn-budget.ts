/** Limits the work that many small requests do together before other requests can run. */

import type { Clock } from "../../base/os/clock.ts";
import { OVERHEAD_BYTES } from "../../formats/kv/limits.ts";
import { Pool, type PoolUser } from "../../service/pool.ts";

/**
 * The size of the replies at which a turn ends. An examined key counts as `OVERHEAD_BYTES`. The
 * query that reaches the limit may exceed it.
 */
export const TURN_BYTES = 16_000_000;

/**
 * The work that remains in the current turn. One confirmation by the leader, or one write, can
 * release thousands of queries, whose replies would otherwise all be in memory at once.
 */
export class TurnBudget {
  readonly #clock: Pick<Clock, "defer">;
  readonly #spentBytes = new Pool(TURN_BYTES, "bytes in a turn");
  #nextTurn: Promise<void> | null = null;

  constructor(clock: Pick<Clock, "defer">) {
    this.#clock = clock;
  }

  /** Null while queries may run. Otherwise a promise after which the caller must check again. */
  get nextTurn(): Promise<void> | null {
    return this.nextTurnOf(undefined);
  }

  /** Returns {@link nextTurn} for one user. A limited one gets only its share of each turn. */
  nextTurnOf(user: PoolUser | undefined): Promise<void> | null {
    return this.#nextTurn === null || this.#spentBytes.roomOf(user) > 0 ? null : this.#nextTurn;
  }

  /** Records that a query has examined `keys` keys, and has produced `bytes` bytes. */
  spend(keys: number, bytes = 0, user?: PoolUser): void {
    this.#spentBytes.add(user, keys * OVERHEAD_BYTES + bytes);
    if (this.#spentBytes.roomOf(user) > 0) return;
    this.#nextTurn ??= new Promise((resolve) =>
      this.#clock.defer(() => {
        this.#spentBytes.clear();
        this.#nextTurn = null;
        resolve();
      }),
    );
  }
}
