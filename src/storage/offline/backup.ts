/** Logs that no node writes to, a stopped node's or a backup: how they are read, how a backup
 *  grows, and how a new cluster is founded on one. */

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
import type { Lease } from "../../protocol/leases.ts";
import { recordHeadersOf, verifyRecords } from "../../protocol/record.ts";
import { ReplicatedState } from "../../state/replicated-state.ts";
import { sessionsBefore } from "../../state/session-table.ts";
import { initialStateOf, logIdOf } from "../directory/cluster-id.ts";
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
import { CLUSTER_NAME_FILE } from "./backup-name.ts";
import { type LogOwner, logOwnerOf } from "./offline-log.ts";

// ---------------------------------------------------------------------------------------------
// Adds closed segments to a backup, and never changes one that is there. A restored node's log
// begins in the same way.
//
// A segment is written under the name of one that is being prepared, its head last, and gets its
// own name when all of it is durable. So whatever copies the directory meanwhile finds whole
// segments, and a run that was cut off leaves at most that file, which the next one begins
// anew.
//
// Concurrent runs are kept apart without a lock, because many network shares have no working locks.
// Each run writes under a temporary name of its own. After it has created that file, it deletes the
// temporary files of other runs, and then checks that the segment does not exist yet. Of two runs
// that write the same segment, the later one therefore either finds the finished segment or has
// deleted the file that the earlier one would rename.

/** A segment that has grown so large is closed. */
const MAX_SEGMENT_BYTES = LOG_LIMITS.maxSegmentBytes;
/** A backup's heads would grow with the number of clients. All but the last one count as forgotten
 *  there; `restore` finds the others again in the records. */
const MAX_SESSIONS_IN_HEADER = 1;
/** The name of a segment that is being written, with the ID of the run if it has one. */
const TEMPORARY_NAME = /^\d{10}\.preparing(\.[0-9a-f]+)?$/;
/** Names that may exist in a directory that becomes a backup: temporary files, the lock files of
 *  earlier versions, and what file systems, file servers and file managers create by themselves. */
