/**
 * Decides whether the leader may treat an unknown request ID that a user chose as a new one.
 *
 * The session table and `EvictedRequests` together know every such ID of the last minute, with two
 * exceptions. In both, the leader rejects unknown chosen IDs as "busy", and no other request.
 *
 * - The IDs arrive so fast that they would exceed the memory for them.
 * - The node has just loaded its state from a snapshot, which lacks the IDs that were evicted
 *   before it. The first unknown ID then starts a search for them in the log. If the records are
 *   trimmed or corrupt, the leader waits until they are too old to matter.
 */

import type { Steps } from "../../base/steps.ts";
import type { LogIndex, MonotonicMs, WallMs } from "../../base/types.ts";
import { RECORD_KIND, recordHeadersOf } from "../../formats/record.ts";
import type { AppendRequest } from "../../formats/requests.ts";
import { TokenBucket } from "../../base/token-bucket.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";
import {
  elapsedBetween,
  type EvictedRequests,
  MAX_EVICTED_REQUESTS,
  MAX_REQUEST_IDS_PER_SECOND,
  mayBeChosenId,
  REQUEST_ID_RETENTION_MS,
} from "../../storage/state/evicted-requests.ts";
import type { ClientSession } from "../../storage/state/session-table.ts";
import { type ClusterClock, MAX_CLOCK_SKEW_MS } from "./cluster-clock.ts";

/** The number of bytes that one step of the search reads. */
const SEARCH_STEP_BYTES = 262_144;
const SEARCH_PAUSE_MS = 1;
/**
 * The most time that a segment counts for if only its header is read, because a longer span may be
 * due to a clock that jumped.
 */
const MAX_UNREAD_SEGMENT_MS = 5_000;

const RATE_TEXT = `the cluster accepts at most ${MAX_REQUEST_IDS_PER_SECOND} new request IDs per second`;
const SEARCH_TEXT =
  "the leader has just started, and cannot tell yet whether this request ID is new, which takes at most a minute";

/** The dependencies of `RequestIdGuard`. */
export interface RequestIdGuardDependencies {
  readonly log: Pick<
    DiskLog,
    "state" | "durableIndex" | "baseIndex" | "baseTimeMs" | "closedSegments" | "read"
  >;
  readonly clusterClock: Pick<ClusterClock, "timeMs">;
}

/** The progress toward knowing the IDs that one snapshot lacks. */
interface Search {
  readonly evicted: EvictedRequests;
  /** The time at which the records that are yet to be read become too old to matter. */
  endMs: MonotonicMs;
  /** The remaining work, or null if no request has needed the search yet. */
  steps: Steps<void> | null;
}

/** Reports whether a request may be the only one of a session whose ID a user chose. */
function hasChosenId({ type, firstSequence, clientId }: AppendRequest): boolean {
  return type === "append" && firstSequence === 1 && mayBeChosenId(clientId);
}

/** Returns the session of a request, even if it has a chosen ID that the table has evicted. */
export function findSession(
  { sessions, evictedRequests }: DiskLog["state"],
  request: AppendRequest,
): ClientSession | undefined {
  const session = sessions.get(request.clientId);
  if (session !== undefined || !hasChosenId(request)) return session;
  return evictedRequests.get(request.clientId);
}

/**
 * Delays a request with a user-chosen ID if the leader cannot guarantee to append it only once.
 * That is the case while the IDs that a snapshot lacks are still unknown, because the request may
 * be a retry. It is also the case if IDs arrive too fast for the leader to remember each of them.
 */
export class RequestIdGuard {
  readonly #deps: RequestIdGuardDependencies;
  readonly #rate = new TokenBucket(MAX_REQUEST_IDS_PER_SECOND, MAX_REQUEST_IDS_PER_SECOND);
  #search: Search | null = null;
  /** The time at which `tick` is next due, or Infinity if no search is running. */
  nextDeadlineMs: MonotonicMs = Infinity;

  constructor(deps: RequestIdGuardDependencies) {
    this.#deps = deps;
  }

  /**
   * Notes that the cluster has a leader. The age of the missing IDs counts from the first commit,
   * because a retry may have been waiting throughout an outage.
   */
  handleCommit(nowMs: MonotonicMs): void {
    this.#currentSearch(nowMs);
  }

