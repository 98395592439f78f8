/**
 * Decides on the leader when to trim the log, that is, to delete its oldest entries (§7).
 *
 *     raft retention 30GB --> retention entry --> checked once a second --+
 *     raft trim --before 5000 --------------------------------------------+--> trim entry
 *
 * The retention policy is itself an entry, so new members and later leaders follow it too. To trim,
 * `LogTrimmer` appends a trim entry with the first index to retain. Each member deletes its own
 * segments once that entry is committed and durable (storage/log/writer.ts).
 */

import type { RetentionPolicy, LogIndex, MonotonicMs, WallMs } from "../../base/types.ts";
import type { Diagnostic } from "../../diagnostics/diagnostics.ts";
import { encodeRetention, encodeTrim } from "../../protocol/control-command.ts";
import { RECORD_KIND, type RecordKind } from "../../protocol/record.ts";
import type { RetentionRequest } from "../../protocol/requests.ts";
import type { Response } from "../../protocol/responses.ts";
import { lastIncludedIndexOf } from "../../protocol/state-machines.ts";
import type { Core } from "../../raft/core.ts";
import type { LogStore } from "../../storage/log/store.ts";
import type { ClusterClock } from "./cluster-clock.ts";
import { AgeLimitSearches } from "./age-limit-search.ts";
import {
  type PendingResponse,
  immediateRejection,
  type AppendInternal,
} from "./internal-entries.ts";

/** The dependencies of `LogTrimmer`. */
export interface LogTrimmerDependencies {
  readonly core: Pick<Core, "term" | "commitIndex" | "termAt">;
  readonly log: LogStore;
  readonly clusterClock: Pick<ClusterClock, "agreedTimeMs" | "steadyTimeMs">;
  readonly append: AppendInternal;
}

/** Appends trim entries on request or as the retention policy requires. Only the leader uses it. */
export class LogTrimmer {
  readonly #deps: LogTrimmerDependencies;
  readonly #searches: AgeLimitSearches;
  #nextStepMs: MonotonicMs = 0;
  /** Whether the trimming of expired entries is delayed because the clock was set recently. */
  #isDelayed = false;

  constructor(deps: LogTrimmerDependencies) {
    this.#deps = deps;
    this.#searches = new AgeLimitSearches(deps.log);
  }

