/**
 * Writes a backup by adding closed segment files to it. Existing segments are never changed.
 * `raft restore` creates the log of the new node in the same way.
 *
 * Each segment is written under a temporary name, with its header last, and is renamed once it is
 * durable. A tool that copies the directory meanwhile therefore sees only complete segments. An
 * interrupted run leaves at most one temporary file, which the next run replaces.
 *
 * Concurrent runs exclude each other without a lock, because many network shares have no working
 * locks. Each run creates its own temporary file, deletes the temporary files of other runs, and
 * then checks that the segment does not exist yet. If two runs write the same segment, the later
 * run either finds the finished segment or has deleted the file that the earlier run would rename.
 */

import type { BootstrapRecord, LogIndex, Term } from "../../base/types.ts";
import {
  type Disk,
  DiskFailure,
  type DiskFile,
  orNull,
  CorruptionError,
  UnsupportedFormatError,
} from "../../os/disk.ts";
import { readControlCommand, raisesToUnsupportedFormat } from "../../protocol/control-command.ts";
import { unknownFormatReason } from "../../protocol/format.ts";
import type { Lease } from "../../protocol/leases.ts";
import { recordHeadersOf, verifyRecords } from "../../protocol/record.ts";
import { seedTable, type StateMachineRow } from "../../protocol/state-machines.ts";
import { ReplicatedState } from "../../state/replicated-state.ts";
import { sessionsBefore } from "../../state/session-table.ts";
import { logIdOf } from "../../protocol/cluster-id.ts";
import { initialStateOf } from "../directory/initial-state.ts";
import {
  BACKUP_INCARNATION,
  BATCH_HEADER_BYTES,
  batchSeed,
  encodeBatchHeader,
} from "../log/batch-header.ts";
import { preparingName, listSegmentNames, segmentName } from "../log/file-names.ts";
import { findLog, INCOMPLETE_FILE_REASON } from "../log/find-segments.ts";
import { readSegmentHeader } from "../log/segment-file.ts";
import { encodeSegmentHeader, type SegmentHeader } from "../log/segment-header.ts";
import { SegmentList } from "../log/segment-list.ts";
import { formatCorruption } from "../log/segment-scan.ts";
import { replayState } from "../log/state-replay.ts";
import { LOG_LIMITS, type LogRead } from "../types.ts";
import { type LogOwner, logOwnerOf } from "./offline-log.ts";

/** The size at which a backup closes its current segment file and starts the next one. */
const MAX_SEGMENT_BYTES = LOG_LIMITS.maxSegmentBytes;
/**
 * The number of client sessions in a backup's segment headers. Storing all sessions would make each
 * header grow with the number of clients, and `restore` rebuilds them from the records.
 */
const MAX_SESSIONS_IN_HEADER = 1;
/** Matches the name of a segment file that is being written, with an optional run ID. */
const TEMPORARY_NAME = /^\d{10}\.preparing(\.[0-9a-f]+)?$/;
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

/** The error with which a run of `raft backup` stops if another run writes to its directory. */
export class ConcurrentBackupError extends DiskFailure {
  constructor() {
    super("EBUSY", ".", "another backup is being written to this directory");
  }
}

const NO_RECORDS = new Uint8Array(0);

/** Describes the records in a backup, including those in the segment that is being written. */
interface BackupContents {
  firstIndex: LogIndex;
  /** The first index that was not trimmed. It may be in the middle of the first record. */
  firstReadableIndex: LogIndex;
  lastIndex: LogIndex;
  lastChecksum: number;
  lastTerm: Term;
  replicatedState: ReplicatedState;
  /** The header of the newest closed segment, or null if there is none yet. */
  newest: Pick<SegmentHeader, "segmentNumber" | "firstIndex" | "firstStoredIndex"> | null;
}

/** The segment that is being written. */
interface OpenSegment {
  readonly header: Omit<SegmentHeader, "headerBytes">;
  readonly seed: number;
  /** The temporary name of `file`. */
  readonly name: string;
  readonly file: DiskFile;
  /** The byte offset in the file at which the next batch of records will be written. */
  offset: number;
  batchNumber: number;
}

/** Appends verified records to a backup, or to the new log of a restored node. */
export class BackupWriter {
  readonly #disk: Disk;
  readonly #owner: LogOwner;
  readonly #contents: BackupContents;
  readonly #runId: string;
  /** The temporary files that existed when this run started. */
  readonly #leftovers: readonly string[];
  #openSegment: OpenSegment | null = null;
  /** The client sessions for the header of the first segment, or null if there are none to add. */
  #trimmedSessions: Uint8Array | null = null;

