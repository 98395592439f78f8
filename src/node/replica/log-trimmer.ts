/** What is kept of the log. An operator types a rule once; it is a record, so every later leader
 *  obeys it, and newcomers too. What it no longer keeps a leader lets go by another record, which
 *  names the first entry that stays.
 *
 *      retention 30GB ──> rule, committed ──once a second: anything too large or too old?─┐
 *      trim --before 5000 ────────────────────────────────────────────────────────────────┴─> trim
 */

import type { RetentionPolicy, LogIndex, MonotonicMs, WallMs } from "../../base/types.ts";
import type { Fact } from "../../diagnostics/diagnostics.ts";
import { encodeRetention, encodeTrim } from "../../protocol/control-command.ts";
import { RECORD_KIND, type RecordKind } from "../../protocol/record.ts";
import type { RetentionRequest } from "../../protocol/requests.ts";
import type { Response } from "../../protocol/responses.ts";
import type { Core } from "../../raft/core.ts";
import type { LogStore } from "../../storage/log/store.ts";
import type { ClusterClock } from "./cluster-clock.ts";
import { ExpirySearches } from "./age-limit-search.ts";
import { type Pending, refusal, type AppendInternal } from "./internal-entries.ts";

/** The dependencies of `Keeping`. */
export interface KeepingDependencies {
  readonly core: Pick<Core, "term" | "commitIndex" | "termAt">;
  readonly log: LogStore;
  readonly clusterClock: Pick<ClusterClock, "agreedTimeMs" | "steadyTimeMs">;
  readonly append: AppendInternal;
}

/** All of it is for the leader to ask. */
export class Keeping {
  readonly #deps: KeepingDependencies;
  readonly #searches: ExpirySearches;
  #stepAtMs: MonotonicMs = 0;
  /** Whether expired entries wait until the clock has been steady for long enough. */
  #isDelayed = false;

  constructor(deps: KeepingDependencies) {
    this.#deps = deps;
    this.#searches = new ExpirySearches(deps.log);
  }

  /** An operator's wish. A copy of an earlier one is answered as that one is. */
  offer(request: RetentionRequest): Pending {
    const { log, clusterClock } = this.#deps;
    // Until then nobody knows which of the inherited records stay.
    if (!this.#isSettled()) return refusal("busy", UNSETTLED);
    if (request.type === "trim") return this.#offerTrim(request.firstEntry);
    const { replacesIndex: after, policy: rule } = request;
    const firstEntry = this.#firstRetained(rule, clusterClock.agreedTimeMs());
    if (firstEntry === null)
      return refusal("busy", "the leader is still searching the log for expired entries");
    const response = { type: "retained", firstEntry } as const;
    const before = log.state.summary.retention;
    if (after === null) return { index: 0, response };
    const isRepeated = isSame(before.policy, rule);
    if (!isRepeated && before.index !== after)
      return refusal(
        "outdated",
        `another client changed the retention policy in the meantime, at index ${before.index}`,
      );
    const policy = isRepeated
      ? { index: before.index, response }
      : this.#append(RECORD_KIND.retention, encodeRetention(rule), response);
    if (policy.response.type === "rejected") return policy;
    // The operator has confirmed what is deleted, so this trim does not wait for a steady clock.
    const trim = this.#letGo(firstEntry);
    return { index: Math.max(policy.index, trim.index), response: trim.response };
  }

  /** Lets go of what the rule no longer keeps. Call once a second. */
  look(nowMs: MonotonicMs): void {
    const { core, log, clusterClock } = this.#deps;
    const { index, policy: rule } = log.state.summary.retention;
    this.#isDelayed = false;
    if (!this.#isSettled() || index > core.commitIndex) return;
    const steadyMs = clusterClock.steadyTimeMs(nowMs, rule.ageMs ?? 0);
    const due = this.#firstRetained(rule, clusterClock.agreedTimeMs());
    const firstEntry = steadyMs === null ? this.#firstRetained(rule, null) : due;
    if (firstEntry === null) return;
    this.#isDelayed = due !== null && due > firstEntry;
    this.#letGo(firstEntry);
  }

  /** Returns when `tick` is due. */
  nextDeadlineMs(): MonotonicMs {
    return this.#searches.isBusy ? this.#stepAtMs : Infinity;
  }

  /** Continues the search for expired entries. */
  tick(nowMs: MonotonicMs): void {
    this.#stepAtMs = nowMs + STEP_INTERVAL_MS;
    this.#searches.step();
  }

  /** The reasons why this leader does not delete entries by age. */
  get facts(): readonly Fact[] {
    if (this.isTimeless) return [{ type: "clocks apart" }];
    const { policy: rule } = this.#deps.log.state.summary.retention;
    return this.#isDelayed ? [{ type: "retention delayed", policy: rule }] : [];
  }

  /** True while entries should go by their age, and do not, for nobody knows what time it is. */
  get isTimeless(): boolean {
    const { log, clusterClock } = this.#deps;
    return (
      log.state.summary.retention.policy.ageMs !== null && clusterClock.agreedTimeMs() === null
    );
  }

  /** Returns the first index that a policy retains, or null while that is being determined. If
   *  `wallMs` is null, only the size limit applies. */
  #firstRetained(rule: RetentionPolicy, wallMs: WallMs | null): LogIndex | null {
    const { core, log } = this.#deps;
    const bySize = Math.max(firstKept(rule, log, core, null), log.firstEntry);
    if (rule.ageMs === null || wallMs === null) return bySize;
    const boundary = firstKept(rule, log, core, wallMs);
    const bySegments = this.#isWorthTrimming(boundary) ? this.#retainForConsumers(boundary) : 0;
    const byAge = this.#searches.firstUnexpired(Math.max(bySize, bySegments), rule.ageMs, wallMs);
    return byAge === null ? null : Math.max(bySize, byAge);
  }

  /** Returns false if the segments before an index store only a few internal records. Deleting
   *  them takes a trim record and a segment that expire in turn, so an idle log would never stop
   *  writing. */
  #isWorthTrimming(firstEntry: LogIndex): boolean {
    const expired = this.#deps.log.closedSegments.filter((one) => one.lastIndex < firstEntry);
    return (
      expired.some(({ firstIndex, lastClientIndex }) => lastClientIndex >= firstIndex) ||
      expired.reduce((sum, { recordBytes }) => sum + recordBytes, 0) >= INTERNAL_TRIM_BYTES_MIN
    );
  }

