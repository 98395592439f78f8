/**
 * Generates load from within this process, through our client library or through one of the clients
 * in `against/`.
 */
import { EntryFormat, createRunId } from "../../src/bench/entry-format.ts";
import { LoadGenerator } from "../../src/bench/load-generator.ts";
import type { LoadStats, LoadTarget } from "../../src/bench/types.ts";
import type { LogIndex } from "../../src/index.ts";
import { systemClock } from "../../src/base/os/clock.ts";
import { systemEntropy } from "../../src/base/os/entropy.ts";

const READ_TIMEOUT_MS = 30_000;
/** The time after which a load from `start` ends if the caller never stops it. */
const MAX_DURATION_SECONDS = 86_400;

/** A client that can append entries and read the log from a given index. */
export interface ReadableTarget extends LoadTarget {
  log(options: {
    readonly from: LogIndex;
    readonly timeoutMs: number;
  }): AsyncIterable<{ readonly index: LogIndex; readonly bytes: Uint8Array }>;
}

/** A closed-loop load that runs in this process and can verify its entries afterward. */
export class LibraryLoad {
  readonly #reader: ReadableTarget;
  readonly #load: LoadGenerator;

  /**
   * Creates a load that divides its entries among `targets`.
   *
   * @param size - The size of each entry in bytes, at least 16.
   * @param maxEntries - The number of entries after which the load stops early.
   */
  constructor(
    targets: readonly [ReadableTarget, ...LoadTarget[]],
    size: number,
    maxEntries?: number,
  ) {
    [this.#reader] = targets;
    const format = new EntryFormat(createRunId(systemEntropy(5)), size);
    this.#load = new LoadGenerator({
      targets,
      format,
      clock: systemClock,
      maxEntries,
    });
  }

  /** The number of entries that have been acknowledged. */
  get count(): number {
    return this.#load.tracker.acknowledged;
  }

  /** The highest index of an acknowledged entry, or 0 if none was acknowledged. */
  get lastIndex(): LogIndex {
    return this.#load.tracker.span?.lastIndex ?? 0;
  }

  /**
   * Keeps `outstanding` entries in flight for `seconds`, after a warm-up.
   *
   * @throws If an append fails.
   */
  async run(outstanding: number, seconds: number, warmUpSeconds = 1): Promise<LoadStats> {
    return throwIfFailed(await this.#load.runClosedLoop({ outstanding, seconds, warmUpSeconds }));
  }

  /**
   * Starts a load that keeps `outstanding` entries in flight until it is stopped or an append
   * fails.
   *
   * @returns A function that stops the load and returns its statistics, or throws if an append
   *   failed.
   */
  start(outstanding: number): () => Promise<LoadStats> {
    const running = this.#load.runClosedLoop({
      outstanding,
      seconds: MAX_DURATION_SECONDS,
      warmUpSeconds: 0,
    });
    return async () => {
      this.#load.stop();
      return throwIfFailed(await running);
    };
  }

  /**
   * Reads the log and returns the number of verified entries.
   *
   * @throws Unless every acknowledged entry is in the log exactly once, intact and at its index.
   */
  async verify(): Promise<number> {
    const { tracker } = this.#load;
    const from = tracker.span?.firstIndex ?? 1;
    const log = this.#reader.log({ from, timeoutMs: READ_TIMEOUT_MS });
    const { verified, problems, problemCount } = await tracker.verify(log);
    if (problemCount > 0)
      throw new Error(`verification failed (problems: ${problemCount}): ${problems.join(" ")}`);
    if (verified !== this.count)
      throw new Error(`${this.count} entries were acknowledged, but ${verified} are in the log`);
    return verified;
  }
}

function throwIfFailed(stats: LoadStats): LoadStats {
  if (stats.failure !== null) throw stats.failure;
  return stats;
}
