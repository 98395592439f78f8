/**
 * Asks the leader's store service for a snapshot if the store keeps the log above its limits for
 * too long, and warns the operator if none arrives.
 */

import type { LogIndex, MonotonicMs, Term, WallMs } from "../../base/types.ts";
import type { Diagnostic } from "../../diagnostics/diagnostics.ts";
import { incompleteReasonOf, lastIncludedIndexOf } from "../../formats/store-log.ts";
import type { LogCleanerDependencies } from "./log-cleaner.ts";
import {
  isSnapshotOverdue,
  snapshotTimeoutMs,
  snapshotHeadroomBytes,
  storeRetentionOf,
  wouldSnapshotShrinkLog,
} from "./store-space.ts";
import { firstNeededByStore } from "./trim-points.ts";

type Dependencies = Pick<LogCleanerDependencies, "core" | "log" | "diskQuorum">;

interface Demand {
  /** The store's S at the time. A snapshot with a higher S satisfies the demand. */
  readonly lastIncludedIndex: LogIndex;
  /** The term in which this leader made the demand. */
  readonly term: Term;
  readonly sinceMs: MonotonicMs;
  /** Whether the leader has waited for `snapshotTimeoutMs` without getting the snapshot. */
  readonly isIgnored: boolean;
}

/** The leader's demand for a new snapshot of the store, if it has one. */
export class SnapshotDemand {
  readonly #deps: Dependencies;
  #demand: Demand | null = null;

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /** Whether this leader has asked for a snapshot, and has not got it yet. */
  get isOpen(): boolean {
    const { core, log } = this.#deps;
    return (
      this.#demand?.term === core.term &&
      this.#demand.lastIncludedIndex === lastIncludedIndexOf(log.state.summary.store)
    );
  }

  /** The warning that no snapshot has come in time, or that none can come. */
  get diagnostics(): readonly Diagnostic[] {
    const store = this.isOpen ? storeRetentionOf(this.#deps.log) : null;
    const isStuck = store !== null && (store.isIncomplete || this.#demand!.isIgnored);
    return isStuck ? [{ type: "retention blocked", store }] : [];
  }

  /**
   * Makes, keeps or withdraws the demand.
   *
   * @param firstByLimits - The first index that the limits would retain without the store.
   * @param wallMs - The current time, or null if the leader does not trust its clock.
   */
  update(firstByLimits: LogIndex, wallMs: WallMs | null, nowMs: MonotonicMs): void {
    const { core, log } = this.#deps;
    const sinceMs = this.isOpen ? this.#demand!.sinceMs : nowMs;
    this.#demand = null;
    if (firstByLimits <= firstNeededByStore(log) || !this.#isUrgent(wallMs)) return;
    const isIgnored = nowMs - sinceMs >= snapshotTimeoutMs(log.recordBytes);
    const lastIncludedIndex = lastIncludedIndexOf(log.state.summary.store);
    this.#demand = { lastIncludedIndex, term: core.term, sinceMs, isIgnored };
  }

  /**
   * Reports whether a store that keeps the log above its limits should not wait for its next
   * regular snapshot. Between two snapshots, it is normal for the log to exceed a size limit.
   */
  #isUrgent(wallMs: WallMs | null): boolean {
    const { log, diskQuorum } = this.#deps;
    const { store, retention } = log.state.summary;
    const { ageMs } = retention.policy;
    const snapshotMs = (store.snapshot ?? store.clear)?.timeMs ?? 0;
    if (ageMs !== null && wallMs !== null && snapshotMs + ageMs < wallMs) return true;
    if (isSnapshotOverdue(log) || incompleteReasonOf(store, log.firstReadableIndex) !== null)
      return true;
    const isSpaceLow =
      diskQuorum.availableBytes() <= 2 * (snapshotHeadroomBytes(log) + log.copiedBytes);
    return isSpaceLow && wouldSnapshotShrinkLog(log);
  }
}