  private constructor(disk: Disk, owner: LogOwner, contents: BackupContents, runId: string) {
    this.#runId = runId;
    this.#leftovers = temporaryNames(disk);
    this.#disk = disk;
    this.#owner = owner;
    this.#contents = contents;
  }

  /** Creates a writer for a new log in a directory that has no segment files. */
  static create(
    disk: Disk,
    owner: LogOwner,
    replicatedState: ReplicatedState,
    runId = "",
  ): BackupWriter {
    const empty = { firstIndex: 1, lastIndex: 0, lastChecksum: 0, lastTerm: 0, newest: null };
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

  /** The index of the first entry in the backup. */
  get firstIndex(): LogIndex {
    return Math.max(this.#contents.firstIndex, this.#contents.firstReadableIndex);
  }

  /** The index of the last entry that was added. It is below `firstIndex` if there is none. */
  get lastIndex(): LogIndex {
    return this.#contents.lastIndex;
  }

  /** The state machines after the last entry that was added. */
  get stateMachines(): readonly StateMachineRow[] {
    return this.#contents.replicatedState.summary.stateMachines.rows;
  }

  /**
   * Stores the state machines whose create records were trimmed before this backup was started.
   * Call it before the first `add` to an empty backup.
   *
   * @param rows - The cluster's table, read after the records that will be added first.
   * @param firstIndex - The index of the first of those records.
   */
  seedStateMachines(rows: readonly StateMachineRow[], firstIndex: LogIndex): void {
    const snapshot = this.#contents.replicatedState.snapshotBefore(firstIndex, 0);
    const stateMachines = seedTable(rows, firstIndex);
    const summary = { ...snapshot.summary, stateMachines };
    this.#contents.replicatedState = new ReplicatedState(
      { ...snapshot, summary },
      MAX_SESSIONS_IN_HEADER,
    );
  }

  /**
   * Stores the request IDs of entries that were trimmed before this backup was started. Call it
   * before the first `add` to an empty backup.
   *
   * @param rows - The cluster's encoded session table.
   * @param firstIndex - The index at which the backup starts.
   */
  setTrimmedSessions(rows: Uint8Array, firstIndex: LogIndex): void {
    const snapshot = this.#contents.replicatedState.snapshotBefore(firstIndex, 0);
    // A client that is missing from `rows` may have appended trimmed entries, so a restored cluster
    // must reject its retries instead of appending them again.
    const summary = { ...snapshot.summary, evictedUpTo: firstIndex - 1 };
    this.#contents.replicatedState = new ReplicatedState(
      { ...snapshot, summary },
      MAX_SESSIONS_IN_HEADER,
    );
    this.#trimmedSessions = sessionsBefore(rows, firstIndex);
  }

  /**
   * Verifies one or more complete records and appends them to the backup.
   *
   * @param leases - The cluster's current leases, needed if the entries that created them have been
   *   trimmed. Used only in the first call for a new backup.
   * @param firstReadableIndex - The first index that the source has not trimmed. Used only in that
   *   call.
   * @returns Null on success. Otherwise the reason why the records cannot be added.
   * @throws {DiskFailure} If the backup cannot be written.
   */
  add(
    { bytes, firstIndex, prevChecksum }: LogRead,
    leases: readonly Lease[] = [],
    firstReadableIndex = firstIndex,
  ): UnsupportedFormatError | string | null {
    const contents = this.#contents;
    // A new backup starts wherever the source log starts, which is after index 1 if it was trimmed.
    if (contents.newest === null && this.#openSegment === null) {
      Object.assign(contents, {
        firstIndex,
        firstReadableIndex,
        lastIndex: firstIndex - 1,
        lastChecksum: prevChecksum,
      });
      if (firstIndex > 1) contents.replicatedState.leases.seedFromLater(leases, firstIndex);
    }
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
    if (this.#openSegment === null) {
      this.#openSegment = this.#startSegment();
      this.#excludeOtherRuns(this.#openSegment);
    }
    const segment = this.#openSegment;
    this.#writeBatch(segment, bytes);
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
    const { header, name, file } = this.#openSegment;
    // End with an empty batch as a sync marker. Without it, corruption in the last batch would be
    // indistinguishable from an interrupted write.
    this.#writeBatch(this.#openSegment, NO_RECORDS);
    const segmentBytes = this.#openSegment.offset;
    file.writeSync(0, encodeSegmentHeader({ ...header, segmentBytes }));
    file.fsyncSync();
    // Close the file first, because some network shares cannot rename an open file.
    file.close();
    try {
      this.#disk.rename(name, segmentName(header.segmentNumber));
    } catch (thrown) {
      throw thrown instanceof DiskFailure && thrown.code === "ENOENT"
        ? new ConcurrentBackupError()
        : thrown;
    }
    this.#disk.syncDirectory();
    this.#contents.newest = header;
    this.#openSegment = null;
  }

