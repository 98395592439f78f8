/** Measures the time during which the holders of leases can renew them. */

import type { MonotonicMs, Term } from "../../base/types.ts";
import type { Clock } from "../../os/clock.ts";
import { SUSPICION_MS } from "./leader-monitor.ts";
import type { StoreReplica } from "../replica/replica.ts";

/**
 * A monotonic clock that stops during an outage, and never runs faster than the real one.
 *
 * An outage is a time of more than {@link SUSPICION_MS} in which this server hears nothing from the
 * cluster, or waits for one write. The cause may be a missing leader, a partition, slow or full
 * disks, or a freeze of this process. An election counts as an outage too, however short it was.
 *
 * The clock samples the replica, so the caller must read it several times per second.
 */
export class LeaseClock {
  readonly #clock: Clock;
  readonly #replica: Pick<StoreReplica, "msSinceContact" | "appliedTerm">;
  #countedMs = 0;
  #sampledAtMs: MonotonicMs;
  /** The last time at which the cluster was known to be available, as of the last sample. */
  #availableAtMs: MonotonicMs;
  #term: Term;
  /** The start of the first write since the last successful one, or Infinity if there is none. */
  #writingSinceMs: MonotonicMs = Infinity;
  /** The longest outage that `takeOutageMs` has not returned yet, or null if there is none. */
  #outageMs: number | null = null;

  constructor(clock: Clock, replica: Pick<StoreReplica, "msSinceContact" | "appliedTerm">) {
    this.#clock = clock;
    this.#replica = replica;
    this.#sampledAtMs = clock.monotonicMs();
    this.#availableAtMs = this.#sampledAtMs;
    this.#term = replica.appliedTerm;
  }

  /** False if the last call of `nowMs` was during an outage. */
  get isRunning(): boolean {
    return this.#sampledAtMs - this.#availableAtMs <= SUSPICION_MS;
  }

  /** Returns the time that the clock has counted since its creation, in milliseconds. */
  nowMs(): number {
    const realMs = this.#clock.monotonicMs();
    const { msSinceContact, appliedTerm } = this.#replica;
    const stopMs = this.#availableAtMs + SUSPICION_MS;
    this.#countedMs += Math.max(0, Math.min(realMs, stopMs) - this.#sampledAtMs);
    if (realMs > stopMs || appliedTerm !== this.#term)
      this.#outageMs = Math.max(this.#outageMs ?? 0, realMs - this.#availableAtMs);
    this.#sampledAtMs = realMs;
    this.#availableAtMs = Math.min(realMs - msSinceContact, this.#writingSinceMs);
    this.#term = appliedTerm;
    return this.#countedMs;
  }

  /** Returns the duration of the longest outage since the last call, or null if there was none. */
  takeOutageMs(): number | null {
    const outageMs = this.#outageMs;
    this.#outageMs = null;
    return outageMs;
  }

  /**
   * Waits for a write, and returns whether it has succeeded. After a failure, the wait counts as
   * continuing until a later write succeeds.
   */
  async observeWrite(write: Promise<boolean>): Promise<boolean> {
    this.#writingSinceMs = Math.min(this.#writingSinceMs, this.#clock.monotonicMs());
    const hasSucceeded = await write;
    if (hasSucceeded) this.#writingSinceMs = Infinity;
    return hasSucceeded;
  }
}
