/**
 * Decides on the leader when to trim the log, that is, to delete its oldest entries (§7).
 *
 *     raft retention 30GB --> retention entry --> checked once a second --+
 *     raft trim --before 5000 --------------------------------------------+--> trim entry
 *
 * The retention policy is itself an entry, so new members and later leaders follow it too. To trim,
 * `LogTrimmer` appends a trim entry with the first index to retain. Each member deletes its own
 * segments once that entry is committed and durable (storage/log/writer.ts).
 *
 * Unless the policy has a size limit, the default size limit applies too. It deletes no user entry,
 * so it leads to a cleaning (log-cleaner.ts) instead of a trim.
 *
 * Neither deletes an entry that a new replica of a state machine needs, that is, an entry after the
 * lowest S in the table at the end of the log. If that keeps the log above its limits for too long,
 * the leader asks the replicas for a snapshot, and then warns the operator.
 */

import { assert } from "../../base/assert.ts";
import { buggify } from "../../base/buggify.ts";
import type { RetentionPolicy, LogIndex, MonotonicMs, Term, WallMs } from "../../base/types.ts";
import type { Diagnostic } from "../../diagnostics/diagnostics.ts";
import {
  formatTrimBlocked,
  type RetainingStateMachine,
} from "../../diagnostics/request-failures.ts";
import { encodeRetention, encodeTrim } from "../../protocol/control-command.ts";
import { RECORD_KIND, type RecordKind } from "../../protocol/record.ts";
import type { RetentionRequest } from "../../protocol/requests.ts";
import type { Response } from "../../protocol/responses.ts";
import {
  incompleteReasonOf,
  lastIncludedIndexOf,
  type StateMachineRow,
} from "../../protocol/state-machines.ts";
import type { Core } from "../../raft/core.ts";
import type { TrimState } from "../../state/retention.ts";
import type { LogStore } from "../../storage/log/store.ts";
import type { ClosedSegment } from "../../storage/types.ts";
import type { ClusterClock } from "./cluster-clock.ts";
import { AgeLimitSearches } from "./age-limit-search.ts";
import { type PendingResponse, immediateRejection } from "./internal-entries.ts";
import { LogCleaner, type LogCleanerDependencies } from "./log-cleaner.ts";
import { retainedBytesOf } from "./state-machine-manager.ts";
import {
  defaultLimitBytes,
  isCleaningUrgent,
  isSnapshotOverdue,
  isWorthCleaning,
  MIN_CLEANING_FACTOR,
  oldestStateMachine,
  snapshotGraceMs,
  snapshotHeadroomBytes,
  wouldSnapshotsShrinkLog,
} from "./state-machine-space.ts";
import { lastClientIndexNear, UserEntrySearches } from "./user-entry-search.ts";

/** The dependencies of `LogTrimmer`. */
export interface LogTrimmerDependencies extends LogCleanerDependencies {
  readonly clusterClock: Pick<ClusterClock, "agreedTimeMs" | "steadyTimeMs">;
}

/** The leader's request for a new snapshot of one state machine. */
interface SnapshotDemand {
  readonly id: LogIndex;
  /** The state machine's S. A snapshot with a higher S satisfies the request. */
  readonly lastIncludedIndex: LogIndex;
  /** The term in which this leader made the request. */
  readonly term: Term;
  readonly sinceMs: MonotonicMs;
  /**
   * Whether the leader has waited for `snapshotGraceMs` without getting the snapshot that it needs
   * in order to trim the log.
   */
  readonly isIgnored: boolean;
}

/** Appends trim entries on request or as the retention policy requires. Only the leader uses it. */
export class LogTrimmer {
  readonly #deps: LogTrimmerDependencies;
  readonly #searches: AgeLimitSearches;
  readonly #userEntrySearches: UserEntrySearches;
  readonly #cleaner: LogCleaner;
  #nextStepMs: MonotonicMs = 0;
  /** Whether the trimming of expired entries is delayed because the clock was set recently. */
  #isDelayed = false;
  #demand: SnapshotDemand | null = null;

