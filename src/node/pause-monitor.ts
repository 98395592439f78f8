/** Measures how long the event loop is unresponsive, and explains long pauses. */

import type { MonotonicMs } from "../base/types.ts";

/** The processor time used until then is looked up no more often than this. */
const CPU_SAMPLE_INTERVAL_MS = 100;
/** A machine that is always overloaded is told so now and then, and each time that it gets
 *  worse. */
const REPEAT_INTERVAL_MS = 60_000;
/** A start is work for machine and disk, and others count on a node only when it has taken part for
 *  so long. */
const STARTUP_GRACE_MS = 5_000;

/** How long this process kept others waiting, and why: the one place that knows. A turn is due when
 *  something has arrived or a time is up. */
export class PauseMonitor {
  /** Since the start. */
  longestMs = 0;
  readonly #thresholdMs: number;
  readonly #cpuTimeMs: () => number;
  #dueMs: MonotonicMs = Infinity;
  #sample = { atMs: -Infinity, processorMs: 0 };
  /** null: no turn yet. */
  #graceEndMs: MonotonicMs | null = null;
  #lastReport = { atMs: -Infinity, pauseMs: 0 };

  /** `thresholdMs`: a pause of this length is worth a sentence. `cpuTimeMs`: what this process has
   *  used so far. */
  constructor(thresholdMs: number, cpuTimeMs: () => number) {
    this.#thresholdMs = thresholdMs;
    this.#cpuTimeMs = cpuTimeMs;
  }

  /** A turn is wanted, since then. */
  recordDue(sinceMs: MonotonicMs): void {
    if (sinceMs < this.#dueMs) this.#dueMs = sinceMs;
  }

  /** The turn that began at `startMs` is over. Returns what there is to say about the pause, if
   *  anybody counts on this node. */
  recordIteration(startMs: MonotonicMs, endMs: MonotonicMs, isMember: boolean): string | null {
    const pauseMs = endMs - this.#dueMs;
    this.#dueMs = Infinity;
    if (!isMember || this.#graceEndMs === null) this.#graceEndMs = endMs + STARTUP_GRACE_MS;
    if (pauseMs > this.longestMs) this.longestMs = pauseMs;
    const isLong = pauseMs >= this.#thresholdMs;
    if (!isLong && endMs - this.#sample.atMs < CPU_SAMPLE_INTERVAL_MS) return null;
    const cpuTimeMs = this.#cpuTimeMs();
    const isBusy = cpuTimeMs - this.#sample.processorMs >= pauseMs / 2;
    this.#sample = { atMs: endMs, processorMs: cpuTimeMs };
    const isWorthReporting =
      pauseMs > this.#lastReport.pauseMs || endMs - this.#lastReport.atMs >= REPEAT_INTERVAL_MS;
    if (!isLong || endMs < this.#graceEndMs || !isWorthReporting) return null;
    this.#lastReport = { atMs: endMs, pauseMs };
    const cause = formatCause(endMs - startMs >= pauseMs / 2, isBusy);
    const seconds = (pauseMs / 1_000).toFixed(2);
    return `this node was unresponsive for ${seconds} s, which is long enough to trigger an election\n${cause}`;
  }
}

function formatCause(isInIteration: boolean, isBusy: boolean): string {
  if (isInIteration)
    return isBusy ? "It was busy processing its log." : "It was waiting for the disk or for a CPU.";
  return isBusy
    ? "It was busy processing incoming messages."
    : "Its process was suspended or got no CPU time.";
}
