/** Finds the entries that an age limit has expired in a segment that cannot be deleted whole. */

import type { LogIndex, WallMs } from "../../base/types.ts";
import { recordHeadersOf, RECORD_KIND } from "../../protocol/record.ts";
import { STEP_BYTES, type Steps } from "../../storage/log/steps.ts";
import type { LogStore } from "../../storage/log/store.ts";

/** A result is reused for this share of the age limit, so an entry may outlive the limit by 1%.
 *  Every trim begins a segment, and this keeps their number at about a hundred. */
const REUSE_FRACTION = 0.01;
/** The minimum time for which a result is reused, so that short limits do not trim constantly. */
const MIN_REUSE_MS = 1_500;
/** The time that a search has to finish, and its caller to collect the result. */
const COLLECT_TIMEOUT_MS = 60_000;
/** The number of age limits with a search: the policy's, and some that operators are trying. */
const MAX_SEARCHES = 4;
/** The number of reads, of `STEP_BYTES` each, in one step of a search. */
const READS_PER_STEP = 4;

type Log = Pick<LogStore, "read" | "isReadPending" | "commitIndex">;

interface Search {
  readonly startedMs: WallMs;
  readonly steps: Steps<LogIndex>;
  /** Null while the search is in progress. */
  result: LogIndex | null;
  /** Whether a caller has received the result. */
  isCollected: boolean;
}

/** Runs searches in small steps, because a segment takes too long to read in one iteration. */
export class AgeLimitSearches {
  readonly #log: Log;
  /** The searches by their age limit, the least recently used one first. */
  readonly #searches = new Map<number, Search>();

  constructor(log: Log) {
    this.#log = log;
  }

  /** Whether `step` has work to do. */
  get isBusy(): boolean {
    for (const { result } of this.#searches.values()) if (result === null) return true;
    return false;
  }

  /**
   * Returns the first index to retain under an age limit. Returns null while the search is in
   * progress; call again later.
   *
   * @param from - The index at which a new search starts. It does not affect a reused result,
   *   because trims between two searches would add segments, whose expiry causes further trims.
   */
  firstUnexpired(from: LogIndex, ageMs: number, wallMs: WallMs): LogIndex | null {
    let search = this.#searches.get(ageMs);
    const elapsedMs = wallMs - (search?.startedMs ?? 0);
    const minLifetimeMs = search?.isCollected === true ? MIN_REUSE_MS : COLLECT_TIMEOUT_MS;
    // A search that began at a later time used a clock that has since been set back.
    const isOutdated = elapsedMs < 0 || elapsedMs > Math.max(minLifetimeMs, ageMs * REUSE_FRACTION);
    if (search === undefined || isOutdated) {
      const steps = skipExpired(this.#log, from, wallMs - ageMs);
      search = { startedMs: wallMs, steps, result: null, isCollected: false };
      advance(search);
    }
    this.#searches.delete(ageMs);
    this.#searches.set(ageMs, search);
    const [oldest] = this.#searches.keys();
    if (this.#searches.size > MAX_SEARCHES) this.#searches.delete(oldest!);
    search.isCollected = search.result !== null;
    return search.result;
  }

  /** Continues every search that is in progress. */
  step(): void {
    for (const search of this.#searches.values()) advance(search);
  }
}

function advance(search: Search): void {
  for (let reads = 0; reads < READS_PER_STEP && search.result === null; reads += 1) {
    const step = search.steps.next();
    if (step.done === true) search.result = step.value;
  }
}

/**
 * Returns the index after the last user entry among the leading committed records that were
 * written before `cutoffMs`, or `from` if there is none. Stops at a record that cannot be read.
 *
 * Internal records alone cause no trim, because the trim would itself expire, and because a reader
 * that has seen every user entry would be told that it had missed some.
 */
function* skipExpired(log: Log, from: LogIndex, cutoffMs: WallMs): Steps<LogIndex> {
  const { commitIndex } = log;
  let first = from;
  for (let next = from; next <= commitIndex;) {
    const page = log.read(next, STEP_BYTES);
    if (page === null && !log.isReadPending(next)) break;
    for (const { kind, lastIndex, timeMs } of page === null ? [] : recordHeadersOf(page.bytes)) {
      if (lastIndex > commitIndex || timeMs >= cutoffMs) return first;
      if (kind === RECORD_KIND.user) first = lastIndex + 1;
      next = lastIndex + 1;
    }
    yield;
  }
  return first;
}