  /**
   * Admits a request that is not known to be a duplicate, and that the leader is about to append.
   *
   * @returns Null if the leader may append the request, or else the reason why it must not yet.
   */
  admit(request: AppendRequest, nowMs: MonotonicMs): string | null {
    if (!hasChosenId(request)) return null;
    const search = this.#currentSearch(nowMs);
    if (isUnfinished(search, nowMs) && search.steps === null) {
      search.steps = this.#searchLog(search);
      this.nextDeadlineMs = nowMs;
    }
    if (isUnfinished(search, nowMs)) return SEARCH_TEXT;
    return this.#rate.tryConsume(nowMs) ? null : RATE_TEXT;
  }

  /** Continues the search. Call this method at `nextDeadlineMs`. */
  tick(nowMs: MonotonicMs): void {
    if (nowMs < this.nextDeadlineMs) return;
    const search = this.#currentSearch(nowMs);
    const hasMore = isUnfinished(search, nowMs) && search.steps?.next().done === false;
    this.nextDeadlineMs = hasMore ? nowMs + SEARCH_PAUSE_MS : Infinity;
  }

  /** Returns the search for the log's current state, which a snapshot or a repair can replace. */
  #currentSearch(nowMs: MonotonicMs): Search {
    const evicted = this.#deps.log.state.evictedRequests;
    if (this.#search?.evicted !== evicted) {
      const endMs = nowMs + REQUEST_ID_RETENTION_MS - evicted.elapsedMs;
      this.#search = { evicted, endMs, steps: null };
    }
    return this.#search;
  }

  /**
   * Collects the evicted IDs from the segments before the snapshot, newest first. The records that
   * remain unread are older after each segment, so their IDs expire sooner. The method moves
   * `search.endMs` back accordingly, which shortens the time in which unknown IDs are rejected.
   */
  *#searchLog(search: Search): Steps<void> {
    const { log, clusterClock } = this.#deps;
    const { evicted } = search;
    // The segments of an installed snapshot replace the old ones only when they are written.
    while (log.durableIndex < log.state.firstAppliedIndex) yield;
    const segments = log.closedSegments
      .map((segment, i, all) => {
        const spanMs = segment.newestTimeMs - (all[i - 1]?.newestTimeMs ?? log.baseTimeMs);
        return { ...segment, spanMs, hasMissing: segment.firstIndex <= evicted.missingUpTo };
      })
      .filter(({ firstIndex }) => firstIndex < log.state.firstAppliedIndex)
      .toReversed();
    // Usually the headers alone show that the last eviction was long ago.
    let laterMs = 0;
    for (const { spanMs, hasMissing } of segments)
      if (!hasMissing) laterMs += Math.min(spanMs, MAX_UNREAD_SEGMENT_MS);
    const { endMs } = search;
    search.endMs -= laterMs;
    let searchedMs = 0;
    for (const { firstIndex, lastIndex, spanMs, hasMissing } of segments) {
      yield;
      const canSkip = !hasMissing && spanMs <= MAX_UNREAD_SEGMENT_MS;
      const elapsedMs = canSkip ? spanMs : yield* this.#readRecords(evicted, firstIndex, lastIndex);
      if (elapsedMs === null) break;
      searchedMs += elapsedMs;
      search.endMs = Math.min(search.endMs, endMs - searchedMs);
      // Only a leader without the rate limit can have appended more IDs than that.
      if (evicted.size >= 2 * MAX_EVICTED_REQUESTS) return;
    }
    // Only one timestamp tells the age of the trimmed records, so allow for a wrong clock.
    const isRestOld = clusterClock.timeMs() - log.baseTimeMs > MAX_CLOCK_SKEW_MS;
    if (log.baseIndex === 0 || isRestOld) search.endMs = -Infinity;
  }

  /**
   * Collects the evicted IDs of a range of records. Waits for the repair of a corrupt record.
   *
   * @returns The time that the records span, or null if they have been trimmed in the meantime.
   */
  *#readRecords(evicted: EvictedRequests, from: LogIndex, to: LogIndex): Steps<number | null> {
    const { log } = this.#deps;
    let elapsedMs = 0;
    let previousMs: WallMs = Infinity;
    for (let index = from; index <= to; yield) {
      if (index <= log.baseIndex) return null;
      const read = log.read(index, SEARCH_STEP_BYTES);
      if (read === null) continue;
      for (const header of recordHeadersOf(read.bytes, to)) {
        if (header.kind === RECORD_KIND.client) evicted.addEarlier(header);
        elapsedMs += elapsedBetween(previousMs, header.timeMs);
        previousMs = header.timeMs;
      }
      index = read.lastIndex + 1;
    }
    return elapsedMs;
  }
}

function isUnfinished({ evicted, endMs }: Search, nowMs: MonotonicMs): boolean {
  return evicted.missingUpTo > 0 && nowMs < endMs;
}