  /**
   * Handles a request to set the retention policy or to trim the log. A retry gets the same
   * response as the original request, and appends nothing new.
   */
  handleRequest(request: RetentionRequest): PendingResponse {
    const { log, clusterClock } = this.#deps;
    // A new leader does not know whether its entries from earlier terms will be committed until it
    // has committed an entry of its own term (§5.4.2).
    if (!this.#hasCommittedInTerm()) return immediateRejection("busy", NO_COMMIT_IN_TERM_TEXT);
    if (request.type === "trim") return this.#handleTrimRequest(request.firstEntry);
    const { replacesIndex, policy } = request;
    const firstEntry = this.#firstRetained(policy, clusterClock.agreedTimeMs());
    if (firstEntry === null)
      return immediateRejection(
        "busy",
        "the leader is still searching the log for expired entries",
      );
    const response = { type: "retained", firstEntry } as const;
    const current = log.state.summary.retention;
    if (replacesIndex === null) return { index: 0, response };
    const isRepeated = isSamePolicy(current.policy, policy);
    if (!isRepeated && current.index !== replacesIndex)
      return immediateRejection(
        "outdated",
        `another client changed the retention policy in the meantime, at index ${current.index}`,
      );
    const policyChange = isRepeated
      ? { index: current.index, response }
      : this.#append(RECORD_KIND.retention, encodeRetention(policy), response);
    if (policyChange.response.type === "rejected") return policyChange;
    // The operator has confirmed what is deleted, so this trim does not wait for a steady clock.
    const trim = this.#trimBefore(firstEntry);
    return { index: Math.max(policyChange.index, trim.index), response: trim.response };
  }

  /** Trims the entries that the retention policy no longer retains. Call once a second. */
  applyRetentionPolicy(nowMs: MonotonicMs): void {
    const { core, log, clusterClock } = this.#deps;
    const { index, policy } = log.state.summary.retention;
    this.#isDelayed = false;
    if (!this.#hasCommittedInTerm() || index > core.commitIndex) return;
    const steadyMs = clusterClock.steadyTimeMs(nowMs, policy.ageMs ?? 0);
    const firstByPolicy = this.#firstRetained(policy, clusterClock.agreedTimeMs());
    const firstEntry = steadyMs === null ? this.#firstRetained(policy, null) : firstByPolicy;
    if (firstEntry === null) return;
    this.#isDelayed = firstByPolicy !== null && firstByPolicy > firstEntry;
    this.#trimBefore(firstEntry);
  }

  /** Returns the time at which `tick` is next due, or Infinity if no search is in progress. */
  nextDeadlineMs(): MonotonicMs {
    return this.#searches.isBusy ? this.#nextStepMs : Infinity;
  }

  /** Continues the search for expired entries. */
  tick(nowMs: MonotonicMs): void {
    this.#nextStepMs = nowMs + STEP_INTERVAL_MS;
    this.#searches.step();
  }

  /** The diagnostics that explain why this leader is not trimming entries by age. */
  get diagnostics(): readonly Diagnostic[] {
    if (this.lacksAgreedTime) return [{ type: "clock skew" }];
    const { policy } = this.#deps.log.state.summary.retention;
    return this.#isDelayed ? [{ type: "retention delayed", policy }] : [];
  }

  /**
   * Whether the retention policy has an age limit that cannot be applied, because no quorum of the
   * voters agrees on the time.
   */
  get lacksAgreedTime(): boolean {
    const { log, clusterClock } = this.#deps;
    return (
      log.state.summary.retention.policy.ageMs !== null && clusterClock.agreedTimeMs() === null
    );
  }

  /**
   * Returns the first index that a retention policy retains, or null while the search for expired
   * entries is in progress. If `wallMs` is null, only the size limit applies.
   */
  #firstRetained(policy: RetentionPolicy, wallMs: WallMs | null): LogIndex | null {
    const firstEntry = this.#firstRetainedByPolicy(policy, wallMs);
    if (firstEntry === null) return null;
    const { log } = this.#deps;
    const needed = log.state.summary.stateMachines.rows.map((row) => lastIncludedIndexOf(row) + 1);
    return Math.max(Math.min(firstEntry, ...needed), log.firstReadableIndex);
  }

  #firstRetainedByPolicy(policy: RetentionPolicy, wallMs: WallMs | null): LogIndex | null {
    const { core, log } = this.#deps;
    const bySize = Math.max(
      firstRetainedBySegment(policy, log, core, null),
      log.firstReadableIndex,
    );
    if (policy.ageMs === null || wallMs === null) return bySize;
    const boundary = firstRetainedBySegment(policy, log, core, wallMs);
    const bySegments = this.#isWorthTrimming(boundary) ? this.#retainForConsumers(boundary) : 0;
    const byAge = this.#searches.firstUnexpired(Math.max(bySize, bySegments), policy.ageMs, wallMs);
    return byAge === null ? null : Math.max(bySize, byAge);
  }