  constructor(deps: LogTrimmerDependencies) {
    this.#deps = deps;
    this.#searches = new AgeLimitSearches(deps.log);
    this.#userEntrySearches = new UserEntrySearches(deps.log);
    this.#cleaner = new LogCleaner(deps);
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
    const firstByPolicy = this.#firstRetained(policy, clusterClock.agreedTimeMs());
    if (firstByPolicy === null)
      return immediateRejection(
        "busy",
        "the leader is still searching the log for expired entries",
      );
    const firstEntry = this.#stopAtStateMachines(firstByPolicy);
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

  /**
   * Trims the entries that the retention policy no longer retains, and starts a cleaning if the
   * default size limit requires one. Call once a second.
   */
  applyRetentionPolicy(nowMs: MonotonicMs): void {
    const { core, log, clusterClock } = this.#deps;
    const { index, policy } = log.state.summary.retention;
    this.#isDelayed = false;
    if (!this.#hasCommittedInTerm() || index > core.commitIndex) return;
    const steadyMs = clusterClock.steadyTimeMs(nowMs, policy.ageMs ?? 0);
    const firstByPolicy = this.#firstRetained(policy, clusterClock.agreedTimeMs());
    const firstEntry = steadyMs === null ? this.#firstRetained(policy, null) : firstByPolicy;
    if (firstEntry === null) return;
    const firstAllowed = this.#stopAtStateMachines(firstEntry);
    this.#isDelayed =
      firstByPolicy !== null && this.#stopAtStateMachines(firstByPolicy) > firstAllowed;
    const isEarly = buggify("early cleaning");
    const firstByDefault = this.#planCleaning(Infinity, isEarly)?.before ?? 0;
    this.#updateDemand(Math.max(firstEntry, firstByDefault), steadyMs, nowMs);
    this.#trimBefore(firstAllowed);
    const plan =
      firstByDefault > 0
        ? this.#planCleaning(this.#stopAtStateMachines(firstByDefault), isEarly)
        : null;
    if (plan !== null) this.#cleaner.maybeStart(plan.before, plan.copyBytes);
  }

  /** The size above which the log is cleaned, in bytes, or null if the policy has a size limit. */
  get defaultLimitBytes(): number | null {
    const { log, diskQuorum } = this.#deps;
    if (log.state.summary.retention.policy.bytes !== null) return null;
    return defaultLimitBytes(log, diskQuorum.availableBytes());
  }

  /** The size that the log can reach before the leader trims or cleans it, in bytes. */
  get sizeLimitBytes(): number {
    const { bytes } = this.#deps.log.state.summary.retention.policy;
    return bytes ?? Math.ceil(this.defaultLimitBytes! + MIN_CLEANING_FACTOR * this.#userBytes());
  }

  /** Returns the size of the user entries in the closed segments and in the copies. */
  #userBytes(): number {
    const { closedSegments, copiedBytes } = this.#deps.log;
    return closedSegments.reduce((sum, { clientBytes }) => sum + clientBytes, copiedBytes);
  }

  /**
   * Returns the end of the segments that exceed the default size limit, and the size of the user
   * entries before it. Returns null if there are no such segments, or if cleaning them gains
   * little.
   *
   * @param limit - The highest index at which the cleaned range may end.
   * @param isEarly - True in a simulation that ignores the size limit and the gain.
   */
  #planCleaning(
    limit: LogIndex,
    isEarly: boolean,
  ): { readonly before: LogIndex; readonly copyBytes: number } | null {
    const { core, log, diskQuorum } = this.#deps;
    const { defaultLimitBytes: limitBytes } = this;
    if (limitBytes === null && !isEarly) return null;
    const spareBytes = diskQuorum.availableBytes() - snapshotHeadroomBytes(log);
    // On a disk that user entries are filling, the newest commands must make room too.
    const bytes = isEarly || isCleaningUrgent(this.#userBytes(), spareBytes) ? 0 : limitBytes;
    const end = Math.min(firstRetainedBySegment({ bytes, ageMs: null }, log, core, null), limit);
    const old = log.closedSegments.filter(({ lastIndex }) => lastIndex < end);
    const before = (old.at(-1)?.lastIndex ?? 0) + 1;
    if (before <= log.firstReadableIndex) return null;
    let [freedBytes, copyBytes] = [0, log.copiedBytes];
    for (const { recordBytes, clientBytes, lastClientIndex } of old) {
      freedBytes += recordBytes;
      if (lastClientIndex >= log.firstReadableIndex) copyBytes += clientBytes;
    }
    return isEarly || isWorthCleaning(freedBytes, copyBytes, spareBytes)
      ? { before, copyBytes }
      : null;
  }

  /** The ID of the state machine from whose replicas the leader needs a snapshot now, or null. */
  get snapshotNeededId(): LogIndex | null {
    return this.#demandedRow()?.id ?? null;
  }

  /**
   * Decides whether to ask for a snapshot. Only the oldest state machine is asked, because no other
   * snapshot lets the log be trimmed, and each one uses up headroom.
   *
   * @param firstByPolicy - The first index that the limits would retain without state machines.
   * @param wallMs - The current time, or null if the leader does not trust its clock.
   */
  #updateDemand(firstByPolicy: LogIndex, wallMs: WallMs | null, nowMs: MonotonicMs): void {
    const { core, log } = this.#deps;
    const row = oldestStateMachine(log.state.summary.stateMachines);
    const sinceMs = (this.#demandedRow() === row ? this.#demand?.sinceMs : null) ?? nowMs;
    this.#demand = null;
    if (row === undefined || firstByPolicy <= this.#firstNeededBy(row)) return;
    if (!this.#isSnapshotUrgent(row, wallMs)) return;
    const isIgnored = nowMs - sinceMs >= snapshotGraceMs(log.recordBytes);
    const lastIncludedIndex = lastIncludedIndexOf(row);
    this.#demand = { id: row.id, lastIncludedIndex, term: core.term, sinceMs, isIgnored };
  }

  /**
   * Reports whether a state machine that keeps the log above its policy should not wait for its
   * next regular snapshot. Between two snapshots, it is normal for the log to exceed a size limit.
   */
  #isSnapshotUrgent(row: StateMachineRow, wallMs: WallMs | null): boolean {
    const { log, diskQuorum } = this.#deps;
    const { ageMs } = log.state.summary.retention.policy;
    if (ageMs !== null && wallMs !== null && (row.snapshot?.timeMs ?? 0) + ageMs < wallMs)
      return true;
    if (isSnapshotOverdue(row, log) || describeRetainer(row, log).isIncomplete) return true;
    const isSpaceLow =
      diskQuorum.availableBytes() <= 2 * (snapshotHeadroomBytes(log) + log.copiedBytes);
    return isSpaceLow && wouldSnapshotsShrinkLog(row, log);
  }

  /** Returns the row of the state machine that has not yet satisfied this leader's request. */
  #demandedRow(): StateMachineRow | undefined {
    const { core, log } = this.#deps;
    const demand = this.#demand;
    if (demand?.term !== core.term) return undefined;
    return log.state.summary.stateMachines.rows.find(
      (row) => row.id === demand.id && lastIncludedIndexOf(row) === demand.lastIncludedIndex,
    );
  }

  /** Returns the time at which `tick` is next due, or Infinity if no work is in progress. */
  nextDeadlineMs(): MonotonicMs {
    const isBusy = this.#searches.isBusy || this.#userEntrySearches.isBusy || this.#cleaner.isBusy;
    return isBusy ? this.#nextStepMs : Infinity;
  }

  /** Continues the searches in the log, and the cleaning. */
  tick(nowMs: MonotonicMs): void {
    this.#nextStepMs = nowMs + STEP_INTERVAL_MS;
    this.#searches.step();
    this.#userEntrySearches.step();
    this.#cleaner.step();
  }

  /** The diagnostics that explain why this leader is not trimming the log. */
  get diagnostics(): readonly Diagnostic[] {
    return [...this.#diagnoseClocks(), ...this.#diagnoseStateMachines()];
  }

  #diagnoseStateMachines(): readonly Diagnostic[] {
    const { log } = this.#deps;
    const row = this.#demandedRow();
    if (row === undefined) return [];
    const stateMachine = describeRetainer(row, log);
    const isStuck = stateMachine.isIncomplete || this.#demand?.isIgnored === true;
    return isStuck ? [{ type: "retention blocked", stateMachine }] : [];
  }

  #diagnoseClocks(): readonly Diagnostic[] {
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
   * entries is in progress. If `wallMs` is null, only the size limit applies. The result does not
   * take into account what state machines need.
   */
  #firstRetained(policy: RetentionPolicy, wallMs: WallMs | null): LogIndex | null {
    const { core, log } = this.#deps;
    const bySize = Math.max(this.#firstRetainedBySize(policy), log.firstRetainedIndex);
    if (policy.ageMs === null || wallMs === null) return bySize;
    const boundary = firstRetainedBySegment(policy, log, core, wallMs);
    const bySegments = this.#isWorthTrimming(boundary) ? boundary : 0;
    const expired = this.#searches.findExpired(Math.max(bySize, bySegments), policy.ageMs, wallMs);
    if (expired === null) return null;
    return Math.max(bySize, expired.afterUserEntries, expired.afterCommands);
  }

  /**
   * Returns the first index that the size limit of a policy retains. The copies of a cleaning hold
   * the oldest entries, so they go first, although the log stores them after newer entries.
   */
  #firstRetainedBySize(policy: RetentionPolicy): LogIndex {
    const { core, log } = this.#deps;
    const share = (log.recordBytes - (policy.bytes ?? Infinity)) / log.state.summary.cleaning.bytes;
    if (log.firstRetainedIndex === log.firstReadableIndex || share >= 1)
      return firstRetainedBySegment(policy, log, core, null);
    const list = log.copies.list ?? [];
    return list[Math.floor(share * list.length)]?.firstIndex ?? 0;
  }

  /** Moves a trim point back so that no state machine loses an entry that it needs. */
  #stopAtStateMachines(firstEntry: LogIndex): LogIndex {
    const { log } = this.#deps;
    const row = oldestStateMachine(log.state.summary.stateMachines);
    if (row === undefined || firstEntry <= this.#firstNeededBy(row)) return firstEntry;
    const firstNeeded = this.#firstNeededBy(row);
    if (lastClientIndexNear(firstNeeded, log) < firstNeeded) return firstNeeded;
    // Stop at the end of a segment, where the log knows whether a backup misses
    // anything. This costs no disk space, because only whole segments are deleted.
    const last = log.closedSegments.findLast(({ lastIndex }) => lastIndex < firstNeeded);
    return Math.max((last?.lastIndex ?? 0) + 1, log.firstReadableIndex);
  }

  /** Returns S + 1, or the start of the log if the state machine is incomplete. */
  #firstNeededBy(row: StateMachineRow): LogIndex {
    return Math.max(lastIncludedIndexOf(row) + 1, this.#deps.log.firstReadableIndex);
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

  #handleTrimRequest(firstEntry: LogIndex): PendingResponse {
    const { core, log } = this.#deps;
    if (firstEntry > core.commitIndex) {
      // Reject the index instead of lowering it to the commit index, because each retry of the
      // request would then trim more entries.
      const text = `cannot trim before index ${firstEntry} because the last committed index is ${core.commitIndex}`;
      return immediateRejection("bad request", text);
    }
    const row = oldestStateMachine(log.state.summary.stateMachines);
    if (row !== undefined && firstEntry > this.#firstNeededBy(row))
      return immediateRejection(
        "bad request",
        formatTrimBlocked(firstEntry, describeRetainer(row, log)).replaceAll("\n", ". "),
      );
    const lastClientIndex = this.#userEntrySearches.findLastBefore(firstEntry);
    return lastClientIndex === null
      ? immediateRejection("busy", "the leader is still reading the entries that the trim deletes")
      : this.#trimBefore(firstEntry, lastClientIndex);
  }

  /**
   * Appends a trim entry that deletes the entries before `firstEntry`, unless they are already
   * trimmed.
   *
   * @param lastClientIndex - An upper bound for the last user entry that the trim deletes.
   */
  #trimBefore(
    firstEntry: LogIndex,
    lastClientIndex = Math.min(lastClientIndexNear(firstEntry, this.#deps.log), firstEntry - 1),
  ): PendingResponse {
    const { log } = this.#deps;
    const { trim } = log.state.summary;
    // A log that was restored from a backup may start later than its last trim entry specifies.
    const trimmedTo = Math.max(trim.firstEntry, log.firstRetainedIndex);
    const response = { type: "retained", firstEntry: Math.max(firstEntry, trimmedTo) } as const;
    if (firstEntry <= trimmedTo) return { index: trim.index, response };
    const row = oldestStateMachine(log.state.summary.stateMachines);
    assert(
      row === undefined || firstEntry <= this.#firstNeededBy(row),
      `a trim before index ${firstEntry} would delete entries that a state machine needs`,
    );
    return this.#append(RECORD_KIND.trim, encodeTrim(firstEntry, lastClientIndex), response);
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
  }: Pick<LogStore, "recordBytes"> & {
    readonly closedSegments: readonly Omit<ClosedSegment, "lastChecksum" | "clientBytes">[];
    readonly state: { readonly summary: { readonly trim: Pick<TrimState, "firstEntry"> } };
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

/** Describes the part of the log that a state machine keeps from being trimmed. */
export function describeRetainer(row: StateMachineRow, log: LogStore): RetainingStateMachine {
  return {
    name: row.name,
    firstIndex: lastIncludedIndexOf(row) + 1,
    retainedBytes: retainedBytesOf(row, log),
    isIncomplete: incompleteReasonOf(row, log.firstReadableIndex) !== null,
  };
}

function isSamePolicy(a: RetentionPolicy, b: RetentionPolicy): boolean {
  return a.bytes === b.bytes && a.ageMs === b.ageMs;
}