const IGNORED_NAMES = [
  TEMPORARY_NAME,
  new RegExp(`^${CLUSTER_NAME_FILE}$`),
  /^(lock|lock\.holder|lost\+found|System Volume Information|\$RECYCLE\.BIN)$/i,
  /^(Thumbs\.db|desktop\.ini|@eaDir|@Recycle|@Recently-Snapshot|[#~](recycle|snapshot))$/i,
  /^\.(_.*|DS_Store|Apple.*|Spotlight-V100|fseventsd|TemporaryItems|Trash.*|recycle|@.*)$/,
  /^\.(nfs.*|smb.*|fuse_hidden.*|snapshots?|zfs|stfolder)$/,
];

/** The reason that `BackupWriter.open` returns for the backup of an unrelated cluster. */
export const OTHER_CLUSTER_REASON = "the directory contains a backup of another cluster";
/** The reason that `BackupWriter.open` returns for the backup of this cluster's predecessor. */
export const PREDECESSOR_REASON =
  "the directory contains a backup of the older cluster from which this cluster was restored or recovered";

/** Another run of `raft backup` writes to the same directory, so this run must stop. */
export class ConcurrentBackupError extends DiskFailure {
  constructor() {
    super("EBUSY", ".", "another backup is being written to this directory");
  }
}

const NO_RECORDS = new Uint8Array(0);

/** What the closed segments hold, and the one that is being written. */
interface BackupContents {
  firstIndex: LogIndex;
  /** The first index that was not trimmed. It may lie inside the first record. */
  firstEntry: LogIndex;
  lastIndex: LogIndex;
  lastChecksum: number;
  lastTerm: Term;
  replicatedState: ReplicatedState;
  /** Null: there is none yet. */
  newest: Pick<SegmentHeader, "segmentNumber" | "firstIndex" | "logStart"> | null;
}

/** The segment that is being written. */
interface OpenSegment {
  readonly header: Omit<SegmentHeader, "headerBytes">;
  readonly seed: number;
  /** The temporary name of `file`. */
  readonly name: string;
  readonly file: DiskFile;
  /** Where the next batch goes, and its number. */
  offset: number;
  batchNumber: number;
}

export class BackupWriter {
  readonly #disk: Disk;
  readonly #owner: LogOwner;
  readonly #contents: BackupContents;
  readonly #runId: string;
  /** The temporary files that existed when this run started. */
  readonly #leftovers: readonly string[];
  #openSegment: OpenSegment | null = null;
  /** The sessions for the header of the first segment; null if there are none to add. */
  #trimmedSessions: Uint8Array | null = null;

  private constructor(disk: Disk, owner: LogOwner, contents: BackupContents, runId: string) {
    this.#runId = runId;
    this.#leftovers = temporaryNames(disk);
    this.#disk = disk;
    this.#owner = owner;
    this.#contents = contents;
  }

  /** Begins a log where there is none, as that directory's own. */
  static create(
    disk: Disk,
    owner: LogOwner,
    replicatedState: ReplicatedState,
    runId = "",
  ): BackupWriter {
    const empty = { firstIndex: 1, lastIndex: 0, lastChecksum: 0, lastTerm: 0, newest: null };
    return new BackupWriter(disk, owner, { ...empty, firstEntry: 1, replicatedState }, runId);
  }

  /** Goes on with that cluster's backup, or begins one. A string is the reason why the directory
   *  cannot be one. `runId`: random hex digits, required if other runs may write to the directory
   *  concurrently. Throws StorageDamage, or DiskError. */
  static open(disk: Disk, bootstrapRecord: BootstrapRecord, runId = ""): BackupWriter | string {
    const owner = { clusterId: logIdOf(bootstrapRecord), incarnation: BACKUP_INCARNATION };
    const leases = disk.list();
    if (listSegmentNames(disk).length === 0) {
      const other = leases.find((name) => !IGNORED_NAMES.some((known) => known.test(name)));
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
    if (existingOwner.clusterId !== owner.clusterId) return OTHER_CLUSTER_REASON;
    const contents = scanBackup(disk, owner);
    // A successor shares its predecessor's entries, so matching checksums do not prove that a
    // backup of only those entries is its own.
    const isInherited = contents.lastIndex <= (bootstrapRecord.predecessor?.index ?? 0);
    if (isInherited && !wasStartedBy(disk, bootstrapRecord)) return PREDECESSOR_REASON;
    return new BackupWriter(disk, owner, contents, runId);
  }

  /** Reports whether `page`, which starts with the record that contains `lastIndex`, shows the same
   *  history as this backup. */
  matches({ bytes }: LogRead): boolean {
    return recordHeadersOf(bytes)[0]?.checksum === this.#contents.lastChecksum;
  }

  get firstIndex(): LogIndex {
    return Math.max(this.#contents.firstIndex, this.#contents.firstEntry);
  }

  /** Below firstIndex: nothing is there yet. */
  get lastIndex(): LogIndex {
    return this.#contents.lastIndex;
  }

  /**
   * Stores the request IDs of entries that were trimmed before this backup was started. Call it
   * before the first `add` to an empty backup.
   *
   * @param rows - The cluster's encoded session table; empty if it is not available.
   * @param firstIndex - The index at which the backup starts.
   */
  setTrimmedSessions(rows: Uint8Array, firstIndex: LogIndex): void {
    const header = this.#contents.replicatedState.snapshotBefore(firstIndex, 0);
    // A client that is missing from `rows` may have appended trimmed entries, so a restored cluster
    // must reject its retries instead of appending them again.
    const summary = { ...header.summary, evictedUpTo: firstIndex - 1 };
    this.#contents.replicatedState = new ReplicatedState(
      { ...header, summary },
      MAX_SESSIONS_IN_HEADER,
    );
    this.#trimmedSessions = sessionsBefore(rows, firstIndex);
  }

  /** Adds whole records, at least one. A string is the reason why they do not follow what is there;
   *  then nothing was added. `leases`: the cluster's of late, for a backup that begins behind the
   *  entries that made them. `firstEntry`: for the first call, the first index that the source has
   *  not trimmed. Throws DiskError. */
  add(
    { bytes, firstIndex, prevChecksum }: LogRead,
    leases: readonly Lease[] = [],
    firstEntry = firstIndex,
  ): UnsupportedFormatError | string | null {
    const contents = this.#contents;
    // The log that is copied begins here: it may have let its oldest entries go.
    if (contents.newest === null && this.#openSegment === null) {
      Object.assign(contents, {
        firstIndex,
        firstEntry,
        lastIndex: firstIndex - 1,
        lastChecksum: prevChecksum,
      });
      if (firstIndex > 1) contents.replicatedState.leases.seedFromLater(leases, firstIndex);
    }
    const verified = verifyRecords(bytes, contents.lastChecksum, contents.lastIndex + 1);
    if ("reason" in verified) return verified.reason;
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

  /** All that was added is durable on return. Throws DiskError. */
  close(): void {
    if (this.#openSegment === null) return;
    const { header: head, name, file } = this.#openSegment;
    // A seal: without it the last batch could not be told from one that was cut off.
    this.#writeBatch(this.#openSegment, NO_RECORDS);
    const segmentBytes = this.#openSegment.offset;
    file.writeSync(0, encodeSegmentHeader({ ...head, segmentBytes }));
    file.fsyncSync();
    // Some shares cannot rename an open file.
    file.close();
    try {
      this.#disk.rename(name, segmentName(head.segmentNumber));
    } catch (thrown) {
      throw thrown instanceof DiskFailure && thrown.code === "ENOENT"
        ? new ConcurrentBackupError()
        : thrown;
    }
    this.#disk.syncDirectory();
    this.#contents.newest = head;
    this.#openSegment = null;
  }

  /** Gives back the room of what is in no closed segment, where the disk has refused more. Nothing
   *  can be added afterwards. If the disk refuses this too, the next run deletes the file. */
  discard(): void {
    if (this.#openSegment === null) return;
    const { name, file } = this.#openSegment;
    orNull(() => file.close());
    orNull(() => this.#disk.remove(name));
    this.#openSegment = null;
  }

  #startSegment(): OpenSegment {
    const {
      newest,
      firstIndex,
      lastIndex,
      lastChecksum: lastChain,
      lastTerm,
      replicatedState: derived,
    } = this.#contents;
    const { clusterId, incarnation } = this.#owner;
    const segmentNumber = (newest?.segmentNumber ?? 0) + 1;
    // Files that were deleted here may still be in a copy, or come back.
    const logStart = newest?.logStart ?? firstIndex;
    const state = derived.snapshotBefore(lastIndex + 1, newest?.firstIndex ?? 0);
    const sessions = (newest === null ? this.#trimmedSessions : null) ?? state.sessions;
    const header = {
      segmentBytes: 0,
      segmentNumber,
      clusterId,
      firstIndex: lastIndex + 1,
      termBefore: lastTerm,
      checksumBefore: lastChain,
      firstBatch: 1,
      logStart,
      firstEntry: this.#contents.firstEntry,
      previousSegment: newest?.segmentNumber ?? 0,
      snapshot: { ...state, sessions },
    };
    const name = preparingName(segmentNumber) + (this.#runId === "" ? "" : `.${this.#runId}`);
    if (this.#disk.exists(name)) this.#disk.remove(name);
    const file = this.#disk.open(name, true);
    const seed = batchSeed(clusterId, incarnation, segmentNumber);
    return {
      header,
      seed,
      name,
      file,
      offset: encodeSegmentHeader(header).length,
      batchNumber: 1,
    };
  }

  /** Makes sure that no other run can finish the segment that this run has just begun. */
  #excludeOtherRuns({ header: head, name }: OpenSegment): void {
    const disk = this.#disk;
    const isFinished = (): boolean => disk.exists(segmentName(head.segmentNumber));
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

/** Throws StorageDamage where the end is not whole: what came behind it could not be read. */
function scanBackup(disk: Disk, owner: LogOwner): BackupContents {
  // Listed first, because a segment that a concurrent run adds during the scan is not corrupt.
  const leases = listSegmentNames(disk);
  const { segments, scan } = findLog({ disk, ...owner, limits: LOG_LIMITS });
  const list = new SegmentList(segments);
  const { first, active: last } = list;
  const [range] = scan.corruptRanges;
  if (range !== undefined)
    throw new CorruptionError(formatCorruption(range), last.name, range.offset);
  const reached = segments.map(({ name }) => name);
  const other = leases.find((name) => !reached.includes(name));
  if (other !== undefined) throw new CorruptionError(INCOMPLETE_FILE_REASON, other, 0);
  const { state: replicatedState } = replayState(segments, last, scan, MAX_SESSIONS_IN_HEADER);
  list.close();
  return {
    firstIndex: first.firstIndex,
    firstEntry: last.header.firstEntry,
    lastIndex: scan.lastIndex,
    lastChecksum: scan.lastChecksum,
    lastTerm: replicatedState.termRuns.at(-1)?.term ?? first.header.termBefore,
    replicatedState,
    newest: last.header,
  };
}