  /** Lowers a segment boundary to the offset of any consumer that has processed every user entry
   *  before it. That consumer would otherwise fail at its next start, having missed nothing. */
  #retainForConsumers(firstEntry: LogIndex): LogIndex {
    const { closedSegments } = this.#deps.log;
    const names = this.#deps.log.state.leases;
    const last = closedSegments.find(({ lastIndex }) => lastIndex === firstEntry - 1);
    if (last === undefined) return firstEntry;
    const offsetMin = Math.max(last.lastClientIndex, firstEntry - CONSUMER_RETAINED_RECORDS_MAX);
    const offsets = [...names.active].flatMap(({ offset: position }) => position ?? []);
    return Math.min(
      firstEntry,
      ...offsets.filter((offset) => offset >= offsetMin).map((at) => at + 1),
    );
  }

  #offerTrim(firstEntry: LogIndex): Pending {
    const { core } = this.#deps;
    if (firstEntry > core.commitIndex) {
      // Lowered instead, it would let go more with each copy.
      const text = `cannot trim before index ${firstEntry} because the last committed index is ${core.commitIndex}`;
      return refusal("bad request", text);
    }
    return this.#letGo(firstEntry);
  }

  #letGo(firstEntry: LogIndex): Pending {
    const { log } = this.#deps;
    const { trim } = log.state.summary;
    // A restored log may begin later than any of its trim records says.
    const trimmedTo = Math.max(trim.firstEntry, log.firstEntry);
    const response = { type: "retained", firstEntry: Math.max(firstEntry, trimmedTo) } as const;
    if (firstEntry <= trimmedTo) return { index: trim.index, response };
    return this.#append(RECORD_KIND.trim, encodeTrim(firstEntry), response);
  }

  #append(kind: RecordKind, payload: Uint8Array, response: Response): Pending {
    const index = this.#deps.append(kind, payload);
    return index === null ? refusal("busy") : { index, response };
  }

  /** Everything that this leader inherited is committed. */
  #isSettled(): boolean {
    const { core } = this.#deps;
    return core.termAt(core.commitIndex) === core.term;
  }
}

/** The interval between two steps of a search for expired entries. */
const STEP_INTERVAL_MS = 2;
/** The maximum number of expired internal records that are retained for an idle consumer. */
const CONSUMER_RETAINED_RECORDS_MAX = 10_000;
/** The minimum size of expired internal records that justifies a trim by itself. */
const INTERNAL_TRIM_BYTES_MIN = 65_536;
const UNSETTLED = "the new leader has not yet committed an entry in its term";

/** The first entry that a rule keeps. Whole segments go, the oldest first: while so many bytes of
 *  records are left without them, or while all in them is too old. What goes is committed, and one
 *  entry that is stays, unless the segment still stores deleted entries. If `wallMs` is null, the
 *  age limit is ignored. */
export function firstKept(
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
  let leftBytes = recordBytes;
  for (const { firstIndex, lastIndex, recordBytes: segmentBytes, newestTimeMs } of closedSegments) {
    leftBytes -= segmentBytes;
    if (lastIndex < firstEntry) continue;
    const isTooMuch = bytes !== null && leftBytes >= bytes;
    const isTooOld = ageMs !== null && wallMs !== null && newestTimeMs + ageMs < wallMs;
    const mayBeLast = isTooOld && firstIndex < summary.trim.firstEntry;
    const lastDeletable = mayBeLast ? commitIndex : commitIndex - 1;
    if (lastIndex > lastDeletable || !(isTooMuch || isTooOld)) break;
    firstEntry = lastIndex + 1;
  }
  return firstEntry;
}

function isSame(one: RetentionPolicy, other: RetentionPolicy): boolean {
  return one.bytes === other.bytes && one.ageMs === other.ageMs;
}
