/**
 * The state that every node computes from its log: terms, configurations, client sessions, the
 * retention policy, the start of the key-value store and the revoked certificates.
 *
 * Unlike the state machine of the paper (§5.3), this state is updated when an entry is appended,
 * not when it commits, and it is rolled back if the entry is truncated. README.md explains why.
 */

import { assert } from "../../base/assert.ts";
import { buggify } from "../../base/buggify.ts";
import { partitionPoint } from "../../base/lists.ts";
import type { LogIndex } from "../../base/types.ts";
import { type ControlCommand, readControlCommand } from "../../formats/control-command.ts";
import { isSessionKind, type RecordHeader, recordHeadersOf } from "../../formats/record.ts";
import type { Configuration, TermRun } from "../../raft/types.ts";
import { EvictedRequests } from "./evicted-requests.ts";
import { type ClientSession, MAX_SESSIONS, SessionTable } from "./session-table.ts";
import { type AppliedRecord, copySummary, type LogSummary, summarizeRecord } from "./summary.ts";

/**
 * The number of undo records of committed, durable entries to accumulate before they are dropped
 * together, which is faster than dropping them one by one.
 */
const MAX_SETTLED_RECORDS = 1_024;

/** The replicated state at one point in the log, as stored in a segment header (§7). */
export interface StateSnapshot {
  readonly summary: LogSummary;
  /** The terms that started since the previous snapshot, oldest first. */
  readonly termRuns: readonly TermRun[];
  /**
   * The configuration that was active at the previous snapshot, followed by the configurations that
   * were appended since then. Never empty.
   */
  readonly configurations: readonly Configuration[];
  /** The encoded session table, with `SESSION_ROW_BYTES` per client. */
  readonly sessions: Uint8Array;
}

/**
 * The replicated state after the last entry of a log, including uncommitted entries.
 *
 * An entry is "settled" once it is both committed and durable on this node. For every later entry,
 * this class retains the information needed to undo it.
 */
export class ReplicatedState {
  /** The index at which each term starts, oldest first. Covers only the entries that are stored. */
  readonly termRuns: TermRun[] = [];
  /**
   * The configuration that was active before the first stored entry, followed by every later
   * configuration. Never empty. The last configuration applies even if it is uncommitted (§6).
   */
  readonly configurations: Configuration[] = [];
  /** The fixed-size part of the state, such as the retention policy and the size of the log. */
  summary: LogSummary;
  /** The last append of each client, for duplicate detection. */
  readonly sessions: SessionTable;
  /** The chosen request IDs that `sessions` has evicted. They can differ between nodes. */
  readonly evictedRequests: EvictedRequests;
  /** The first index that was applied to this object. Earlier entries came with the snapshot. */
  firstAppliedIndex: LogIndex = Number.MAX_SAFE_INTEGER;
  /** The recently applied records, oldest first. */
  private applied: AppliedRecord[] = [];
  /** The position in `applied` of the first record that can still be rolled back. */
  private firstUnsettled = 0;
  /** The summary before the first record in `applied`. */
  private baseSummary: LogSummary;

  constructor(snapshot: StateSnapshot, maxSessions = MAX_SESSIONS) {
    this.sessions = new SessionTable(maxSessions);
    this.sessions.load(snapshot.sessions);
    // A table with free rows has evicted nothing, although a restore may have set `evictedUpTo`.
    const missingUpTo = this.sessions.size < maxSessions ? 0 : snapshot.summary.evictedUpTo;
    this.evictedRequests = new EvictedRequests(missingUpTo, snapshot.summary.newestTimeMs);
    this.summary = snapshot.summary;
    this.baseSummary = snapshot.summary;
    this.termRuns.push(...snapshot.termRuns);
    this.configurations.push(...snapshot.configurations);
  }

  /**
   * Updates the state for a record that has just been appended to the log.
   *
   * @param command - The decoded payload of an internal entry, or `NO_COMMAND` for other records.
   */
  apply(header: RecordHeader, command: ControlCommand): void {
    this.firstAppliedIndex = Math.min(this.firstAppliedIndex, header.firstIndex);
    if (this.termRuns.at(-1)?.term !== header.term) {
      this.termRuns.push({ firstIndex: header.firstIndex, term: header.term });
    }
    const { members } = command;
    if (members !== undefined) this.configurations.push({ index: header.firstIndex, members });
    const lastSequence = header.firstSequence + header.count - 1;
    const sessionUndo = isSessionKind(header.kind)
      ? this.sessions.recordAppend(header.clientId, lastSequence, header.lastIndex)
      : null;
    this.evictedRequests.handleRecord(header);
    const evicted = sessionUndo?.evicted;
    if (evicted) this.evictedRequests.handleEviction(evicted.clientId, evicted.session, header);
    const applied = summarizeRecord(this.summary, header, command, sessionUndo);
    this.applied.push(applied);
    this.summary = applied;
  }

  /** Calls `apply` for each of the encoded `records`, which the caller must have verified. */
  applyRecords(records: Uint8Array): void {
    let offset = 0;
    for (const header of recordHeadersOf(records)) {
      this.apply(header, decodeCommand(records, offset, header));
      offset += header.bytes;
    }
  }

  /** Reports whether the entries from `index` on can be undone. Entries in the snapshot cannot. */
  canRollback(index: LogIndex): boolean {
    return index >= this.firstAppliedIndex;
  }

