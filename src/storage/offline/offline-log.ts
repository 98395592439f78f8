/**
 * Reads a log that no node is writing to, such as a backup or the log of a stopped node. Nothing on
 * disk is changed.
 *
 * A backup is a directory of closed segment files without an identity file or a stored vote.
 */

import { assert } from "../../base/assert.ts";
import type { ClusterId, LogIndex } from "../../base/types.ts";
import { type Disk, CorruptionError } from "../../os/disk.ts";
import { type RecordHeader, recordHeadersOf } from "../../protocol/record.ts";
import type { StateMachineRow } from "../../protocol/state-machines.ts";
import type { Configuration } from "../../raft/types.ts";
import { ReplicatedState, type StateSnapshot } from "../../state/replicated-state.ts";
import { MAX_SESSIONS } from "../../state/session-table.ts";
import { logIdOf } from "../../protocol/cluster-id.ts";
import { CORRUPTION_MARKER_FILE, readCorruptionMarker } from "../directory/corruption-marker.ts";
import { IDENTITY_FILE } from "../directory/files.ts";
import { HARD_STATE_FILE } from "../directory/hard-state.ts";
import type { Identity } from "../directory/identity-file.ts";
import { tryReadIdentity } from "../directory/identity.ts";
import { BACKUP_INCARNATION } from "../log/batch-header.ts";
import { listSegmentNames } from "../log/file-names.ts";
import { findLog } from "../log/find-segments.ts";
import { ReadBufferPool } from "../log/read-buffers.ts";
import { readSegmentHeader, type SegmentFile } from "../log/segment-file.ts";
import { SegmentList } from "../log/segment-list.ts";
import { formatCorruption, type SegmentScan } from "../log/segment-scan.ts";
import { replayState } from "../log/state-replay.ts";
import { runToCompletion } from "../../base/steps.ts";
import { type LogStoreOptions, LOG_LIMITS, type LogLimits, type LogRead } from "../types.ts";

const CORRUPT_HEADER_REASON = "the segment header is corrupt";
/** The message for a log that ends earlier than it did before corruption was found in it. */
export const MISSING_ENTRIES_REASON =
  "the log lost entries to corruption and has not been repaired yet";

/** Returns an error if a node's log had entries after `lastIndex` before corruption was found, and
 *  null otherwise. */
export function findMissingEntries(disk: Disk, lastIndex: LogIndex): CorruptionError | null {
  // An unreadable corruption marker may have stored any index, so assume that entries are missing.
  if ((readCorruptionMarker(disk) ?? Infinity) <= lastIndex) return null;
  const reason = `${MISSING_ENTRIES_REASON}; to restore only the remaining entries, use a copy of the directory without this marker file`;
  return new CorruptionError(reason, CORRUPTION_MARKER_FILE, 0);
}

/** Reports whether a directory has the files of a backup, even if none of them can be read. */
export function isBackupDirectory(disk: Disk): boolean {
  const isNode = disk.exists(IDENTITY_FILE) || disk.exists(HARD_STATE_FILE);
  return !isNode && listSegmentNames(disk).length > 0;
}

/** Returns the reason why segment files cannot be read if `logOwnerOf` has returned null. */
export function ownerlessReason(disk: Disk): string {
  return isBackupDirectory(disk)
    ? CORRUPT_HEADER_REASON
    : "the file cannot be checked or read without a valid identity file";
}

/** The cluster ID and the incarnation that seed the checksums in a log's segment files. */
export type LogOwner = Pick<LogStoreOptions, "logId" | "incarnation">;

/**
 * Determines the IDs that are needed to verify the log in a data directory or a backup. Returns
 * null if there is no log or the IDs cannot be read.
 */
export function logOwnerOf(
  disk: Disk,
  identity: Identity | null = tryReadIdentity(disk),
): LogOwner | null {
  if (identity !== null) {
    const { bootstrapRecord, logIncarnation: incarnation } = identity;
    return bootstrapRecord === null ? null : { logId: logIdOf(bootstrapRecord), incarnation };
  }
  // A node's directory whose identity is lost must not be mistaken for a backup.
  if (disk.exists(IDENTITY_FILE) || disk.exists(HARD_STATE_FILE)) return null;
  for (const name of listSegmentNames(disk)) {
    const file = disk.open(name, false);
    const header = readSegmentHeader(file, false);
    file.close();
    if (typeof header !== "string") return { logId: header.logId, incarnation: BACKUP_INCARNATION };
  }
  return null;
}

/** Read-only access to the log in a backup or in the data directory of a stopped node. */
export class OfflineLog {
  /** The ID of the cluster that created the log. */
  readonly logId: ClusterId;
  /** The index of the oldest entry that can be read. */
  readonly firstIndex: LogIndex;
  /** The index of the newest entry. In a node's log, the last entries may be uncommitted. */
  readonly lastIndex: LogIndex;
  /** The corruption that may hide entries after `lastIndex`, or null if the log is complete. */
  readonly corruption: CorruptionError | null;
  readonly #segments: SegmentList;
  /** Computes the state at the end of the log. */
  readonly #replay: () => ReplicatedState;
  /** The read buffers. They are never recycled, so the results of earlier reads remain valid. */
  readonly #buffers = new ReadBufferPool();
  /** The most recent segment whose entire header has been verified. */
  #verifiedSegment: SegmentFile | null = null;

