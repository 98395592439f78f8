/** Derives the commit rate and the latency from successive status reports. Performs no I/O. */

import type { MonotonicMs } from "../base/types.ts";
import type { NodeReport } from "../formats/status-report.ts";
import type { ChartSample } from "./portable/api.ts";

/** The time span that the samples cover. */
const WINDOW_MS = 60_000;
/** The shortest sample. It is below a second, because the reports do not arrive evenly. */
const MIN_SAMPLE_MS = 900;

type Counters = Pick<
  NodeReport,
  "bootId" | "leader" | "firstIndex" | "commitIndex" | "commitLatency"
>;

/** Computes each sample as the difference between the nodes' counters at two times. */
export class ChartData {
  /** The samples of the last minute, oldest first. */
  samples: readonly ChartSample[] = [];
  #previous: { readonly timeMs: MonotonicMs; readonly reports: readonly Counters[] } | null = null;
  /** The highest commit index so far. A restarted node reports a lower one for a while. */
  #commitIndex = 0;

  /** Adds a sample if one is due. `reports` is empty if no node has responded. */
  handleReports(reports: readonly Counters[], timeMs: MonotonicMs): void {
    const previous = this.#previous;
    if (previous !== null && timeMs - previous.timeMs < MIN_SAMPLE_MS) return;
    const previousCommitIndex = this.#commitIndex;
    this.#commitIndex = Math.max(previousCommitIndex, ...reports.map((r) => r.commitIndex));
    this.#previous = { timeMs, reports };
    if (previous === null) return;

    // Compare only the reports of one process, because a restart resets the counters.
    let [count, sumMs, isComparable] = [0, 0, false];
    for (const { bootId, commitLatency } of reports) {
      const before = previous.reports.find((report) => report.bootId === bootId);
      isComparable ||= before !== undefined;
      if (commitLatency === undefined || before?.commitLatency === undefined) continue;
      count += commitLatency.count - before.commitLatency.count;
      sumMs += commitLatency.sumMs - before.commitLatency.sumMs;
    }
    const seconds = (timeMs - previous.timeMs) / 1_000;
    const increase = this.#commitIndex - previousCommitIndex;
    // An increase from an outdated commit index can include entries that were committed long ago.
    const isMeasured = isComparable && (increase === 0 || previous.reports.some(knowsCommitIndex));
    const commitRate = isMeasured ? increase / seconds : null;
    this.samples = [
      ...this.samples.filter((sample) => timeMs - sample.timeMs < WINDOW_MS),
      { timeMs, commitRate, latencyMs: count > 0 ? sumMs / count : null },
    ];
  }
}

/**
 * Reports whether a node's commit index is current. After a restart, it is below the node's first
 * index until a leader has committed an entry.
 */
function knowsCommitIndex({ leader, firstIndex, commitIndex }: Counters): boolean {
  return leader !== null && commitIndex >= firstIndex;
}
