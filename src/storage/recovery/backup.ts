/**
 * Writes a backup by adding closed segment files to it (pending-segment.ts). `raft restore` creates
 * the log of the new node in the same way.
 */

import type { BootstrapRecord, LogIndex, Term } from "../../base/types.ts";
import { type Disk, CorruptionError, UnsupportedFormatError } from "../../base/os/disk.ts";
import { RangeCleaner, type RunEnd } from "../../formats/cleaning.ts";
import { readControlCommand, raisesToUnsupportedFormat } from "../../formats/control-command.ts";
import { unknownFormatReason } from "../../formats/format.ts";
import {
  readRecordHeader,
  RECORD_KIND,
  recordHeadersOf,
  verifyRecords,
} from "../../formats/record.ts";
import type { RevocationList } from "../../formats/revocations.ts";
import { seedStoreState, type StoreState } from "../../formats/store-log.ts";
import { ReplicatedState, type StateSnapshot } from "../state/replicated-state.ts";
import { sessionsBefore } from "../state/session-table.ts";
import { logIdOf } from "../../formats/cluster-id.ts";
import { initialStateOf } from "../directory/initial-state.ts";
import { BACKUP_INCARNATION } from "../log/batch-header.ts";
import { listSegmentNames, segmentName } from "../log/file-names.ts";
import { findLog, INCOMPLETE_FILE_REASON } from "../log/find-segments.ts";
import { readSegmentHeader } from "../log/segment-file.ts";
import type { SegmentHeader } from "../log/segment-header.ts";
import { SegmentList } from "../log/segment-list.ts";
import { formatCorruption } from "../log/segment-scan.ts";
import { replayState } from "../log/state-replay.ts";
import { LOG_LIMITS, type LogRead } from "../types.ts";
import { replacedNames } from "./backup-cleaner.ts";
import {
  firstReadableIndexOf,
  firstRetainedIndexOfBackup,
  lastStretchOf,
  type LogOwner,
  logOwnerOf,
} from "../offline/offline-log.ts";
import {
  PendingSegment,
  TEMPORARY_NAME,
  temporaryNames,
  type WritingRun,
} from "./pending-segment.ts";

/** The size at which a backup closes its current segment file and starts the next one. */
const MAX_SEGMENT_BYTES = LOG_LIMITS.maxSegmentBytes;
/**
 * The number of client sessions in a backup's segment headers. Storing all sessions would make each
 * header grow with the number of clients, and `restore` rebuilds them from the records.
 */
const MAX_SESSIONS_IN_HEADER = 1;
/**
 * The names that may exist in a directory that becomes a backup: temporary files, and files
 * that file systems, file servers and file managers create.
 */
