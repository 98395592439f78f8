/**
 * Decides when a store compacts its history. README.md states the rules.
 *
 * The age of a revision comes from the timestamps in the log, so all replicas agree on it. Those
 * timestamps can jump, so the age is not a difference of two of them. Instead, a write records a
 * mark if ten seconds have passed since the previous mark, and the age is the number of later
 * marks. A jump of any size adds at most one mark.
 */

import type { WallMs } from "../../base/types.ts";
import type { SizeLimits } from "../../formats/kv/limits.ts";
import type { Revision } from "../../formats/kv/messages.ts";
import type { KeySpace } from "./key-space.ts";

const MARK_INTERVAL_MS = 10_000;
/**
 * The age at which a revision is old enough for automatic compaction, counted in marks. A write
 * records a mark if 10 s have passed since the previous mark. Sixty marks cover ten minutes, and
 * the other six allow for jumps of the clock.
 */
const RETAINED_MARKS = 66;
/**
 * The least and the most history that one automatic compaction discards, as shares of
 * `maxHistoryBytes`. The compaction after a large write may discard more. Smaller steps would slow
 * down overwrites, because each compaction may have to rewrite every leaf of the index.
 */
const MIN_STEP_SHARE = 1 / 8;
const MAX_STEP_SHARE = 1 / 4;

/** The state of a `HistoryRetention`. Snapshots contain it, so the names must not change. */
export interface HistoryRetentionState {
  /**
   * Samples of the store's revision, taken at least 10 s apart, oldest first. Automatic compaction
   * uses them to tell the age of a revision. For example, a sample that is followed by six others
   * is at least a minute old.
   */
  readonly marks: readonly Revision[];
  /** The log timestamp from which the 10 s until the next sample in `marks` are counted. */
  readonly markedMs: WallMs;
  /**
   * The size of the old versions that `raft kv import` has loaded. The limit on the history is
   * raised by this much until they are old enough to be compacted.
   */
  readonly importedBytes: number;
}

const INITIAL_STATE: HistoryRetentionState = { marks: [], markedMs: 0, importedBytes: 0 };

/** The automatic compaction of one store. */
export class HistoryRetention {
  readonly #limits: SizeLimits;
  #state: HistoryRetentionState;

  constructor(limits: SizeLimits, state = INITIAL_STATE) {
    this.#limits = limits;
    this.#state = state;
  }

  /** The current state, which later calls do not change. */
  get state(): HistoryRetentionState {
    return this.#state;
  }

  /** Treats an imported history as if the next write created it, and exempts it from the budget. */
  handleImport(importedBytes: number): void {
    this.#state = { ...INITIAL_STATE, importedBytes };
  }

  /** Records that a write at `timeMs` has superseded `revision` as the current revision. */
  handleWrite(revision: Revision, timeMs: WallMs): void {
    const { marks, markedMs, importedBytes } = this.#state;
    // If the clock was set back, count from its new time, or else no revision would become old.
    if (timeMs < markedMs) this.#state = { ...this.#state, markedMs: timeMs };
    if (timeMs < markedMs + MARK_INTERVAL_MS) return;
    this.#state = {
      marks: [...marks.slice(-RETAINED_MARKS), revision],
      markedMs: timeMs,
      importedBytes: marks.length < RETAINED_MARKS ? importedBytes : 0,
    };
  }

  /**
   * Returns the revision at which a write compacts the store, or null if it compacts nothing.
   *
   * @param historyBytes - The size of the history before the write.
   */
  nextCompaction(
    keys: Pick<KeySpace, "compactRevision" | "historyBytes" | "revisionThatFrees">,
    historyBytes: number,
    quotaBytes: number,
  ): Revision | null {
    const { maxHistoryBytes, historyShare } = this.#limits;
    const { marks, importedBytes } = this.#state;
    // Allow the compaction to discard as much history as this write has added. Otherwise a series
    // of large writes would grow the history beyond its limit.
    const stepBytes = Math.max(MAX_STEP_SHARE * maxHistoryBytes, keys.historyBytes - historyBytes);
    const stepToward = (targetBytes: number): Revision | null => {
      const excessBytes = historyBytes - targetBytes;
      if (excessBytes <= MIN_STEP_SHARE * maxHistoryBytes) return null;
      return keys.revisionThatFrees(Math.min(excessBytes, stepBytes));
    };
    const budgetBytes = Math.max(maxHistoryBytes, historyShare * quotaBytes) + importedBytes;
    const byBudget = stepToward(budgetBytes);
    if (byBudget !== null) return byBudget;
    if (marks.length <= RETAINED_MARKS || marks[0]! <= keys.compactRevision) return null;
    const byAge = stepToward(maxHistoryBytes);
    return byAge === null ? null : Math.min(byAge, marks[0]!);
  }
}
