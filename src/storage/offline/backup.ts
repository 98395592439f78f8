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
const SEGMENT_BYTES = LOG_LIMITS.maxSegmentBytes;
/** A backup's heads would grow with the number of clients. All but the last one count as forgotten
 *  there; `restore` finds the others again in the records. */
const SESSIONS_MAX = 1;
/** The name of a segment that is being written, with the ID of the run if it has one. */
const TEMPORARY = /^\d{10}\.preparing(\.[0-9a-f]+)?$/;
/** Names that may exist in a directory that becomes a backup: temporary files, the lock files of
 *  earlier versions, and what file systems, file servers and file managers create by themselves. */
const HARMLESS = [
  TEMPORARY,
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
export class ConcurrentBackup extends DiskFailure {
  constructor() {
    super("EBUSY", ".", "another backup is being written to this directory");
  }
}

const NOTHING = new Uint8Array(0);

/** What the closed segments hold, and the one that is being written. */
interface Held {
  firstIndex: LogIndex;
  /** The first index that was not trimmed. It may lie inside the first record. */
  firstEntry: LogIndex;
  lastIndex: LogIndex;
  lastChain: number;
  lastTerm: Term;
  derived: ReplicatedState;
  /** Null: there is none yet. */
  newest: Pick<SegmentHeader, "segmentNumber" | "firstIndex" | "logStart"> | null;
}

/** The segment that is being written. */
interface Begun {
  readonly head: Omit<SegmentHeader, "headerBytes">;
  readonly seed: number;
  /** The temporary name of `file`. */
  readonly name: string;
  readonly file: DiskFile;
  /** Where the next batch goes, and its number. */
  offset: number;
  number: number;
}

export class BackupWriter {
  readonly #disk: Disk;
  readonly #owner: LogOwner;
  readonly #held: Held;
  readonly #runId: string;
  /** The temporary files that existed when this run started. */
  readonly #leftovers: readonly string[];
  #begun: Begun | null = null;
  /** The sessions for the header of the first segment; null if there are none to add. */
  #trimmedSessions: Uint8Array | null = null;

  private constructor(disk: Disk, owner: LogOwner, held: Held, runId: string) {
    this.#runId = runId;
    this.#leftovers = temporaryNames(disk);
    this.#disk = disk;
    this.#owner = owner;
    this.#held = held;
  }

  /** Begins a log where there is none, as that directory's own. */
  static begin(disk: Disk, owner: LogOwner, derived: ReplicatedState, runId = ""): BackupWriter {
    const empty = { firstIndex: 1, lastIndex: 0, lastChain: 0, lastTerm: 0, newest: null };
    return new BackupWriter(disk, owner, { ...empty, firstEntry: 1, derived }, runId);
  }

  /** Goes on with that cluster's backup, or begins one. A string is the reason why the directory
   *  cannot be one. `runId`: random hex digits, required if other runs may write to the directory
   *  concurrently. Throws StorageDamage, or DiskError. */
  static open(disk: Disk, founding: BootstrapRecord, runId = ""): BackupWriter | string {
    const owner = { clusterId: logIdOf(founding), incarnation: BACKUP_INCARNATION };
    const names = disk.list();
    if (listSegmentNames(disk).length === 0) {
      const other = names.find((name) => !HARMLESS.some((known) => known.test(name)));
      if (other !== undefined) return `the directory contains unrelated files, such as "${other}"`;
      const derived = new ReplicatedState(initialStateOf(founding), SESSIONS_MAX);
      return BackupWriter.begin(disk, owner, derived, runId);
    }
    const there = logOwnerOf(disk);
    if (there?.incarnation !== BACKUP_INCARNATION) return "it is the data directory of a node";
    if (there.clusterId !== owner.clusterId) return OTHER_CLUSTER_REASON;
    const held = heldBy(disk, owner);
    // A successor shares its predecessor's entries, so matching checksums do not prove that a
    // backup of only those entries is its own.
    const isInherited = held.lastIndex <= (founding.predecessor?.index ?? 0);
    if (isInherited && !wasStartedBy(disk, founding)) return PREDECESSOR_REASON;
    return new BackupWriter(disk, owner, held, runId);
  }

  /** Reports whether `page`, which starts with the record that contains `lastIndex`, shows the same
   *  history as this backup. */
  matches({ bytes }: LogRead): boolean {
    return recordHeadersOf(bytes)[0]?.checksum === this.#held.lastChain;
  }

  get firstIndex(): LogIndex {
    return Math.max(this.#held.firstIndex, this.#held.firstEntry);
  }

  /** Below firstIndex: nothing is there yet. */
  get lastIndex(): LogIndex {
    return this.#held.lastIndex;
  }

  /**
   * Stores the request IDs of entries that were trimmed before this backup was started. Call it
   * before the first `add` to an empty backup.
   *
   * @param rows - The cluster's encoded session table; empty if it is not available.
   * @param firstIndex - The index at which the backup starts.
   */
  setTrimmedSessions(rows: Uint8Array, firstIndex: LogIndex): void {
    const head = this.#held.derived.snapshotBefore(firstIndex, 0);
    // A client that is missing from `rows` may have appended trimmed entries, so a restored cluster
    // must reject its retries instead of appending them again.
    const summary = { ...head.summary, evictedUpTo: firstIndex - 1 };
    this.#held.derived = new ReplicatedState({ ...head, summary }, SESSIONS_MAX);
    this.#trimmedSessions = sessionsBefore(rows, firstIndex);
  }

  /** Adds whole records, at least one. A string is the reason why they do not follow what is there;
   *  then nothing was added. `names`: the cluster's of late, for a backup that begins behind the
   *  entries that made them. `firstEntry`: for the first call, the first index that the source has
   *  not trimmed. Throws DiskError. */
  add(
    { bytes, firstIndex, prevChecksum }: LogRead,
    names: readonly Lease[] = [],
    firstEntry = firstIndex,
  ): UnsupportedFormatError | string | null {
    const held = this.#held;
    // The log that is copied begins here: it may have let its oldest entries go.
    if (held.newest === null && this.#begun === null) {
      Object.assign(held, {
        firstIndex,
        firstEntry,
        lastIndex: firstIndex - 1,
        lastChain: prevChecksum,
      });
      if (firstIndex > 1) held.derived.leases.seedFromLater(names, firstIndex);
    }
    const verified = verifyRecords(bytes, held.lastChain, held.lastIndex + 1);
    if ("reason" in verified) return verified.reason;
    let offset = 0;
    for (const { kind, bytes: size } of verified.headers) {
      const decision = readControlCommand(kind, bytes, offset);
      if (typeof decision === "string")
        return raisesToUnsupportedFormat(kind, bytes, offset)
          ? new UnsupportedFormatError(decision, ".", 0)
          : decision;
      offset += size;
    }
    const last = verified.headers.at(-1)!;
    if (this.#begun === null) {
      this.#begun = this.#begin();
      this.#excludeOtherRuns(this.#begun);
    }
    const segment = this.#begun;
    this.#put(segment, bytes);
    held.derived.applyRecords(bytes);
    held.derived.settle(last.lastIndex);
    held.lastIndex = last.lastIndex;
    held.lastChain = last.checksum;
    held.lastTerm = last.term;
    if (segment.offset >= SEGMENT_BYTES) this.close();
    return null;
  }

  /** All that was added is durable on return. Throws DiskError. */
  close(): void {
    if (this.#begun === null) return;
    const { head, name, file } = this.#begun;
    // A seal: without it the last batch could not be told from one that was cut off.
    this.#put(this.#begun, NOTHING);
    const segmentBytes = this.#begun.offset;
    file.writeSync(0, encodeSegmentHeader({ ...head, segmentBytes }));
    file.fsyncSync();
    // Some shares cannot rename an open file.
    file.close();
    try {
      this.#disk.rename(name, segmentName(head.segmentNumber));
    } catch (thrown) {
      throw thrown instanceof DiskFailure && thrown.code === "ENOENT"
        ? new ConcurrentBackup()
        : thrown;
    }
    this.#disk.syncDirectory();
    this.#held.newest = head;
    this.#begun = null;
  }

  /** Gives back the room of what is in no closed segment, where the disk has refused more. Nothing
   *  can be added afterwards. If the disk refuses this too, the next run deletes the file. */
  discard(): void {
    if (this.#begun === null) return;
    const { name, file } = this.#begun;
    orNull(() => file.close());
    orNull(() => this.#disk.remove(name));
    this.#begun = null;
  }

  #begin(): Begun {
    const { newest, firstIndex, lastIndex, lastChain, lastTerm, derived } = this.#held;
    const { clusterId, incarnation } = this.#owner;
    const segmentNumber = (newest?.segmentNumber ?? 0) + 1;
    // Files that were deleted here may still be in a copy, or come back.
    const logStart = newest?.logStart ?? firstIndex;
    const state = derived.snapshotBefore(lastIndex + 1, newest?.firstIndex ?? 0);
    const sessions = (newest === null ? this.#trimmedSessions : null) ?? state.sessions;
    const head = {
      segmentBytes: 0,
      segmentNumber,
      clusterId,
      firstIndex: lastIndex + 1,
      termBefore: lastTerm,
      checksumBefore: lastChain,
      firstBatch: 1,
      logStart,
      firstEntry: this.#held.firstEntry,
      previousSegment: newest?.segmentNumber ?? 0,
      snapshot: { ...state, sessions },
    };
    const name = preparingName(segmentNumber) + (this.#runId === "" ? "" : `.${this.#runId}`);
    if (this.#disk.exists(name)) this.#disk.remove(name);
    const file = this.#disk.open(name, true);
    const seed = batchSeed(clusterId, incarnation, segmentNumber);
    return { head, seed, name, file, offset: encodeSegmentHeader(head).length, number: 1 };
  }

  /** Makes sure that no other run can finish the segment that this run has just begun. */
  #excludeOtherRuns({ head, name }: Begun): void {
    const disk = this.#disk;
    const isFinished = (): boolean => disk.exists(segmentName(head.segmentNumber));
    const others = temporaryNames(disk).filter((other) => other !== name);
    // Two runs that start together must not delete each other's files, so the lower name wins.
    const yields = others.some((other) => other < name && !this.#leftovers.includes(other));
    if (yields || isFinished()) throw new ConcurrentBackup();
    for (const other of others) {
      try {
        disk.remove(other);
      } catch (thrown) {
        // An SMB server refuses to delete a file that another process has open.
        if (thrown instanceof DiskFailure && thrown.code === "EBUSY") throw new ConcurrentBackup();
        if (disk.exists(other)) throw thrown;
      }
    }
    if (isFinished()) throw new ConcurrentBackup();
  }

  #put(segment: Begun, records: Uint8Array): void {
    const { file, seed, offset, number } = segment;
    const { lastIndex, lastChain: checksumBefore } = this.#held;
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
    segment.number += 1;
  }
}

/** Reports whether the given cluster wrote the first segment of a backup. That segment's header
 *  records the initial members of the cluster, whose incarnations are unique. */
function wasStartedBy(disk: Disk, { initialMembers: founders }: BootstrapRecord): boolean {
  const file = disk.open(listSegmentNames(disk)[0]!, false);
  const head = readSegmentHeader(file, true);
  file.close();
  const [initial] = typeof head === "string" ? [] : (head.snapshot?.configurations ?? []);
  const incarnation = founders[0]?.incarnation;
  return initial?.members.some((member) => member.incarnation === incarnation) ?? false;
}

function temporaryNames(disk: Disk): readonly string[] {
  return disk.list().filter((name) => TEMPORARY.test(name));
}

/** Throws StorageDamage where the end is not whole: what came behind it could not be read. */
function heldBy(disk: Disk, owner: LogOwner): Held {
  // Listed first, because a segment that a concurrent run adds during the scan is not corrupt.
  const names = listSegmentNames(disk);
  const { segments, scan } = findLog({ disk, ...owner, limits: LOG_LIMITS });
  const list = new SegmentList(segments);
  const { first, active: last } = list;
  const [gap] = scan.corruptRanges;
  if (gap !== undefined) throw new CorruptionError(formatCorruption(gap), last.name, gap.offset);
  const reached = segments.map(({ name }) => name);
  const other = names.find((name) => !reached.includes(name));
  if (other !== undefined) throw new CorruptionError(INCOMPLETE_FILE_REASON, other, 0);
  const { state: derived } = replayState(segments, last, scan, SESSIONS_MAX);
  list.close();
  return {
    firstIndex: first.firstIndex,
    firstEntry: last.header.firstEntry,
    lastIndex: scan.lastIndex,
    lastChain: scan.lastChecksum,
    lastTerm: derived.termRuns.at(-1)?.term ?? first.header.termBefore,
    derived,
    newest: last.header,
  };
}