const IGNORED_NAMES = [
  TEMPORARY_NAME,
  /^manifest\.json(\.new)?$/,
  /^(lost\+found|System Volume Information|\$RECYCLE\.BIN)$/i,
  /^(Thumbs\.db|desktop\.ini|@eaDir|@Recycle|@Recently-Snapshot|[#~](recycle|snapshot))$/i,
  /^\.(_.*|DS_Store|Apple.*|Spotlight-V100|fseventsd|TemporaryItems|Trash.*|recycle|@.*)$/,
  /^\.(nfs.*|smb.*|fuse_hidden.*|snapshots?|zfs|stfolder)$/,
];

/** The reason that `BackupWriter.open` returns for the backup of an unrelated cluster. */
export const OTHER_CLUSTER_REASON = "the directory contains a backup of another cluster";
/** The reason that `BackupWriter.open` returns for a backup made before a restore or recovery. */
export const PREDECESSOR_REASON =
  "the directory contains a backup of the older cluster from which this cluster was restored or recovered";

/** Records from a cluster's log. `cleanedBefore` is as in the response to a read. */
type Page = LogRead & { readonly cleanedBefore?: LogIndex };

/** Describes the records in a backup, including those in the segment that is being written. */
interface BackupContents {
  /** The first index that was not trimmed. It may be in the middle of the first record. */
  firstRetainedIndex: LogIndex;
  /** The start of the last stretch, or `lastIndex + 1` if the backup ends with a cleaned range. */
  firstReadableIndex: LogIndex;
  lastIndex: LogIndex;
  lastChecksum: number;
  lastTerm: Term;
  replicatedState: ReplicatedState;
  /** The header of the newest closed segment, or null if there is none yet. */
  newest: Pick<SegmentHeader, "segmentNumber" | "firstIndex" | "firstStoredIndex"> | null;
}

/** Appends verified records to a backup, or to the new log of a restored node. */
export class BackupWriter {
  /** The directory and this run, for a cleaning of the backup after the writer has been closed. */
  readonly run: WritingRun;
  readonly #contents: BackupContents;
  #openSegment: PendingSegment | null = null;
  /** The client sessions for the header that begins a stretch, or null if there are none to add. */
  #trimmedSessions: Uint8Array | null = null;

  private constructor(disk: Disk, owner: LogOwner, contents: BackupContents, runId: string) {
    this.run = { disk, owner, runId, leftovers: temporaryNames(disk) };
    this.#contents = contents;
  }

  /** Creates a writer for a new log in a directory that has no segment files. */
  static create(
    disk: Disk,
    owner: LogOwner,
    replicatedState: ReplicatedState,
    runId = "",
  ): BackupWriter {
    const empty = {
      firstRetainedIndex: 1,
      lastIndex: 0,
      lastChecksum: 0,
      lastTerm: 0,
      newest: null,
    };
    return new BackupWriter(
      disk,
      owner,
      { ...empty, firstReadableIndex: 1, replicatedState },
      runId,
    );
  }

  /**
   * Opens a cluster's backup in order to extend it, or starts a new backup in an empty directory.
   *
   * @param runId - Random hex digits. They are required if other runs may write concurrently.
   * @returns The writer, or a string with the reason why the directory cannot hold this backup.
   * @throws {CorruptionError} If the end of the existing backup is corrupt.
   * @throws {DiskFailure} If the directory cannot be read.
   */
  static open(disk: Disk, bootstrapRecord: BootstrapRecord, runId = ""): BackupWriter | string {
    const owner = { logId: logIdOf(bootstrapRecord), incarnation: BACKUP_INCARNATION };
    const fileNames = disk.list();
    if (listSegmentNames(disk).length === 0) {
      const other = fileNames.find((name) => !IGNORED_NAMES.some((known) => known.test(name)));
      if (other !== undefined) return `the directory contains unrelated files, such as "${other}"`;
      const replicatedState = new ReplicatedState(
        initialStateOf(bootstrapRecord),
        MAX_SESSIONS_IN_HEADER,
      );
      return BackupWriter.create(disk, owner, replicatedState, runId);
    }
    const existingOwner = logOwnerOf(disk);
    if (existingOwner?.incarnation !== BACKUP_INCARNATION)
      return "it is the data directory of a node";
    if (existingOwner.logId !== owner.logId) return OTHER_CLUSTER_REASON;
    const contents = scanBackup(disk, owner);
    // A restored cluster shares its old entries with the original cluster. If the backup has only
    // such entries, matching checksums do not prove which of the two clusters wrote it.
    const isInherited = contents.lastIndex <= (bootstrapRecord.predecessor?.index ?? 0);
    if (isInherited && !wasStartedBy(disk, bootstrapRecord)) return PREDECESSOR_REASON;
    return new BackupWriter(disk, owner, contents, runId);
  }

  /**
   * Reports whether the cluster's log has the same history as this backup. The argument is a page
   * of that log that starts with the record containing the backup's `lastIndex`.
   */
  matches({ bytes }: LogRead): boolean {
    return recordHeadersOf(bytes)[0]?.checksum === this.#contents.lastChecksum;
  }

  /** Whether no record has been added to the backup yet. */
  get isEmpty(): boolean {
    return this.#contents.newest === null && this.#openSegment === null;
  }

  /** The index from which the backup has all user entries. */
  get firstRetainedIndex(): LogIndex {
    return this.#contents.firstRetainedIndex;
  }

  /** The index from which the backup has entries of all kinds. */
  get firstIndex(): LogIndex {
    return Math.max(this.#contents.firstReadableIndex, this.firstRetainedIndex);
  }

  /** The index of the last entry that was added. It is below `firstIndex` if there is none. */
  get lastIndex(): LogIndex {
    return this.#contents.lastIndex;
  }

  /**
   * Reports whether `page` begins the backup, a stretch or a cleaned range. The backup then lacks
   * records that have changed the cluster's state, so the caller must supply that state.
   */
  needsStateFor({ firstIndex, cleanedBefore = 0 }: Page): boolean {
    const endsCleaned = this.firstIndex > this.lastIndex;
    return this.isEmpty || firstIndex > this.lastIndex + 1 || cleanedBefore > 0 !== endsCleaned;
  }

  /** The state of the key-value store after the last entry that was added. */
  get store(): StoreState {
    return this.#contents.replicatedState.summary.store;
  }

  /**
   * Stores what the missing records say about the key-value store. Call it before `add` if
   * `needsStateFor` is true.
   *
   * @param store - The cluster's state, read after the records that will be added next.
   * @param firstIndex - The index from which the cluster's log is complete.
   */
  seedStore(store: StoreState, firstIndex: LogIndex): void {
    this.#changeState(({ summary }) => ({
      summary: { ...summary, store: seedStoreState(store, firstIndex) },
    }));
  }

  /** The revoked certificates after the last entry that was added. */
  get revocations(): RevocationList {
    return this.#contents.replicatedState.summary.revocations;
  }

  /**
   * Stores the revocations whose entries the backup lacks. Call it before `add` if `needsStateFor`
   * is true. The list may be newer than the next record, because its entries can be applied twice.
   */
  seedRevocations(revocations: RevocationList): void {
    this.#changeState(({ summary }) => ({ summary: { ...summary, revocations } }));
  }

  /**
   * Stores the request IDs of entries that the backup lacks. Call it before `add` if
   * `needsStateFor` is true.
   *
   * @param rows - The cluster's encoded session table.
   * @param firstIndex - The index of the first record that will be added next.
   */
  setTrimmedSessions(rows: Uint8Array, firstIndex: LogIndex): void {
    // A client that is missing from `rows` may have appended trimmed entries, so a restored cluster
    // must reject its retries instead of appending them again.
    this.#changeState(({ summary }) => ({ summary: { ...summary, evictedUpTo: firstIndex - 1 } }));
    this.#trimmedSessions = sessionsBefore(rows, firstIndex);
  }

  #changeState(change: (state: StateSnapshot) => Partial<StateSnapshot>): void {
    const state = this.#contents.replicatedState.snapshotBefore(Infinity, 0);
    this.#contents.replicatedState = new ReplicatedState(
      { ...state, ...change(state) },
      MAX_SESSIONS_IN_HEADER,
    );
  }

  /**
   * Verifies one or more complete records and appends them to the backup.
   *
   * @param page - Records that continue the backup. They may begin with a placeholder that covers
   *   its last index, or with a later record if the caller knows that no user entry lies between.
   * @param isSeeded - True if the caller has just given the writer the cluster's current state.
   *   It must do so if `needsStateFor` is true, unless the writer was created with the exact state.
   * @param firstRetainedIndex - The first index that the source has not trimmed. Used only in the
   *   first call for a new backup.
   * @returns Null on success. Otherwise the reason why the records cannot be added.
   * @throws {DiskFailure} If the backup cannot be written.
   */
  add(
    page: Page,
    isSeeded = false,
    firstRetainedIndex = page.firstIndex,
  ): UnsupportedFormatError | string | null {
    const { bytes, firstIndex, prevChecksum, cleanedBefore = 0 } = page;
    const contents = this.#contents;
    const isCleaned = cleanedBefore > 0;
    if (this.isEmpty) this.#begin(page, firstRetainedIndex);
    else if (this.needsStateFor(page) && isSeeded) {
      this.close();
      if (firstIndex > contents.lastIndex + 1) {
        const end = { lastIndex: firstIndex - 1, term: contents.lastTerm, checksum: prevChecksum };
        this.#write(this.#placeholderUpTo(end), true);
        this.close();
      }
    }
    // A placeholder can begin before the end of the backup, and must then be shortened.
    const first = readRecordHeader(bytes, 0);
    const isOverlapping =
      typeof first !== "string" &&
      first.kind === RECORD_KIND.placeholder &&
      first.firstIndex <= contents.lastIndex &&
      first.lastIndex > contents.lastIndex;
    if (!isOverlapping) return this.#write(bytes, isCleaned);
    const received = verifyRecords(bytes, prevChecksum, firstIndex);
    if ("reason" in received) return received.reason;
    const shortened = [this.#placeholderUpTo(first), bytes.subarray(first.bytes)];
    return this.#write(Buffer.concat(shortened), isCleaned);
  }

  /**
   * Starts a new backup wherever the source log starts, which is after index 1 if it was trimmed.
   */
  #begin({ firstIndex, prevChecksum }: Page, firstRetainedIndex: LogIndex): void {
    Object.assign(this.#contents, {
      firstRetainedIndex,
      firstReadableIndex: firstRetainedIndex,
      lastIndex: firstIndex - 1,
      lastChecksum: prevChecksum,
    });
    // A cleaning of the backup preserves the state in the first header, but not its other fields.
    if (firstRetainedIndex > firstIndex && this.run.owner.incarnation === BACKUP_INCARNATION)
      this.#changeState(({ summary }) => ({
        summary: { ...summary, trim: { ...summary.trim, firstEntry: firstRetainedIndex } },
      }));
  }

  /** Returns the placeholder for the records between the end of the backup and `end`. */
  #placeholderUpTo(end: RunEnd): Uint8Array {
    const cleaner = new RangeCleaner(this.lastIndex + 1, this.#contents.lastChecksum);
    cleaner.skip(end);
    cleaner.finish();
    return cleaner.takePieces()[0]!.bytes;
  }

  #write(bytes: Uint8Array, isCleaned: boolean): UnsupportedFormatError | string | null {
    const contents = this.#contents;
    const verified = verifyRecords(bytes, contents.lastChecksum, contents.lastIndex + 1);
    if ("reason" in verified)
      return verified.isTooNew
        ? new UnsupportedFormatError(unknownFormatReason(verified.reason), ".", 0)
        : verified.reason;
    let offset = 0;
    for (const { kind, bytes: size } of verified.headers) {
      const command = readControlCommand(kind, bytes, offset);
      if (typeof command === "string")
        return raisesToUnsupportedFormat(kind, bytes, offset)
          ? new UnsupportedFormatError(command, ".", 0)
          : command;
      offset += size;
    }
    const last = verified.headers.at(-1)!;
    const segment = this.#openSegment ?? this.#startSegment();
    segment.write(bytes, contents.lastIndex + 1, contents.lastChecksum);
    if (isCleaned) contents.firstReadableIndex = last.lastIndex + 1;
    else this.#trimmedSessions = null;
    contents.replicatedState.applyRecords(bytes);
    contents.replicatedState.settle(last.lastIndex);
    contents.lastIndex = last.lastIndex;
    contents.lastChecksum = last.checksum;
    contents.lastTerm = last.term;
    if (segment.offset >= MAX_SEGMENT_BYTES) this.close();
    return null;
  }

  /**
   * Finishes the current segment file, so that all added records are durable.
   *
   * @throws {DiskFailure} If the segment cannot be written, or another run has interfered.
   */
  close(): void {
    if (this.#openSegment === null) return;
    const { lastIndex, lastChecksum, firstReadableIndex } = this.#contents;
    this.#openSegment.finish(lastIndex, lastChecksum, firstReadableIndex);
    this.#contents.newest = this.#openSegment.header;
    this.#openSegment = null;
  }

  /**
   * Deletes the unfinished segment file to free its space after a disk error. The writer must not
   * be used afterwards. If the deletion fails, the next run deletes the file.
   */
  discard(): void {
    this.#openSegment?.discard();
    this.#openSegment = null;
  }

  #startSegment(): PendingSegment {
    const { newest, lastIndex, lastChecksum, lastTerm, replicatedState } = this.#contents;
    const { disk, owner } = this.run;
    const { logId } = owner;
    const segmentNumber = (newest?.segmentNumber ?? 0) + 1;
    // Keep the original start of the log, because segments that were deleted from this directory
    // may still exist in a copy of it, or may be put back.
    const firstStoredIndex = newest?.firstStoredIndex ?? lastIndex + 1;
    const state = replicatedState.snapshotBefore(lastIndex + 1, newest?.firstIndex ?? 0);
    const sessions = this.#trimmedSessions ?? state.sessions;
    const header = {
      segmentBytes: 0,
      segmentNumber,
      logId,
      firstIndex: lastIndex + 1,
      termBefore: lastTerm,
      checksumBefore: lastChecksum,
      firstBatch: 1,
      firstStoredIndex,
      firstReadableIndex: this.#contents.firstReadableIndex,
      previousSegment: newest?.segmentNumber ?? 0,
      snapshot: { ...state, sessions },
    };
    this.#openSegment = new PendingSegment(this.run, header);
    this.#openSegment.excludeOtherRuns(() => disk.exists(segmentName(segmentNumber)));
    return this.#openSegment;
  }
}

