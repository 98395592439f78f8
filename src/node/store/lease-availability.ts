/**
 * Remembers when the store's leases could last be renewed. The next leader's service measures the
 * outage from then, to choose the grace period (see kv/leases/README.md).
 *
 * The time comes from the leader's service, and all members pass it on to each other. It therefore
 * survives a restart of all services, and a restart of the nodes one after the other.
 */

import type { WallMs } from "../../base/types.ts";
import type { Clock } from "../../base/os/clock.ts";

/** The latest time, on this node's wall clock, at which any leader has served the leases. */
export class LeaseAvailability {
  readonly #clock: Pick<Clock, "wallMs">;
  #servedAtMs: WallMs = 0;

  constructor(clock: Pick<Clock, "wallMs">) {
    this.#clock = clock;
  }

  /** The time, or 0 if it is unknown. */
  get servedAtMs(): WallMs {
    // After the clock was set back, a time in the future would hide every outage until then.
    if (this.#servedAtMs > this.#clock.wallMs()) this.#servedAtMs = 0;
    return this.#servedAtMs;
  }

  /**
   * Handles the time that this node's service or another member knows.
   *
   * @param sentAtMs - The time at which another member has sent it, on that member's clock.
   */
  handleReport(servedAtMs: WallMs, sentAtMs: WallMs = 0): void {
    // A time that is too late would shorten a grace period, so correct a clock that is ahead. A
    // clock that is behind cannot be told from a report that was delayed by the outage itself.
    const aheadMs = Math.max(0, sentAtMs - this.#clock.wallMs());
    this.#servedAtMs = Math.max(this.servedAtMs, Math.floor(servedAtMs - aheadMs));
  }
}
