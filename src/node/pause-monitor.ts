/** Measures how long the event loop is unresponsive, and explains long pauses. */

import type { MonotonicMs } from "../base/types.ts";

/** The processor time used until then is looked up no more often than this. */
const SAMPLE_MS = 100;
/** A machine that is always overloaded is told so now and then, and each time that it gets
 *  worse. */
const SAY_AGAIN_MS = 60_000;
/** A start is work for machine and disk, and others count on a node only when it has taken part for
 *  so long. */
const SETTLING_MS = 5_000;

/** How long this process kept others waiting, and why: the one place that knows. A turn is due when
 *  something has arrived or a time is up. */
export class PauseMonitor {
  /** Since the start. */
  longestMs = 0;
  readonly #tellMs: number;
  readonly #processorMs: () => number;
  #dueMs: MonotonicMs = Infinity;
  #sample = { atMs: -Infinity, processorMs: 0 };
  /** null: no turn yet. */
  #settledMs: MonotonicMs | null = null;
  #said = { atMs: -Infinity, pauseMs: 0 };

  /** `tellMs`: a pause of this length is worth a sentence. `processorMs`: what this process has
   *  used so far. */
  constructor(tellMs: number, processorMs: () => number) {
    this.#tellMs = tellMs;
    this.#processorMs = processorMs;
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
    if (!isMember || this.#settledMs === null) this.#settledMs = endMs + SETTLING_MS;
    if (pauseMs > this.longestMs) this.longestMs = pauseMs;
    const isLong = pauseMs >= this.#tellMs;
    if (!isLong && endMs - this.#sample.atMs < SAMPLE_MS) return null;
    const processorMs = this.#processorMs();
    const isBusy = processorMs - this.#sample.processorMs >= pauseMs / 2;
    this.#sample = { atMs: endMs, processorMs };
    const isNews = pauseMs > this.#said.pauseMs || endMs - this.#said.atMs >= SAY_AGAIN_MS;
    if (!isLong || endMs < this.#settledMs || !isNews) return null;
    this.#said = { atMs: endMs, pauseMs };
    const why = causeOf(endMs - startMs >= pauseMs / 2, isBusy);
    const seconds = (pauseMs / 1_000).toFixed(2);
    return `this node was unresponsive for ${seconds} s, which is long enough to trigger an election\n${why}`;
  }
}

function causeOf(isInTurn: boolean, isBusy: boolean): string {
  if (isInTurn)
    return isBusy ? "It was busy processing its log." : "It was waiting for the disk or for a CPU.";
  return isBusy
    ? "It was busy processing incoming messages."
    : "Its process was suspended or got no CPU time.";
}