/**
 * Reports whether the given cluster wrote the first segment of a backup. That segment's header
 * records the initial members of the cluster, whose incarnations are unique.
 */
function wasStartedBy(disk: Disk, { initialMembers }: BootstrapRecord): boolean {
  const file = disk.open(listSegmentNames(disk)[0]!, false);
  const header = readSegmentHeader(file, true);
  file.close();
  const [initial] = typeof header === "string" ? [] : (header.snapshot?.configurations ?? []);
  const incarnation = initialMembers[0]?.incarnation;
  return initial?.members.some((member) => member.incarnation === incarnation) ?? false;
}

/**
 * Scans an existing backup to find its last record and the replicated state at that point.
 *
 * @throws {CorruptionError} If the end of the backup is corrupt, because records appended after it
 *   would be unreadable.
 */
function scanBackup(disk: Disk, owner: LogOwner): BackupContents {
  // List the files before the scan, so that a segment that a concurrent run adds in the meantime is
  // not reported as corrupt.
  const fileNames = listSegmentNames(disk);
  const { segments, scan } = findLog({ disk, ...owner, limits: LOG_LIMITS });
  const list = new SegmentList(segments);
  const last = list.active;
  const [range] = scan.corruptRanges;
  if (range !== undefined)
    throw new CorruptionError(formatCorruption(range), last.name, range.offset);
  const known = new Set([...segments.map(({ name }) => name), ...replacedNames(disk, segments)]);
  const other = fileNames.find((name) => !known.has(name));
  if (other !== undefined) throw new CorruptionError(INCOMPLETE_FILE_REASON, other, 0);
  const stretch = lastStretchOf(segments);
  const { state: replicatedState } = replayState(stretch, last, scan, MAX_SESSIONS_IN_HEADER);
  list.close();
  return {
    firstRetainedIndex: firstRetainedIndexOfBackup(segments),
    // Ignore where the oldest file begins, because older ones may be put back.
    firstReadableIndex: firstReadableIndexOf(segments, 0),
    lastIndex: scan.lastIndex,
    lastChecksum: scan.lastChecksum,
    lastTerm: replicatedState.termRuns.at(-1)?.term ?? stretch[0]!.header.termBefore,
    replicatedState,
    newest: last.header,
  };
}
