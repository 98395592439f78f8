/** Stores the index and term of every log entry, which is all that Raft needs to know (§5.3). */

import { assert } from "../base/assert.ts";
import type { LogIndex, Term } from "../base/types.ts";
import type { TermRun } from "./types.ts";

/**
 * The terms of the entries in the log, run-length encoded.
 *
 * Terms change rarely, so the runs fit in memory and `termAt` never reads the disk. The base is the
 * last trimmed entry. This example has base index 4 and three runs:
 *
 *     index   4 | 5  6 | 7  8  9 | 10
 *     term    1 | 1  1 | 3  3  3 |  4
 */
export class TermRuns {
  #baseIndex: LogIndex;
  #baseTerm: Term;
  #lastIndex: LogIndex;
  readonly #firstIndexes: LogIndex[] = [];
  readonly #terms: Term[] = [];

  /**
   * Creates the log from `runs`, which must cover the entries from `baseIndex + 1` to `lastIndex`.
   * The first run may start earlier.
   */
  constructor(baseIndex: LogIndex, baseTerm: Term, runs: readonly TermRun[], lastIndex: LogIndex) {
    assert(lastIndex >= baseIndex, `the log ends at ${lastIndex}, before its base ${baseIndex}`);
    this.#baseIndex = baseIndex;
    this.#baseTerm = baseTerm;
    this.#lastIndex = baseIndex;
    for (const [position, run] of runs.entries()) {
      const next = runs[position + 1];
      this.append(
        next === undefined ? lastIndex : Math.min(lastIndex, next.firstIndex - 1),
        run.term,
      );
    }
    assert(this.#lastIndex === lastIndex, `the term runs do not reach the last index ${lastIndex}`);
  }

  /** Replaces the estimated terms with the terms that were read from the log after a repair. */
  replaceRuns(runs: readonly TermRun[]): void {
    const rebuilt = new TermRuns(this.#baseIndex, this.#baseTerm, runs, this.#lastIndex);
    this.#firstIndexes.splice(0, Infinity, ...rebuilt.#firstIndexes);
    this.#terms.splice(0, Infinity, ...rebuilt.#terms);
  }

  /** The index of the last trimmed entry, which precedes the first entry in the log. */
  get baseIndex(): LogIndex {
    return this.#baseIndex;
  }

  /** The index of the last entry, or `baseIndex` if the log is empty. */
  get lastIndex(): LogIndex {
    return this.#lastIndex;
  }

  /** The term of the entry at `lastIndex`. */
  get lastTerm(): Term {
    return this.#terms[this.#terms.length - 1] ?? this.#baseTerm;
  }

  /**
   * Returns the term of an entry from `baseIndex` to `lastIndex`, or undefined for other indexes.
   */
  termAt(index: LogIndex): Term | undefined {
    if (index > this.#lastIndex || index < this.#baseIndex) return undefined;
    if (index === this.#baseIndex) return this.#baseTerm;
    return this.#terms[this.#runOf(index)];
  }

  /** Returns the last `count` runs, oldest first, without any trimmed entries. */
  newest(count: number): readonly TermRun[] {
    if (this.#lastIndex === this.#baseIndex) return [];
    const terms = this.#terms.slice(-count);
    return this.#firstIndexes.slice(-count).map((firstIndex, i) => ({
      firstIndex: Math.max(firstIndex, this.#baseIndex + 1),
      term: terms[i]!,
    }));
  }

  /** Extends the log up to `lastIndex` with entries of the given term. */
  append(lastIndex: LogIndex, term: Term): void {
    if (lastIndex <= this.#lastIndex) return;
    assert(
      term >= this.lastTerm,
      () => `an entry of term ${term} was appended after an entry of term ${this.lastTerm}`,
    );
    if (this.#terms.length === 0 || term !== this.lastTerm) {
      this.#firstIndexes.push(this.#lastIndex + 1);
      this.#terms.push(term);
    }
    this.#lastIndex = lastIndex;
  }

  /** Removes the entry at `index` and all later entries. */
  truncateFrom(index: LogIndex): void {
    assert(
      index > this.#baseIndex,
      `cannot truncate at index ${index}, which is not above the base index ${this.#baseIndex}`,
    );
    while ((this.#firstIndexes[this.#firstIndexes.length - 1] ?? 0) >= index) {
      this.#firstIndexes.pop();
      this.#terms.pop();
    }
    this.#lastIndex = Math.min(this.#lastIndex, index - 1);
  }

  /** Removes the entries up to and including `index`, whose entry has the given term. */
  trim(index: LogIndex, term: Term): void {
    while ((this.#firstIndexes[1] ?? Infinity) <= index + 1) {
      this.#firstIndexes.shift();
      this.#terms.shift();
    }
    this.#baseIndex = index;
    this.#baseTerm = term;
  }

  /** Replaces the whole log with a snapshot whose last entry has the given index and term (§7). */
  reset(index: LogIndex, term: Term): void {
    this.#firstIndexes.length = 0;
    this.#terms.length = 0;
    this.#baseIndex = index;
    this.#baseTerm = term;
    this.#lastIndex = index;
  }

  /**
   * Returns the highest index up to `index` whose entry has a term of at most `term`, or
   * `baseIndex` if there is none. This lets a node skip whole conflicting terms at once (end of
   * §5.3).
   */
  lastIndexOfTermAtMost(index: LogIndex, term: Term): LogIndex {
    let candidate = Math.min(index, this.#lastIndex);
    while (candidate > this.#baseIndex) {
      const run = this.#runOf(candidate);
      if ((this.#terms[run] ?? 0) <= term) return candidate;
      candidate = (this.#firstIndexes[run] ?? 0) - 1;
    }
    return this.#baseIndex;
  }

  /**
   * Returns the array position of the run that contains `index`. Checks the last run before it
   * searches, because most lookups are for recent entries. `partitionRange` would be slower.
   */
  #runOf(index: LogIndex): number {
    let high = this.#firstIndexes.length - 1;
    if ((this.#firstIndexes[high] ?? 0) <= index) return high;
    let low = 0;
    while (low < high) {
      const middle = (low + high + 1) >> 1;
      if ((this.#firstIndexes[middle] ?? 0) <= index) low = middle;
      else high = middle - 1;
    }
    return low;
  }
}
