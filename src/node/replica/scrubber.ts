/**
 * Detects corruption on disk, by slowly reading the whole log once a day.
 *
 * The log marks each record that fails its checksum or cannot be read as corrupt, and the
 * record is then repaired like any other corruption. The first pass covers only the segments that
 * were already closed at startup, because newer records would be read from the kernel's cache.
 */

import type { LogIndex, MonotonicMs, WallMs } from "../../base/types.ts";
import type { Clock } from "../../base/os/clock.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";

/** The interval between the starts of two passes over the log. */
const PASS_INTERVAL_MS = 86_400_000;
/** The delay before the first pass over the log, because a node is busy enough while it starts. */
const FIRST_PASS_DELAY_MS = 5_000;
/** The number of record bytes that the scrubber reads in one step. */
const SCRUB_STEP_BYTES = 131_072;
/**
 * The length of the scrubber's pause after a step, as a multiple of the step's duration. Including
 * the overhead of the event loop, scrubbing then uses less than 2% of a CPU core.
 */
const PAUSE_FACTOR = 70;
const MIN_PAUSE_MS = 50;

/**
 * Reads the log from disk in small steps, so that corruption is found before a client needs the
 * data.
 */
export class Scrubber {
  readonly #log: DiskLog;
  readonly #clock: Clock;
  #passStartedMs: MonotonicMs;
  #nextStepMs: MonotonicMs;
  /** The next index to read in the current pass over the log. */
  #nextIndex: LogIndex = 1;
  /** The last index to read in the current pass over the log. */
  #lastIndex: LogIndex;
  /**
   * The time at which the last pass over the log ended, or null if none has ended since startup.
   */
  lastPassEndedMs: WallMs | null = null;

  constructor(log: DiskLog, clock: Clock) {
    this.#log = log;
    this.#clock = clock;
    this.#passStartedMs = this.#nextStepMs = clock.monotonicMs() + FIRST_PASS_DELAY_MS;
    this.#lastIndex = log.closedSegments.at(-1)?.lastIndex ?? 0;
  }

  /** Returns the time at which `tick` is next due. */
  nextDeadlineMs(): MonotonicMs {
    return this.#nextStepMs;
  }

  /**
   * Reads the next part of the log from disk, and schedules the next step. Call at
   * `nextDeadlineMs`.
   */
  tick(): void {
    const startMs = this.#clock.monotonicMs();
    // Start a new pass if the previous pass has ended. The constructor sets up the first pass.
    if (this.#nextIndex > this.#lastIndex && this.lastPassEndedMs !== null) {
      this.#passStartedMs = startMs;
      this.#nextIndex = 1;
      // Include the active segment, because a log with few writes may never close that segment.
      this.#lastIndex = this.#log.durableIndex;
    }
    if (this.#nextIndex <= this.#lastIndex) this.#nextIndex = this.#verifyFrom(this.#nextIndex);
    const endMs = this.#clock.monotonicMs();
    this.#nextStepMs = endMs + Math.max(MIN_PAUSE_MS, PAUSE_FACTOR * (endMs - startMs));
    if (this.#nextIndex <= this.#lastIndex) return;
    this.lastPassEndedMs = this.#clock.wallMs();
    this.#nextStepMs = Math.max(this.#nextStepMs, this.#passStartedMs + PASS_INTERVAL_MS);
  }

  /**
   * Reads some records from disk, starting at `next`, and returns the index at which to continue.
   * Skips a corrupt range.
   */
  #verifyFrom(next: LogIndex): LogIndex {
    const index = Math.max(next, this.#log.baseIndex + 1);
    // End the pass early if the log has been truncated since the pass began.
    if (index > this.#log.durableIndex) return Infinity;
    const read = this.#log.readFromDisk(index, SCRUB_STEP_BYTES);
    if (read !== null) return read.lastIndex + 1;
    if (this.#log.isReadPending(index)) return index;
    const corruptRange = this.#log.repair.corruptRanges.find(
      ({ from, to }) => from <= index && index <= to,
    );
    return (corruptRange?.to ?? index) + 1;
  }
}
