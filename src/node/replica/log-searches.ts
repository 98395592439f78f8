/**
 * Runs searches in the log in small steps, because a segment takes too long to read in one
 * iteration of the event loop.
 */

import type { Steps } from "../../base/steps.ts";

/** The maximum number of searches of one kind in memory, which is that of concurrent requests. */
const MAX_SEARCHES = 4;
/** The number of reads, of `STEP_BYTES` each, in one step of a search. */
const READS_PER_STEP = 4;

/** A search whose steps each read the log once. */
export interface LogSearch<Result> {
  readonly steps: Steps<Result>;
  /** The result, or null while the search is in progress. */
  result: Result | null;
}

/** Holds the most recently used searches of one kind, with their results. */
export abstract class LogSearches<Search extends LogSearch<unknown>> {
  /** The searches by their parameter, the least recently used one first. */
  readonly #searches = new Map<number, Search>();

  /** Whether any search is in progress, so that `step` has work to do. */
  get isBusy(): boolean {
    for (const { result } of this.#searches.values()) if (result === null) return true;
    return false;
  }

  /** Continues every search that is in progress. */
  step(): void {
    for (const search of this.#searches.values()) advance(search);
  }

  /** Returns the search with a parameter, and marks it as the most recently used one. */
  protected find(parameter: number): Search | undefined {
    const search = this.#searches.get(parameter);
    if (this.#searches.delete(parameter)) this.#searches.set(parameter, search!);
    return search;
  }

  /** Runs the first step of a search, and stores it in place of any with the same parameter. */
  protected start(parameter: number, search: Search): Search {
    advance(search);
    this.#searches.set(parameter, search);
    const [oldest] = this.#searches.keys();
    if (this.#searches.size > MAX_SEARCHES) this.#searches.delete(oldest!);
    return search;
  }
}

function advance(search: LogSearch<unknown>): void {
  for (let reads = 0; reads < READS_PER_STEP && search.result === null; reads += 1) {
    const step = search.steps.next();
    if (step.done === true) search.result = step.value;
  }
}
