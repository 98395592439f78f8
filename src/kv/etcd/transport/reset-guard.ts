/**
 * Detects floods of HTTP/2 streams that are reset as soon as they open (CVE-2023-44487). They cost
 * the client almost nothing, and never reach the limit on open streams. The runtime's own limit
 * starts again with each connection.
 */

import type { Clock } from "../../../base/os/clock.ts";
import type { ReportOverload } from "./overload.ts";

/** The rate at which a connection may reset streams indefinitely. */
const RESETS_PER_SECOND = 500;
/** The number of resets in excess of `RESETS_PER_SECOND` at which the client is logged. */
const REPORTED_RESETS = 1_000;
/** The burst of resets that a connection may send if its address has recently sent a flood. */
const MAX_RESETS_AFTER_FLOOD = 100;
/** The time after its last flood for which `MAX_RESETS_AFTER_FLOOD` applies to an address. */
const PENALTY_DURATION_MS = 60_000;

/** Counts the resets of a listener's connections. */
export class ResetGuard {
  readonly #clock: Clock;
  readonly #maxResets: number;
  readonly #report: ReportOverload;
  /** The time of the last flood from each address. */
  readonly #floodMs = new Map<string, number>();

  constructor(clock: Clock, maxResets: number, report: ReportOverload) {
    this.#clock = clock;
    this.#maxResets = maxResets;
    this.#report = report;
  }

  /**
   * Returns a function to call for each reset on one connection. That function returns true if the
   * caller must close the connection.
   *
   * @param client - The IP address of the client.
   */
  createCounter(client: string): () => boolean {
    let excess = 0;
    let lastMs = this.#clock.monotonicMs();
    return () => {
      const nowMs = this.#clock.monotonicMs();
      const previous = Math.max(0, excess - ((nowMs - lastMs) * RESETS_PER_SECOND) / 1_000);
      excess = previous + 1;
      lastMs = nowMs;
      const isFlood =
        excess > (this.#floodMs.has(client) ? MAX_RESETS_AFTER_FLOOD : this.#maxResets);
      if (isFlood) this.#floodMs.set(client, nowMs);
      if (isFlood || (previous < REPORTED_RESETS && excess >= REPORTED_RESETS))
        this.#report("resets", client);
      return isFlood;
    };
  }

  /** Forgets the addresses that have stopped flooding. Call it periodically. */
  expire(): void {
    for (const [client, floodMs] of this.#floodMs)
      if (this.#clock.monotonicMs() - floodMs >= PENALTY_DURATION_MS) this.#floodMs.delete(client);
  }
}