  private constructor(
    logId: ClusterId,
    files: readonly SegmentFile[],
    scan: SegmentScan,
    corruption: CorruptionError | null,
  ) {
    const segments = new SegmentList(files);
    this.logId = logId;
    this.#replay = () => replayState(files, segments.active, scan, MAX_SESSIONS).state;
    this.corruption = corruption;
    this.#segments = segments;
    this.firstIndex = Math.max(
      segments.first.firstIndex,
      segments.active.header.firstReadableIndex,
    );
    this.lastIndex = scan.lastIndex;
  }

  /**
   * Opens the log in a directory. Returns null if there is no log or the log has no entries.
   *
   * @param from - The first index that the caller needs. Corruption before it may be skipped.
   * @throws {CorruptionError} If the log cannot be located.
   * @throws {DiskFailure} If a file cannot be read.
   */
  static open(disk: Disk, from?: LogIndex, limits: LogLimits = LOG_LIMITS): OfflineLog | null {
    const owner = logOwnerOf(disk);
    const [oldest] = listSegmentNames(disk);
    if (oldest === undefined) return null;
    if (owner === null) throw new CorruptionError(ownerlessReason(disk), oldest, 0);
    const errors: CorruptionError[] = [];
    const recordError = (corruption: CorruptionError): void => void errors.push(corruption);
    const { segments, scan } = findLog({ disk, ...owner, limits }, from, recordError);
    const missing = findMissingEntries(disk, scan.lastIndex);
    if (missing !== null) recordError(missing);
    const last = segments.at(-1)!;
    // Check the header of an empty last segment here, because `read` never opens that segment.
    if (last.firstIndex > scan.lastIndex && !last.isHeaderIntact())
      recordError(new CorruptionError(CORRUPT_HEADER_REASON, last.name, 0));
    const log = new OfflineLog(owner.logId, segments, scan, errors[0] ?? null);
    return log.lastIndex < log.firstIndex && log.corruption === null ? null : log;
  }

  /**
   * Reads the record that contains `index`, and at most `maxBytes` of the records after it.
   *
   * @throws {CorruptionError} If the record is corrupt.
   * @throws {DiskFailure} If a file cannot be read.
   */
  read(index: LogIndex, maxBytes: number): LogRead {
    const segment = this.#segments.containing(index);
    assert(segment !== undefined, () => `entry ${index} is not in the log`);
    if (segment !== this.#verifiedSegment && !segment.isHeaderIntact())
      throw new CorruptionError(CORRUPT_HEADER_REASON, segment.name, 0);
    this.#verifiedSegment = segment;
    const read = (): LogRead | null => segment.read(index, maxBytes, this.#buffers);
    let found = read();
    if (found === null && !segment.isCorruptAt(index)) {
      runToCompletion(segment.seek(index, this.#buffers));
      found = read();
    }
    this.#segments.markRead(segment);
    if (found !== null) return found;
    const range = segment.corruptRanges.find(({ from, to }) => from <= index && index <= to);
    const reason = range === undefined ? `entry ${index} cannot be read` : formatCorruption(range);
    throw new CorruptionError(reason, segment.name, range?.offset ?? 0);
  }

  /** Returns the header of the record that contains `index`. Throws as `read` does. */
  headerAt(index: LogIndex): RecordHeader {
    return recordHeadersOf(this.read(index, 0).bytes, index).at(-1)!;
  }

  /**
   * Returns the replicated state, such as client sessions and leases, that results from the trimmed
   * entries before `firstIndex`.
   *
   * @param lastIndex - The last entry that the caller will apply to the state.
   * @throws {CorruptionError} If a record that is needed is corrupt.
   */
  stateBeforeFirstEntry(lastIndex = this.lastIndex): StateSnapshot {
    const { first } = this.#segments;
    const state = new ReplicatedState(first.readFullHeader().snapshot!);
    const { firstIndex } = this.read(this.firstIndex, 0);
    for (let next = first.firstIndex; next < firstIndex;) {
      const read = this.read(next, READ_CHUNK_BYTES);
      state.applyRecords(read.bytes);
      next = read.lastIndex + 1;
    }
    const { leases, ...snapshot } = state.snapshotBefore(firstIndex, firstIndex);
    // Limit consumer offsets to the end of the log. An interrupted backup may store later offsets,
    // which a restored cluster would assign to different entries.
    const rows = leases.rows.map((row) =>
      (row.offset ?? 0) > lastIndex ? { ...row, offset: lastIndex } : row,
    );
    return { ...snapshot, leases: { ...leases, rows } };
  }

  /**
   * Returns the table of state machines at the end of the log.
   *
   * @throws {CorruptionError} If a header or record that is needed is corrupt.
   */
  stateMachines(): readonly StateMachineRow[] {
    return this.#replay().summary.stateMachines.rows;
  }

  /** Returns the members at the end of the log. Throws as `stateMachines` does. */
  configuration(): Configuration {
    return this.#replay().configurations.at(-1)!;
  }

  /** Closes all segment files. */
  close(): void {
    this.#segments.close();
  }
}

/** The number of bytes to read at a time when a whole log is copied or replayed. */
export const READ_CHUNK_BYTES = 1 << 20;
