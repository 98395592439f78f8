/** Keeps clients on the network from flooding a server's log. */

import type { Clock } from "../os/clock.ts";

/** The minimum time between two reports of the same reason. */
export const REPORT_INTERVAL_MS = 10_000;

/** Reports the first event for each reason immediately, and further ones as a sum. */
export class ReportLimiter {
  readonly #clock: Clock;
  readonly #reportedMs = new Map<string, number>();
  readonly #pending = new Map<string, { report: (count: number) => void; count: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Records an event.
   *
   * @param reason - One of a fixed set of names.
   * @param report - Receives the number of unreported events, unless a later event replaces it.
   */
  add(reason: string, report: (count: number) => void): void {
    this.#pending.set(reason, { report, count: (this.#pending.get(reason)?.count ?? 0) + 1 });
    this.flush();
  }

  /** Reports the sums that are due. Call it periodically. */
  flush(): void {
    const nowMs = this.#clock.monotonicMs();
    for (const [reason, { report, count }] of this.#pending) {
      if (nowMs - (this.#reportedMs.get(reason) ?? -Infinity) < REPORT_INTERVAL_MS) continue;
      this.#reportedMs.set(reason, nowMs);
      this.#pending.delete(reason);
      report(count);
    }
  }
}
