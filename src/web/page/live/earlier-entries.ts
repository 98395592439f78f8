/** Holds the labels of the entries around the columns that the user has scrolled to. No I/O. */

import type { LogIndex, Term } from "../../../base/types.ts";
import { type EntryLabel, MAX_TERM_RUNS, type NodeState } from "../../../formats/trace/events.ts";
import { UNLISTED_TERM } from "../../../teaching/trace/node-state.ts";
import { type EntriesRequest, MAX_REQUESTED_ENTRIES, type ReadLabel } from "../../portable/api.ts";
import type { LogColumn } from "../cluster/log-window.ts";

/**
 * The distance from the last column within which labels are read and retained. It also ends the
 * reading of a long fold, which uncovers further columns as it grows.
 */
export const RETAINED_DISTANCE = 2_500;

/** The entries that are on the screen. */
export interface ShownEntries {
  /** The columns that the user has scrolled to. Empty while the table follows the logs. */
  readonly columns: readonly LogColumn[];
  /** The index of the entry in the inspector, or null. */
  readonly selected: LogIndex | null;
}

/** The labels of committed entries that the page has read on demand. */
export class EarlierEntries {
  readonly #labels = new Map<LogIndex, ReadLabel>();

  /** Returns the label of an entry, or undefined if it has not been read or has another term. */
  labelOf(index: LogIndex, term: Term): ReadLabel | undefined {
    const label = this.#labels.get(index);
    return label?.term === term ? label : undefined;
  }

  /**
   * Returns the range to read next, or null if nothing is missing.
   *
   * @param isMissing - Reports whether an index is committed, and no update has had its label.
   */
  nextRange(shown: ShownEntries, isMissing: (index: LogIndex) => boolean): EntriesRequest | null {
    const { columns, selected } = shown;
    const isWanted = (index: LogIndex) => !this.#labels.has(index) && isMissing(index);
    if (selected !== null && isWanted(selected)) return { from: selected, to: selected };
    const indexes = columns
      .map(({ index }) => index)
      .filter((index) => isNear(index, shown) && isWanted(index));
    if (indexes.length === 0) return null;
    // A fold may continue before its column, so the reads grow with the folds on the screen.
    const foldedCount = columns.reduce((sum, column) => sum + column.foldedCount, 0);
    const lowest = indexes[0]! - Math.min(foldedCount, MAX_REQUESTED_ENTRIES / 2);
    let from = indexes[0]!;
    while (from > lowest && isNear(from - 1, shown) && isWanted(from - 1)) from -= 1;
    return { from, to: indexes.findLast((index) => index - from < MAX_REQUESTED_ENTRIES)! };
  }

  /** Adds labels, and forgets those that are far from the screen. */
  add(labels: readonly EntryLabel[], shown: ShownEntries): void {
    for (const label of labels) this.#labels.set(label.index, label);
    for (const index of this.#labels.keys())
      if (index !== shown.selected && !isNear(index, shown)) this.#labels.delete(index);
  }

  /**
   * Extends a log back to `firstIndex` if the node lists only its newest terms. The labels supply
   * the earlier terms, because all nodes have the same committed entries.
   */
  withEarlierTerms(state: NodeState, firstIndex: LogIndex): NodeState {
    const listedFrom = state.termRuns[0]?.firstIndex ?? 0;
    if (state.termRuns.length < MAX_TERM_RUNS || listedFrom <= firstIndex) return state;
    const termOf = (index: LogIndex) =>
      (index <= state.commitIndex && this.#labels.get(index)?.term) || UNLISTED_TERM;
    const starts = [...this.#labels.keys(), state.commitIndex]
      .flatMap((index) => [index, index + 1])
      .filter((index) => index > firstIndex && index < listedFrom)
      .filter((index) => termOf(index) !== termOf(index - 1));
    const earlier = [...new Set([firstIndex, ...starts])]
      .sort((a, b) => a - b)
      .map((index) => ({ firstIndex: index, term: termOf(index) }));
    return { ...state, termRuns: [...earlier, ...state.termRuns] };
  }
}

function isNear(index: LogIndex, { columns }: ShownEntries): boolean {
  const last = columns.at(-1);
  return last !== undefined && Math.abs(last.index + last.foldedCount - index) <= RETAINED_DISTANCE;
}
