/**
 * Finds the first entry that is recent enough for the age limit of a retention policy.
 *
 * log-trimmer.ts decides on whole segments from their metadata. This search reads the records of a
 * segment that has both expired and recent entries.
 */

import type { LogIndex, WallMs } from "../../base/types.ts";
import { recordHeadersOf, RECORD_KIND } from "../../protocol/record.ts";
import type { Steps } from "../../base/steps.ts";
import { STEP_BYTES } from "../../storage/log/steps.ts";
import type { LogStore } from "../../storage/log/store.ts";

/**
 * The fraction of the age limit for which a search result is reused, so an entry may outlive the
 * limit by 1%. Every trim starts a new segment, and the reuse keeps their number near a hundred.
 */
const REUSE_FRACTION = 0.01;
/** The minimum time for which a search result is reused, so that short age limits trim rarely. */
const MIN_REUSE_MS = 1_500;
/** The time within which a search must finish and its caller must collect the result. */
const COLLECT_TIMEOUT_MS = 60_000;
/**
 * The maximum number of searches in memory. One is for the age limit of the retention policy, and
 * the others are for limits that operators try out in dry runs.
 */
const MAX_SEARCHES = 4;
/** The number of reads, of `STEP_BYTES` each, in one step of a search. */
const READS_PER_STEP = 4;

type Log = Pick<LogStore, "readRetained" | "isRetainedReadPending" | "commitIndex">;

/** The ends of the expired entries that a search has found. */
export interface ExpiredEntries {
  /** The index after the last expired user entry, or the start of the search if there is none. */
  readonly afterUserEntries: LogIndex;
  /** The same for the commands of state machines. */
  readonly afterCommands: LogIndex;
}

interface Search {
  readonly startedMs: WallMs;
  readonly steps: Steps<ExpiredEntries>;
  /** The result, or null while the search is in progress. */
  result: ExpiredEntries | null;
  /** Whether a caller has received the result. */
  isCollected: boolean;
}

/**
 * Searches the log for expired entries. Each search runs in small steps, because a segment takes
 * too long to read in one iteration of the event loop.
 */
export class AgeLimitSearches {
  readonly #log: Log;
  /** The searches by their age limit, the least recently used one first. */
  readonly #searches = new Map<number, Search>();

  constructor(log: Log) {
    this.#log = log;
  }

  /** Whether any search is in progress, so that `step` has work to do. */
  get isBusy(): boolean {
    for (const { result } of this.#searches.values()) if (result === null) return true;
    return false;
  }

  /**
   * Returns the entries that have expired under an age limit. Returns null while the search is in
   * progress; call again later.
   *
   * @param from - The index at which a new search starts. It does not affect a reused result,
   *   because trims between two searches would add segments, whose expiry causes further trims.
   */
  findExpired(from: LogIndex, ageMs: number, wallMs: WallMs): ExpiredEntries | null {
    let search = this.#searches.get(ageMs);
    const elapsedMs = wallMs - (search?.startedMs ?? 0);
    const minLifetimeMs = search?.isCollected === true ? MIN_REUSE_MS : COLLECT_TIMEOUT_MS;
    // Restart a search that is too old. Also restart a search whose start time is in the future,
    // because the clock has been set back since then.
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
 * Finds the last user entry and the last command among the leading committed records that were
 * written before `cutoffMs`. Stops at a record that cannot be read.
 *
 * Expired internal entries alone cause no trim. The trim entry would itself expire and cause
 * another trim, and a reader that has seen every client entry would be told that it had missed
 * some.
 */
function* skipExpired(log: Log, from: LogIndex, cutoffMs: WallMs): Steps<ExpiredEntries> {
  const { commitIndex } = log;
  const found = { afterUserEntries: from, afterCommands: from };
  for (let next = from; next <= commitIndex;) {
    const page = log.readRetained(next, STEP_BYTES);
    if (page === null && !log.isRetainedReadPending(next)) break;
    for (const { kind, lastIndex, timeMs } of page === null ? [] : recordHeadersOf(page.bytes)) {
      if (lastIndex > commitIndex || timeMs >= cutoffMs) return found;
      if (kind === RECORD_KIND.client) found.afterUserEntries = lastIndex + 1;
      if (kind === RECORD_KIND.command) found.afterCommands = lastIndex + 1;
      next = lastIndex + 1;
    }
    yield;
  }
  return found;
}