  /**
   * Returns false if the segments before `firstEntry` contain only a few internal entries. Each
   * trim creates an entry and a segment that later expire too, so an idle log would never stop
   * writing.
   */
  #isWorthTrimming(firstEntry: LogIndex): boolean {
    const expired = this.#deps.log.closedSegments.filter(
      (segment) => segment.lastIndex < firstEntry,
    );
    return (
      expired.some(({ firstIndex, lastClientIndex }) => lastClientIndex >= firstIndex) ||
      expired.reduce((sum, { recordBytes }) => sum + recordBytes, 0) >= MIN_INTERNAL_TRIM_BYTES
    );
  }

  /**
   * Moves a trim point back so that it does not pass the saved offset of a consumer that has
   * already processed every client entry before that point. The consumer would otherwise fail at
   * its next start, although it has missed nothing.
   */
  #retainForConsumers(firstEntry: LogIndex): LogIndex {
    const { closedSegments } = this.#deps.log;
    const leases = this.#deps.log.state.leases;
    const last = closedSegments.find(({ lastIndex }) => lastIndex === firstEntry - 1);
    if (last === undefined) return firstEntry;
    const minOffset = Math.max(
      last.lastClientIndex,
      firstEntry - MAX_RECORDS_RETAINED_FOR_CONSUMER,
    );
    const offsets = [...leases.active].flatMap(({ offset }) => offset ?? []);
    return Math.min(
      firstEntry,
      ...offsets.filter((offset) => offset >= minOffset).map((offset) => offset + 1),
    );
  }

  #handleTrimRequest(firstEntry: LogIndex): PendingResponse {
    const { core, log } = this.#deps;
    if (firstEntry > core.commitIndex) {
      // Reject the index instead of lowering it to the commit index, because each retry of the
      // request would then trim more entries.
      const text = `cannot trim before index ${firstEntry} because the last committed index is ${core.commitIndex}`;
      return immediateRejection("bad request", text);
    }
    const needing = log.state.summary.stateMachines.rows.find(
      (row) => firstEntry > Math.max(lastIncludedIndexOf(row) + 1, log.firstReadableIndex),
    );
    if (needing !== undefined) {
      const text = `cannot trim before index ${firstEntry} because state machine "${needing.name}" needs the entries from index ${lastIncludedIndexOf(needing) + 1} on; write a snapshot of the state machine, or delete it`;
      return immediateRejection("bad request", text);
    }
    return this.#trimBefore(firstEntry);
  }

  /**
   * Appends a trim entry that deletes the entries before `firstEntry`, unless they are already
   * trimmed.
   */
  #trimBefore(firstEntry: LogIndex): PendingResponse {
    const { log } = this.#deps;
    const { trim } = log.state.summary;
    // A log that was restored from a backup may start later than its last trim entry specifies.
    const trimmedTo = Math.max(trim.firstEntry, log.firstReadableIndex);
    const response = { type: "retained", firstEntry: Math.max(firstEntry, trimmedTo) } as const;
    if (firstEntry <= trimmedTo) return { index: trim.index, response };
    return this.#append(RECORD_KIND.trim, encodeTrim(firstEntry), response);
  }

  #append(kind: RecordKind, payload: Uint8Array, response: Response): PendingResponse {
    const index = this.#deps.append(kind, payload);
    return index === null ? immediateRejection("busy") : { index, response };
  }

  /**
   * Reports whether this leader has committed an entry in its term, which also commits all entries
   * from earlier terms (§5.4.2).
   */
  #hasCommittedInTerm(): boolean {
    const { core } = this.#deps;
    return core.termAt(core.commitIndex) === core.term;
  }
}

/** The interval between two steps of a search for expired entries. */
const STEP_INTERVAL_MS = 2;
/** The maximum number of expired internal records that are retained for an idle consumer. */
const MAX_RECORDS_RETAINED_FOR_CONSUMER = 10_000;
/** The minimum size of expired internal records that justifies a trim by itself. */
const MIN_INTERNAL_TRIM_BYTES = 65_536;
const NO_COMMIT_IN_TERM_TEXT = "the new leader has not yet committed an entry in its term";

/**
 * Returns the first index that a retention policy retains if only whole segments are deleted.
 *
 * Segments are deleted oldest first. A segment is deleted if the remaining records still reach the
 * size limit, or if all its records are older than the age limit. Only committed entries are
 * deleted. The last committed entry is retained, unless its segment is too old and still stores
 * trimmed entries.
 *
 * @param wallMs - The current time, or null to ignore the age limit.
 */
export function firstRetainedBySegment(
  { bytes, ageMs }: RetentionPolicy,
  {
    closedSegments,
    recordBytes,
    state: { summary },
  }: Pick<LogStore, "closedSegments" | "recordBytes"> & {
    readonly state: { readonly summary: Pick<LogStore["state"]["summary"], "trim"> };
  },
  { commitIndex }: Pick<Core, "commitIndex">,
  wallMs: WallMs | null,
): LogIndex {
  let { firstEntry } = summary.trim;
  let remainingBytes = recordBytes;
  for (const { firstIndex, lastIndex, recordBytes: segmentBytes, newestTimeMs } of closedSegments) {
    remainingBytes -= segmentBytes;
    if (lastIndex < firstEntry) continue;
    const isOverSizeLimit = bytes !== null && remainingBytes >= bytes;
    const isTooOld = ageMs !== null && wallMs !== null && newestTimeMs + ageMs < wallMs;
    const mayBeLast = isTooOld && firstIndex < summary.trim.firstEntry;
    const lastDeletable = mayBeLast ? commitIndex : commitIndex - 1;
    if (lastIndex > lastDeletable || !(isOverSizeLimit || isTooOld)) break;
    firstEntry = lastIndex + 1;
  }
  return firstEntry;
}

function isSamePolicy(a: RetentionPolicy, b: RetentionPolicy): boolean {
  return a.bytes === b.bytes && a.ageMs === b.ageMs;
}
