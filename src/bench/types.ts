/** The inputs and results that the load generator shares with its loops and its callers. */

import type { LogIndex, Term } from "../base/types.ts";
import type { Clock } from "../base/os/clock.ts";
import type { EntryFormat } from "./entry-format.ts";
import type { Percentiles } from "./latency.ts";
import type { PauseStats } from "./pause-tracker.ts";

/** The part of an append result that the benchmark uses. Only some systems report a term. */
export interface Acknowledgment {
  readonly index: LogIndex;
  readonly term?: Term;
}

/** A client session through which the benchmark appends entries. */
export interface LoadTarget {
  send(entry: Uint8Array, options: { readonly timeoutMs: number }): Promise<Acknowledgment>;
}

/** The dependencies and limits of a load generator. */
export interface LoadOptions {
  readonly targets: readonly LoadTarget[];
  readonly format: EntryFormat;
  readonly clock: Clock;
  /** The timeout for appending one entry. Defaults to 30 seconds. */
  readonly timeoutMs?: number;
  /** The number of entries after which the load stops early. Defaults to 50 million. */
  readonly maxEntries?: number;
}

/**
 * The measurements of one load. In a closed loop, latency is the time from an append to its
 * acknowledgment.
 */
export interface LoadStats extends Percentiles, PauseStats {
  /** The duration of the measurement. Shorter than requested if the load stopped early. */
  readonly seconds: number;
  /** The number of entries that were acknowledged during the measurement. */
  readonly entries: number;
  readonly entriesPerSecond: number;
  readonly bytesPerSecond: number;
  /**
   * The number of latency samples. A closed loop samples every entry that was in flight during the
   * measurement, and an open loop every entry that was due.
   */
  readonly latencySamples: number;
  /**
   * The number of entries that were due but never sent, because the open loop was stopped or fell
   * too far behind. The time that such an entry had waited counts as its latency.
   */
  readonly unsent: number;
  /**
   * The median delay from when an entry was due until the open loop sent it. Some delay is
   * unavoidable, because timers have a resolution of one millisecond.
   */
  readonly sendDelayP50Us: number;
  /** The error that stopped the load early, or null if no append failed. */
  readonly failure: Error | null;
}
