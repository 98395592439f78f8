/** Measures how long the event loop is unresponsive, and explains long pauses. */

import type { MonotonicMs } from "../base/types.ts";

/** The minimum interval between two routine readings of the process's CPU time. */
const CPU_SAMPLE_INTERVAL_MS = 100;
/**
 * The interval after which a pause is reported even if it is no longer than the last reported
 * pause. This limits the warnings on a machine that is permanently overloaded.
 */
const REPEAT_INTERVAL_MS = 60_000;
/**
 * The time after a node becomes a member, or restarts, during which pauses are not reported.
 * Startup loads the machine, and the cluster does not rely on the node yet.
 */
const STARTUP_GRACE_MS = 5_000;

/**
 * Measures pauses of the event loop. A pause lasts from the moment when an iteration is due until
 * that iteration ends. The node sends nothing during a pause, not even heartbeats.
 */
export class PauseMonitor {
  /** The longest pause since the node started. */
  longestMs = 0;
  readonly #thresholdMs: number;
  readonly #cpuTimeMs: () => number;
  #dueMs: MonotonicMs = Infinity;
  #sample = { atMs: -Infinity, cpuTimeMs: 0 };
  /**
   * The end of the startup period in which pauses are not reported. Null before the first
   * iteration.
   */
  #graceEndMs: MonotonicMs | null = null;
  #lastReport = { atMs: -Infinity, pauseMs: 0 };

  /**
   * @param thresholdMs - The shortest pause that is reported.
   * @param cpuTimeMs - Returns the CPU time that this process has used so far.
   */
  constructor(thresholdMs: number, cpuTimeMs: () => number) {
    this.#thresholdMs = thresholdMs;
    this.#cpuTimeMs = cpuTimeMs;
  }

  /** Records that an iteration of the event loop has been due since `sinceMs`. */
  recordDue(sinceMs: MonotonicMs): void {
    if (sinceMs < this.#dueMs) this.#dueMs = sinceMs;
  }

  /**
   * Records that an iteration of the event loop has finished.
   *
   * @returns A warning that explains the pause, or null if the pause is not worth reporting.
   */
  recordIteration(startMs: MonotonicMs, endMs: MonotonicMs, isMember: boolean): string | null {
    const pauseMs = endMs - this.#dueMs;
    this.#dueMs = Infinity;
    if (!isMember || this.#graceEndMs === null) this.#graceEndMs = endMs + STARTUP_GRACE_MS;
    if (pauseMs > this.longestMs) this.longestMs = pauseMs;
    const isLong = pauseMs >= this.#thresholdMs;
    if (!isLong && endMs - this.#sample.atMs < CPU_SAMPLE_INTERVAL_MS) return null;
    const cpuTimeMs = this.#cpuTimeMs();
    const isBusy = cpuTimeMs - this.#sample.cpuTimeMs >= pauseMs / 2;
    this.#sample = { atMs: endMs, cpuTimeMs };
    const isWorthReporting =
      pauseMs > this.#lastReport.pauseMs || endMs - this.#lastReport.atMs >= REPEAT_INTERVAL_MS;
    if (!isLong || endMs < this.#graceEndMs || !isWorthReporting) return null;
    this.#lastReport = { atMs: endMs, pauseMs };
    const cause = formatCause(endMs - startMs >= pauseMs / 2, isBusy);
    const seconds = (pauseMs / 1_000).toFixed(2);
    return `this node was unresponsive for ${seconds} s, which is long enough to trigger an election\n${cause}`;
  }
}

/**
 * Names the likely cause of a pause, given where the time was spent and whether the CPU was in use.
 */
function formatCause(isInIteration: boolean, isBusy: boolean): string {
  if (isInIteration)
    return isBusy ? "It was busy processing its log." : "It was waiting for the disk or for a CPU.";
  return isBusy
    ? "It was busy processing incoming messages."
    : "Its process was suspended or got no CPU time.";
}
