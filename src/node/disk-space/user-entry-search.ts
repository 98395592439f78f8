/**
 * Finds the last user entry that a requested trim deletes. A backup that has this entry
 * misses nothing, so it can continue after the trim.
 *
 * The segment headers give the answer only for the end of a segment, and an operator can trim
 * anywhere. The search reads at most one segment and one copy, in small steps.
 */

import type { Steps } from "../../base/steps.ts";
import type { LogIndex } from "../../base/types.ts";
import { RECORD_KIND, recordHeadersOf } from "../../formats/record.ts";
import { STEP_BYTES } from "../../storage/log/steps.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";
import { type LogSearch, LogSearches } from "../replica/log-searches.ts";

/** Runs the searches, and keeps their results for the retries of the trim requests. */
export class UserEntrySearches extends LogSearches<LogSearch<LogIndex>> {
  readonly #log: DiskLog;

  constructor(log: DiskLog) {
    super();
    this.#log = log;
  }

  /**
   * Returns the index of the last user entry before a committed index, or an upper bound for it if
   * a record is corrupt. If an earlier trim has deleted that entry, the result may be lower.
   * Returns null while the search is in progress; call again later.
   */
  findLastBefore(before: LogIndex): LogIndex | null {
    const search =
      this.find(before) ??
      this.start(before, { steps: findLastUserEntry(this.#log, before), result: null });
    return search.result;
  }
}

/**
 * Returns the index of the last user entry up to the end of the segment that has the entry before
 * `firstEntry`. If the result is below `firstEntry`, it is the last user entry before `firstEntry`.
 */
export function lastClientIndexNear(
  firstEntry: LogIndex,
  log: Pick<DiskLog, "state" | "closedSegments">,
): LogIndex {
  const segment = log.closedSegments.find(({ lastIndex }) => lastIndex >= firstEntry - 1);
  return (segment ?? log.state.summary).lastClientIndex;
}

function* findLastUserEntry(log: DiskLog, before: LogIndex): Steps<LogIndex> {
  const bound = lastClientIndexNear(before, log);
  if (bound < before) return bound;
  const { firstReadableIndex, firstRetainedIndex } = log;
  const previous = log.closedSegments.findLast(({ lastIndex }) => lastIndex < before);
  // In a cleaned range, one record is enough, because a placeholder follows a user record.
  const lastCleaned = Math.min(before, firstReadableIndex) - 1;
  let next = Math.max((previous?.lastIndex ?? -1) + 1, lastCleaned, firstRetainedIndex);
  let found = previous?.lastClientIndex ?? 0;
  while (next < before) {
    const page = log.readRetained(next, STEP_BYTES);
    if (page === null && !log.isRetainedReadPending(next)) return before - 1;
    for (const header of page === null ? [] : recordHeadersOf(page.bytes, before - 1)) {
      if (header.kind === RECORD_KIND.client) found = Math.min(header.lastIndex, before - 1);
      if (header.kind === RECORD_KIND.placeholder) found = header.firstIndex - 1;
      next = header.lastIndex + 1;
    }
    yield;
  }
  return found;
}