  /**
   * Deletes the unfinished segment file to free its space after a disk error. The writer must not
   * be used afterwards. If the deletion fails, the next run deletes the file.
   */
  discard(): void {
    if (this.#openSegment === null) return;
    const { name, file } = this.#openSegment;
    orNull(() => file.close());
    orNull(() => this.#disk.remove(name));
    this.#openSegment = null;
  }

  #startSegment(): OpenSegment {
    const { newest, firstIndex, lastIndex, lastChecksum, lastTerm, replicatedState } =
      this.#contents;
    const { logId, incarnation } = this.#owner;
    const segmentNumber = (newest?.segmentNumber ?? 0) + 1;
    // Keep the original start of the log, because segments that were deleted from this directory
    // may still exist in a copy of it, or may be put back.
    const firstStoredIndex = newest?.firstStoredIndex ?? firstIndex;
    const state = replicatedState.snapshotBefore(lastIndex + 1, newest?.firstIndex ?? 0);
    const sessions = (newest === null ? this.#trimmedSessions : null) ?? state.sessions;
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
    const name = preparingName(segmentNumber) + (this.#runId === "" ? "" : `.${this.#runId}`);
    if (this.#disk.exists(name)) this.#disk.remove(name);
    const file = this.#disk.open(name, true);
    const seed = batchSeed(logId, incarnation, segmentNumber);
    return {
      header,
      seed,
      name,
      file,
      offset: encodeSegmentHeader(header).length,
      batchNumber: 1,
    };
  }

  /** Ensures that no other run can finish the segment that this run has just started. */
  #excludeOtherRuns({ header, name }: OpenSegment): void {
    const disk = this.#disk;
    const isFinished = (): boolean => disk.exists(segmentName(header.segmentNumber));
    const others = temporaryNames(disk).filter((other) => other !== name);
    // Two runs that start together must not delete each other's files, so the lower name wins.
    const yields = others.some((other) => other < name && !this.#leftovers.includes(other));
    if (yields || isFinished()) throw new ConcurrentBackupError();
    for (const other of others) {
      try {
        disk.remove(other);
      } catch (thrown) {
        // An SMB server refuses to delete a file that another process has open.
        if (thrown instanceof DiskFailure && thrown.code === "EBUSY")
          throw new ConcurrentBackupError();
        if (disk.exists(other)) throw thrown;
      }
    }
    if (isFinished()) throw new ConcurrentBackupError();
  }

  #writeBatch(segment: OpenSegment, records: Uint8Array): void {
    const { file, seed, offset, batchNumber: number } = segment;
    const { lastIndex, lastChecksum: checksumBefore } = this.#contents;
    const isFirst = number === 1;
    const batch = {
      isFirst,
      length: records.length,
      number,
      firstIndex: lastIndex + 1,
      checksumBefore,
    };
    file.writeSync(offset, encodeBatchHeader(batch, seed));
    file.writeSync(offset + BATCH_HEADER_BYTES, records);
    segment.offset += BATCH_HEADER_BYTES + records.length;
    segment.batchNumber += 1;
  }
}

/** Reports whether the given cluster wrote the first segment of a backup. That segment's header
 *  records the initial members of the cluster, whose incarnations are unique. */
function wasStartedBy(disk: Disk, { initialMembers }: BootstrapRecord): boolean {
  const file = disk.open(listSegmentNames(disk)[0]!, false);
  const header = readSegmentHeader(file, true);
  file.close();
  const [initial] = typeof header === "string" ? [] : (header.snapshot?.configurations ?? []);
  const incarnation = initialMembers[0]?.incarnation;
  return initial?.members.some((member) => member.incarnation === incarnation) ?? false;
}

function temporaryNames(disk: Disk): readonly string[] {
  return disk.list().filter((name) => TEMPORARY_NAME.test(name));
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
  const { first, active: last } = list;
  const [range] = scan.corruptRanges;
  if (range !== undefined)
    throw new CorruptionError(formatCorruption(range), last.name, range.offset);
  const reached = segments.map(({ name }) => name);
  const other = fileNames.find((name) => !reached.includes(name));
  if (other !== undefined) throw new CorruptionError(INCOMPLETE_FILE_REASON, other, 0);
  const { state: replicatedState } = replayState(segments, last, scan, MAX_SESSIONS_IN_HEADER);
  list.close();
  return {
    firstIndex: first.firstIndex,
    firstReadableIndex: last.header.firstReadableIndex,
    lastIndex: scan.lastIndex,
    lastChecksum: scan.lastChecksum,
    lastTerm: replicatedState.termRuns.at(-1)?.term ?? first.header.termBefore,
    replicatedState,
    newest: last.header,
  };
}
