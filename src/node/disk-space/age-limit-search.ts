/**
 * Finds the first entry that is recent enough for the age limit of a retention policy.
 *
 * trim-points.ts decides on whole segments from their metadata. This search reads the records of a
 * segment that has both expired and recent entries.
 */

import type { LogIndex, WallMs } from "../../base/types.ts";
import { recordHeadersOf, RECORD_KIND } from "../../formats/record.ts";
import type { Steps } from "../../base/steps.ts";
import { STEP_BYTES } from "../../storage/log/steps.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";
import { type LogSearch, LogSearches } from "../replica/log-searches.ts";

/**
 * The fraction of the age limit for which a search result is reused, so an entry may outlive the
 * limit by 1%. Every trim starts a new segment, and the reuse keeps their number near a hundred.
 */
const REUSE_FRACTION = 0.01;
/** The minimum time for which a search result is reused, so that short age limits trim rarely. */
const MIN_REUSE_MS = 1_500;
/** The time within which a search must finish and its caller must collect the result. */
const COLLECT_TIMEOUT_MS = 60_000;

type Log = Pick<DiskLog, "readRetained" | "isRetainedReadPending" | "commitIndex">;

interface Search extends LogSearch<LogIndex> {
  readonly startedMs: WallMs;
  /** Whether a caller has received the result. */
  isCollected: boolean;
}

/**
 * Searches the log for expired entries. One search is for the age limit of the retention policy,
 * and the others are for limits that operators try out in dry runs.
 */
export class AgeLimitSearches extends LogSearches<Search> {
  readonly #log: Log;

  constructor(log: Log) {
    super();
    this.#log = log;
  }

  /**
   * Returns the index after the last user entry or command that has expired under an age limit, or
   * the start of the search if there is none. Returns null while the search is in progress; call
   * again later.
   *
   * @param from - The index at which a new search starts. It does not affect a reused result,
   *   because trims between two searches would add segments, whose expiry causes further trims.
   */
  findExpired(from: LogIndex, ageMs: number, wallMs: WallMs): LogIndex | null {
    let search = this.find(ageMs);
    const elapsedMs = wallMs - (search?.startedMs ?? 0);
    const minLifetimeMs = search?.isCollected === true ? MIN_REUSE_MS : COLLECT_TIMEOUT_MS;
    // Restart a search that is too old. Also restart a search whose start time is in the future,
    // because the clock has been set back since then.
    const isOutdated = elapsedMs < 0 || elapsedMs > Math.max(minLifetimeMs, ageMs * REUSE_FRACTION);
    if (search === undefined || isOutdated) {
      const steps = skipExpired(this.#log, from, wallMs - ageMs);
      search = this.start(ageMs, { startedMs: wallMs, steps, result: null, isCollected: false });
    }
    search.isCollected = search.result !== null;
    return search.result;
  }
}

/**
 * Finds the last user entry or command among the leading committed records that were written
 * before `cutoffMs`. Stops at a record that cannot be read.
 *
 * Expired internal entries alone cause no trim. The trim entry would itself expire and cause
 * another trim, and a reader that has seen every client entry would be told that it had missed
 * some.
 */
function* skipExpired(log: Log, from: LogIndex, cutoffMs: WallMs): Steps<LogIndex> {
  const { commitIndex } = log;
  let found = from;
  for (let next = from; next <= commitIndex;) {
    const page = log.readRetained(next, STEP_BYTES);
    if (page === null && !log.isRetainedReadPending(next)) break;
    for (const { kind, lastIndex, timeMs } of page === null ? [] : recordHeadersOf(page.bytes)) {
      if (lastIndex > commitIndex || timeMs >= cutoffMs) return found;
      if (kind === RECORD_KIND.client || kind === RECORD_KIND.command) found = lastIndex + 1;
      next = lastIndex + 1;
    }
    yield;
  }
  return found;
}