  /** Undoes every record from `index` on, because the log was truncated. None may be settled. */
  rollback(index: LogIndex): void {
    while ((this.applied.at(-1)?.firstIndex ?? 0) >= index) {
      const last = this.applied.pop()!;
      assert(
        this.applied.length >= this.firstUnsettled,
        `cannot roll back the record at index ${last.firstIndex}`,
      );
      if (last.sessionUndo !== null) this.sessions.undo(last.sessionUndo);
      this.summary = this.applied.at(-1) ?? this.baseSummary;
    }
    this.evictedRequests.rollback(this.summary.evictedUpTo);
    while ((this.termRuns.at(-1)?.firstIndex ?? 0) >= index) this.termRuns.pop();
    while (this.configurations.length > 1 && (this.configurations.at(-1)?.index ?? 0) >= index) {
      this.configurations.pop();
    }
  }

  /**
   * Drops the terms and configurations that ended at or before `baseIndex`, because the entries up
   * to that index have been deleted.
   */
  trim(baseIndex: LogIndex): void {
    const { termRuns, configurations } = this;
    while ((termRuns[1]?.firstIndex ?? Infinity) <= baseIndex + 1) termRuns.shift();
    if (termRuns[0] !== undefined && termRuns[0].firstIndex <= baseIndex)
      termRuns[0] = { ...termRuns[0], firstIndex: baseIndex + 1 };
    while ((configurations[1]?.index ?? Infinity) <= baseIndex) configurations.shift();
  }

  /**
   * Drops the undo information of the entries up to `index`, which must be committed and durable.
   *
   * @returns The summary of the settled part of the log.
   */
  settle(index: LogIndex): LogSummary {
    while (
      this.firstUnsettled < this.applied.length &&
      (this.applied[this.firstUnsettled]?.lastIndex ?? 0) <= index
    ) {
      this.firstUnsettled += 1;
    }
    const isMostlySettled =
      this.firstUnsettled > MAX_SETTLED_RECORDS && this.firstUnsettled * 2 > this.applied.length;
    if (isMostlySettled || buggify("early discard")) {
      this.baseSummary = copySummary(this.applied[this.firstUnsettled - 1] ?? this.baseSummary);
      this.applied = this.applied.slice(this.firstUnsettled);
      this.firstUnsettled = 0;
    }
    return this.applied[this.firstUnsettled - 1] ?? this.baseSummary;
  }

  /**
   * Returns the summary of the log up to `index`, which must not precede the settled index.
   *
   * After a restart, this object begins with the state in the newest segment header. For an earlier
   * index it returns that state, which can include entries that are not committed yet.
   */
  summaryAt(index: LogIndex): LogSummary {
    return this.applied[this.positionOfIndex(index + 1) - 1] ?? this.baseSummary;
  }

  /**
   * The index of the latest entry that starts a term, changes the configuration, sets the retention
   * policy, trims or cleans the log, empties the store or revokes a certificate. These
   * essential entries may use the reserved disk space, because an operator may need them to deal
   * with a full disk.
   */
  get lastEssentialIndex(): LogIndex {
    const { retention, trim, cleaning, store, revocations } = this.summary;
    const termStart = this.termRuns.at(-1)?.firstIndex ?? 0;
    const configurationIndex = this.configurations.at(-1)?.index ?? 0;
    return Math.max(
      termStart,
      configurationIndex,
      retention.index,
      trim.index,
      cleaning.index,
      store.clear?.index ?? 0,
      revocations.version.index,
    );
  }

  /**
   * Returns the state before `firstIndex`, for the header of a segment that starts at that index.
   *
   * @param historyFrom - The first index for which the snapshot lists terms and configurations.
   */
  snapshotBefore(firstIndex: LogIndex, historyFrom: LogIndex): StateSnapshot {
    assert(
      firstIndex > (this.applied[this.firstUnsettled - 1]?.firstIndex ?? -1),
      `cannot compute the state before index ${firstIndex}, because that entry is settled`,
    );
    const start = this.positionOfIndex(firstIndex);
    // Go backward through the later records to find the sessions as they were before `firstIndex`.
    const earlierSessions = new Map<string, ClientSession | null>();
    for (let i = this.applied.length - 1; i >= start; i -= 1) {
      const undo = this.applied[i]?.sessionUndo ?? null;
      if (undo === null) continue;
      earlierSessions.set(undo.clientId, undo.previous);
      if (undo.evicted !== null) earlierSessions.set(undo.evicted.clientId, undo.evicted.session);
    }
    return {
      summary: copySummary(this.summaryAt(firstIndex - 1)),
      termRuns: this.termRuns.filter(
        (run) => run.firstIndex >= historyFrom && run.firstIndex < firstIndex,
      ),
      configurations: this.configurationsBetween(historyFrom, firstIndex),
      sessions: this.sessions.encode(earlierSessions),
    };
  }

  /** Returns the configuration that was active before `from`, and those appended before `to`. */
  private configurationsBetween(from: LogIndex, to: LogIndex): readonly Configuration[] {
    const before = this.configurations.filter((entry) => entry.index < from).at(-1);
    const within = this.configurations.filter((entry) => entry.index >= from && entry.index < to);
    return before === undefined ? within : [before, ...within];
  }

  /** Returns the position in `applied` of the first unsettled record from `index` on. */
  private positionOfIndex(index: LogIndex): number {
    const position = partitionPoint(this.applied, (applied) => applied.firstIndex < index);
    return Math.max(this.firstUnsettled, position);
  }
}

/** Decodes the command of the record at `offset`, which the caller must already have validated. */
export function decodeCommand(
  records: Uint8Array,
  offset: number,
  header: RecordHeader,
): ControlCommand {
  const command = readControlCommand(header.kind, records, offset);
  assert(typeof command !== "string", () => `cannot decode internal entry ${header.firstIndex}`);
  return command;
}
