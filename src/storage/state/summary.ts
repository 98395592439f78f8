/** The fixed-size part of the replicated state, and how each record changes it. */

import type { LogIndex, WallMs } from "../../base/types.ts";
import type { Cleaning } from "../../formats/cleaning.ts";
import type { ControlCommand } from "../../formats/control-command.ts";
import { RECORD_KIND, startsSuccessorCluster, type RecordHeader } from "../../formats/record.ts";
import { applyRevocationChange, type RevocationList } from "../../formats/revocations.ts";
import { applyStoreRecord, type StoreState } from "../../formats/store-log.ts";
import {
  applyTrim,
  type CleaningState,
  INITIAL_RETENTION,
  type RetentionState,
  trimCleaning,
  type TrimState,
} from "./retention.ts";
import type { SessionUndo } from "./session-table.ts";

/**
 * The values that summarize a prefix of the log. Their size does not depend on the length of the
 * log.
 */
export interface LogSummary {
  /**
   * The index of the last client entry, or 0 if there is none. `--if-last` compares with this
   * index.
   */
  readonly lastClientIndex: LogIndex;
  /**
   * The last index of the most recently evicted client session, or 0 if none has been evicted. The
   * leader rejects an unknown session that started before this index.
   */
  readonly evictedUpTo: LogIndex;
  /** The latest trim entry. */
  readonly trim: TrimState;
  /** The latest cleaning. A restored or recovered cluster inherits it. */
  readonly cleaning: CleaningState;
  /** The latest retention policy. */
  readonly retention: RetentionState;
  /**
   * The total size of all records ever appended, including trimmed ones. Equal logs have equal
   * values.
   */
  readonly recordBytes: number;
  /** The part of `recordBytes` that is in the records of user entries. Copies do not count. */
  readonly clientBytes: number;
  /** The highest timestamp of any record. A leader with a slow clock does not decrease it. */
  readonly newestTimeMs: WallMs;
  /**
   * The format version that an executable must support to continue this log
   * (formats/format.ts).
   */
  readonly format: number;
  /** Where in the log the key-value store begins. */
  readonly store: StoreState;
  /**
   * The latest backup entry, or null if there is none. A restored or recovered cluster inherits it,
   * so that the age keeps growing until that cluster has a backup of its own.
   */
  readonly lastBackup: BackupEntry | null;
  /** The revoked certificates. A restored or recovered cluster inherits them. */
  readonly revocations: RevocationList;
}

/** The index and the timestamp of an entry that reports a complete backup. */
export interface BackupEntry {
  readonly index: LogIndex;
  readonly timeMs: WallMs;
}

/**
 * The summary after one record, together with the information needed to undo that record. Both
 * share one object to save an allocation per append.
 */
export interface AppliedRecord extends LogSummary {
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
  /** The change to the session table, or null if the record belongs to no session. */
  readonly sessionUndo: SessionUndo | null;
}

/**
 * Copies only the summary fields, so that the rest of an `AppliedRecord` can be garbage collected.
 */
export function copySummary(summary: LogSummary): LogSummary {
  const { lastClientIndex, evictedUpTo, trim, retention, recordBytes, newestTimeMs, format } =
    summary;
  return {
    lastClientIndex,
    evictedUpTo,
    trim,
    cleaning: summary.cleaning,
    retention,
    recordBytes,
    clientBytes: summary.clientBytes,
    newestTimeMs,
    format,
    store: summary.store,
    lastBackup: summary.lastBackup,
    revocations: summary.revocations,
  };
}

/** Returns the summary after a record, given the summary before that record. */
export function summarizeRecord(
  before: LogSummary,
  header: RecordHeader,
  command: ControlCommand,
  sessionUndo: SessionUndo | null,
): AppliedRecord {
  const { firstEntry, retention: policy, format } = command;
  const index = header.firstIndex;
  const isClient = header.kind === RECORD_KIND.client;
  const evictedUpTo = sessionUndo?.evicted?.session.lastIndex ?? 0;
  const inherited = startsSuccessorCluster(header) ? INITIAL_RETENTION : before;
  const trim =
    firstEntry === undefined
      ? inherited.trim
      : applyTrim(before.trim, index, firstEntry, command.lastClientIndex);
  const cleaning =
    command.cleaning === undefined ? before.cleaning : cleaningStateOf(command.cleaning, index);
  return {
    firstIndex: index,
    lastIndex: header.lastIndex,
    sessionUndo,
    lastClientIndex: isClient ? header.lastIndex : before.lastClientIndex,
    evictedUpTo: Math.max(before.evictedUpTo, evictedUpTo),
    trim,
    cleaning: trimCleaning(cleaning, trim),
    retention: policy === undefined ? inherited.retention : { index, policy: policy },
    recordBytes: before.recordBytes + header.bytes,
    clientBytes: before.clientBytes + (isClient ? header.bytes : 0),
    newestTimeMs: Math.max(before.newestTimeMs, header.timeMs),
    format: Math.max(before.format, format ?? 0),
    store: applyStoreRecord(before.store, header, command),
    lastBackup:
      header.kind === RECORD_KIND.backup ? { index, timeMs: header.timeMs } : before.lastBackup,
    revocations:
      command.revocationChange === undefined
        ? before.revocations
        : applyRevocationChange(before.revocations, command.revocationChange, header),
  };
}

/** Whatever the record at `index` contains, it never deletes itself. */
function cleaningStateOf({ firstEntry, before, bytes }: Cleaning, index: LogIndex): CleaningState {
  return { index, firstEntry, before: Math.min(before, index), bytes };
}
