/** Keeps clients on the network from flooding a server's log. */

import type { Clock } from "../base/os/clock.ts";

/** The minimum time between two reports of the same reason. */
export const REPORT_INTERVAL_MS = 10_000;

/**
 * Keeps frequent events, such as rejected connections, from flooding the log. It reports the first
 * event for each reason immediately, and then one count per `REPORT_INTERVAL_MS`.
 */
export class ReportLimiter {
  readonly #clock: Clock;
  readonly #reportedMs = new Map<string, number>();
  readonly #pending = new Map<string, { report: (count: number) => void; count: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Counts an event, and reports it now unless the same reason was reported recently.
   *
   * @param reason - One of a set of names that clients cannot enlarge at will.
   * @param report - Receives the number of events since the last report. If several events are
   *   reported together, only the latest one's callback runs.
   */
  add(reason: string, report: (count: number) => void): void {
    this.#pending.set(reason, { report, count: (this.#pending.get(reason)?.count ?? 0) + 1 });
    this.flush();
  }

  /**
   * Reports the counts of the events that were held back, for each reason whose last report is at
   * least `REPORT_INTERVAL_MS` old. Call it periodically.
   *
   * @param isFinal - True to report all of them now, before the process ends.
   */
  flush(isFinal = false): void {
    if (isFinal) this.#reportedMs.clear();
    const nowMs = this.#clock.monotonicMs();
    // The map is in the order of the times, because a reason is added only while it is absent.
    for (const [reason, reportedMs] of this.#reportedMs) {
      if (nowMs - reportedMs < REPORT_INTERVAL_MS) break;
      this.#reportedMs.delete(reason);
    }
    for (const [reason, { report, count }] of this.#pending) {
      if (this.#reportedMs.has(reason)) continue;
      this.#reportedMs.set(reason, nowMs);
      this.#pending.delete(reason);
      report(count);
    }
  }
}
