/** Logs that no node writes to, a stopped node's or a backup: how they are read, how a backup
 *  grows, and how a new cluster is founded on one. */

import { assert } from "../../base/assert.ts";
import type {
  ClusterId,
  BootstrapRecord,
  Incarnation,
  LogIndex,
  NodeId,
  Term,
  WallMs,
} from "../../base/types.ts";
import {
  type Disk,
  type DiskError,
  DiskFailure,
  type DiskFile,
  orNull,
  CorruptionError,
  UnsupportedFormatError,
} from "../../os/disk.ts";
import type { Lease } from "../../protocol/leases.ts";
import {
  readControlCommand,
  recordHeadersOf,
  startsSuccessorCluster,
  verifyRecords,
  raisesToUnsupportedFormat,
} from "../../protocol/record.ts";
import { MAX_EARLIER_INDEXES } from "../../protocol/schemas.ts";
import { ReplicatedState, type StateSnapshot } from "../../state/replicated-state.ts";
import { sessionsBefore } from "../../state/session-table.ts";
import { CLUSTER_NAME_FILE } from "../backup-name.ts";
import {
  createHardState,
  CORRUPTION_MARKER_FILE,
  HARD_STATE_FILE,
  readCorruptionMarker,
} from "../directory/hard-state.ts";
import {
  beginWipe,
  endWipe,
  initialStateOf,
  freshIdentity,
  IDENTITY_FILE,
  tryReadIdentity,
  logIdOf,
  syncFiles,
  writeIdentity,
  type Identity,
} from "../directory/identity.ts";
import {
  BACKUP_INCARNATION,
  BATCH_HEADER_BYTES,
  batchSeed,
  encodeBatchHeader,
} from "../log/batch-header.ts";
import { preparingName, listSegmentNames, segmentName } from "../log/file-names.ts";
import { findLog, INCOMPLETE_FILE_REASON } from "../log/find-segments.ts";
import { ReadBufferPool } from "../log/read-buffers.ts";
import { readSegmentHeader, type SegmentFile } from "../log/segment-file.ts";
import { encodeSegmentHeader, type SegmentHeader } from "../log/segment-header.ts";
import { SegmentList } from "../log/segment-list.ts";
import { formatCorruption } from "../log/segment-scan.ts";
import { replayState } from "../log/state-replay.ts";
import { runToCompletion } from "../log/steps.ts";
import { openStore, type StoreProblem } from "../open.ts";
import { type LogOptions, LOG_LIMITS, type LogLimits, type LogRead } from "../types.ts";

// ---------------------------------------------------------------------------------------------
// The log of a directory that no node writes to: a stopped node's, or a backup. Nothing in it is
// changed.
//
// A backup is a data directory without an identity: closed segments, which any tool may copy.

const CORRUPT_HEADER = "the segment header is corrupt";
const MISSING = "the log lost entries to corruption and has not been repaired yet";

/** Returns an error if a node's log had entries after `lastIndex` before corruption was found, and
 *  null otherwise. */
export function findMissingEntries(disk: Disk, lastIndex: LogIndex): CorruptionError | null {
  // A note that cannot be read may have named any index.
  if ((readCorruptionMarker(disk) ?? Infinity) <= lastIndex) return null;
  const reason = `${MISSING}; to restore only the remaining entries, use a copy of the directory without this marker file`;
  return new CorruptionError(reason, CORRUPTION_MARKER_FILE, 0);
}

/** Reports whether a directory has the files of a backup, even if none of them can be read. */
export function isBackupDirectory(disk: Disk): boolean {
  const isNode = disk.exists(IDENTITY_FILE) || disk.exists(HARD_STATE_FILE);
  return !isNode && listSegmentNames(disk).length > 0;
}

/** The reason why the segments of a directory without an owner cannot be read. */
export function ownerlessReason(disk: Disk): string {
  return isBackupDirectory(disk)
    ? CORRUPT_HEADER
    : "the file cannot be checked or read without a valid identity file";
}

/** What the checksums of a log's batches are seeded with. */
export type LogOwner = Pick<LogOptions, "clusterId" | "incarnation">;

/** Whose log lies there; null: there is none, or nobody can tell. */
export function logOwnerOf(
  disk: Disk,
  identity: Identity | null = tryReadIdentity(disk),
): LogOwner | null {
  if (identity !== null) {
    const { bootstrapRecord: founding, logIncarnation: incarnation } = identity;
    return founding === null ? null : { clusterId: logIdOf(founding), incarnation };
  }
  // A node's that has lost its identity is no backup.
  if (disk.exists(IDENTITY_FILE) || disk.exists(HARD_STATE_FILE)) return null;
  for (const name of listSegmentNames(disk)) {
    const file = disk.open(name, false);
    const head = readSegmentHeader(file, false);
    file.close();
    if (typeof head !== "string")
      return { clusterId: head.clusterId, incarnation: BACKUP_INCARNATION };
  }
  return null;
}

export class OfflineLog {
  readonly clusterId: ClusterId;
  readonly firstIndex: LogIndex;
  /** The last entries of a node may never have been committed. */
  readonly lastIndex: LogIndex;
  /** Why there may have been more behind it; null: there was not. */
  readonly corruption: CorruptionError | null;
  readonly #segments: SegmentList;
  /** No turn ends here, so what was read stays as it is. */
  readonly #memory = new ReadBufferPool();
  /** The last segment whose header was verified in full. */
  #verified: SegmentFile | null = null;

  private constructor(
    clusterId: ClusterId,
    segments: SegmentList,
    lastIndex: LogIndex,
    damage: CorruptionError | null,
  ) {
    this.clusterId = clusterId;
    this.corruption = damage;
    this.#segments = segments;
    this.firstIndex = Math.max(segments.first.firstIndex, segments.active.header.firstEntry);
    this.lastIndex = lastIndex;
  }

  /** Null: there is none, or no entry in it. With `from` it may begin behind what is damaged in
   *  front of that entry. Throws StorageDamage, or DiskError. */
  static open(disk: Disk, from?: LogIndex, limits: LogLimits = LOG_LIMITS): OfflineLog | null {
    const owner = logOwnerOf(disk);
    const [oldest] = listSegmentNames(disk);
    if (oldest === undefined) return null;
    if (owner === null) throw new CorruptionError(ownerlessReason(disk), oldest, 0);
    const lost: CorruptionError[] = [];
    const note = (damage: CorruptionError): void => void lost.push(damage);
    const { segments, scan } = findLog({ disk, ...owner, limits }, from, note);
    const missing = findMissingEntries(disk, scan.lastIndex);
    if (missing !== null) note(missing);
    const list = new SegmentList(segments);
    // `read` never reaches the last segment if that one holds no entry.
    if (list.active.firstIndex > scan.lastIndex && !list.active.isHeaderIntact())
      note(new CorruptionError(CORRUPT_HEADER, list.active.name, 0));
    const log = new OfflineLog(owner.clusterId, list, scan.lastIndex, lost[0] ?? null);
    return log.lastIndex < log.firstIndex && log.corruption === null ? null : log;
  }

  /** Whole records from the one that contains `index`, at least one, at most `bytesMax` beyond the
   *  first. Throws StorageDamage, or DiskError. */
  read(index: LogIndex, bytesMax: number): LogRead {
    const segment = this.#segments.containing(index);
    assert(segment !== undefined, () => `entry ${index} is not in the log`);
    if (segment !== this.#verified && !segment.isHeaderIntact())
      throw new CorruptionError(CORRUPT_HEADER, segment.name, 0);
    this.#verified = segment;
    const read = (): LogRead | null => segment.read(index, bytesMax, this.#memory);
    let found = read();
    if (found === null && !segment.isCorruptAt(index)) {
      runToCompletion(segment.seek(index, this.#memory));
      found = read();
    }
    this.#segments.markRead(segment);
    if (found !== null) return found;
    const gap = segment.corruptRanges.find(({ from, to }) => from <= index && index <= to);
    const reason = gap === undefined ? `entry ${index} cannot be read` : formatCorruption(gap);
    throw new CorruptionError(reason, segment.name, gap?.offset ?? 0);
  }

  /** What the entries in front of the first one have left: clients, locks, readers and jobs. Throws
   *  StorageDamage, or DiskError. */
  stateBeforeFirstEntry(): StateSnapshot {
    const { first } = this.#segments;
    const derived = new ReplicatedState(first.readFullHeader().snapshot!);
    const { firstIndex } = this.read(this.firstIndex, 0);
    for (let next = first.firstIndex; next < firstIndex;) {
      const { bytes, lastIndex } = this.read(next, STEP_BYTES);
      derived.applyRecords(bytes);
      next = lastIndex + 1;
    }
    const { leases: names, ...head } = derived.snapshotBefore(firstIndex, firstIndex);
    // A backup that was cut short may know later positions, and a child has those indexes again.
    const rows = names.rows.map((row) =>
      (row.offset ?? 0) > this.lastIndex ? { ...row, offset: this.lastIndex } : row,
    );
    return { ...head, leases: { ...names, rows } };
  }

  close(): void {
    this.#segments.close();
  }
}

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

// ---------------------------------------------------------------------------------------------
// Founds a new cluster of one node on the log of another one (successor.ts): `restore` copies a log to
// where none is, `recover` takes the one that lies there. The first start of the node then appends
// what is the new cluster's own.

/** Copied in one step. */
const STEP_BYTES = 1 << 20;

interface Founder {
  readonly cluster: string;
  readonly id: NodeId;
  /** 16 random bytes as hex. */
  readonly incarnation: Incarnation;
  readonly nowMs: WallMs;
}

/** Rests behind each step, with the last index that is copied. Where it is cut off, the next start
 *  of a node makes the directory empty. Throws StorageDamage where the log is damaged, or
 *  DiskError. */
export function* restore(
  source: OfflineLog,
  disk: Disk,
  founder: Founder,
): Generator<LogIndex, Identity, void> {
  if (source.corruption !== null) throw source.corruption;
  beginWipe(disk);
  const owner = { clusterId: source.clusterId, incarnation: founder.incarnation };
  // The old configuration is kept, as in `recover`, so that status knows how many voters the old
  // cluster had. The new cluster's first record replaces it before the node starts.
  const copy = BackupWriter.begin(disk, owner, new ReplicatedState(source.stateBeforeFirstEntry()));
  const earlier: LogIndex[] = [];
  for (let next = source.firstIndex; next <= source.lastIndex; next = copy.lastIndex + 1) {
    const read = source.read(next, STEP_BYTES);
    const problem = copy.add(read, [], source.firstIndex);
    if (problem instanceof UnsupportedFormatError) throw problem;
    if (problem !== null) throw new CorruptionError(problem, ".", 0);
    const foundings = recordHeadersOf(read.bytes).filter(startsSuccessorCluster);
    earlier.push(...foundings.map(({ firstIndex }) => firstIndex - 1));
    yield copy.lastIndex;
  }
  copy.close();
  const founding = foundingOn(source, earlier, founder);
  createHardState(disk, { term: founding.predecessor?.term ?? 0, votedFor: null });
  const identity = identityOf(founding, founder.incarnation, founder);
  writeIdentity(disk, identity);
  endWipe(disk);
  return identity;
}

/** Of a stopped node, whose log it leaves as it is, and which has an entry. One rename decides:
 *  until then the directory is the old cluster's, as whose member it has `before`. Throws
 *  StorageDamage, or DiskError. */
export function recover(
  disk: Disk,
  before: Identity,
  born: Pick<Founder, "incarnation" | "nowMs">,
  limits = LOG_LIMITS,
): Identity | StoreProblem {
  const { bootstrapRecord: founding, logIncarnation, cluster, id } = before;
  assert(founding !== null, "cannot recover a node that was never bootstrapped");
  const clusterId = logIdOf(founding);
  const onFatal = ({ message }: DiskError): void => {
    throw new CorruptionError(message, ".", 0);
  };
  const options = {
    disk,
    clusterId,
    incarnation: logIncarnation,
    bootstrapRecord: founding,
    limits,
    nowMs: 0,
  };
  // It may be a copy. A start makes durable only what else it reads.
  syncFiles(disk);
  const store = openStore({ ...options, onFatal });
  if (!store.ok) return store;
  store.log.close();
  store.hardStateStore.close();
  const log = OfflineLog.open(disk, undefined, limits);
  assert(log !== null, "the log is empty after it was opened");
  // What the note says is told below, with all that the start has found.
  if (log.corruption !== null && log.corruption.file !== CORRUPTION_MARKER_FILE)
    throw log.corruption;
  if (store.minCommitIndexToVote > 0) {
    const reason = [MISSING, ...store.notes].join("; ");
    throw new CorruptionError(reason, CORRUPTION_MARKER_FILE, 0);
  }
  const { earlierIndexes: earlier, index } = founding.predecessor ?? {
    earlierIndexes: [],
    index: 0,
  };
  const ends = [...earlier, index].filter((end) => end > 0 && end < log.lastIndex);
  const founder = { ...born, cluster, id };
  const identity = identityOf(foundingOn(log, ends, founder), logIncarnation, founder);
  log.close();
  writeIdentity(disk, identity);
  return identity;
}

/** `earlier`: where that log ended when other clusters were founded on it. */
function foundingOn(
  log: OfflineLog,
  earlier: readonly LogIndex[],
  { cluster, id, incarnation }: Founder,
): BootstrapRecord {
  const { clusterId, lastIndex: index } = log;
  const last = recordHeadersOf(log.read(index, 0).bytes).at(-1);
  assert(last?.lastIndex === index, "the log ends in the middle of a record");
  const { term, checksum: chain } = last;
  const parent = {
    clusterId,
    index,
    term,
    checksum: chain,
    earlierIndexes: earlier.slice(-MAX_EARLIER_INDEXES),
  };
  return { cluster, initialMembers: [{ id, incarnation }], predecessor: parent };
}

function identityOf(
  founding: BootstrapRecord,
  logIncarnation: Incarnation,
  { incarnation: freshIncarnation, ...node }: Founder,
): Identity {
  const fresh = freshIdentity({ ...node, freshIncarnation });
  return {
    ...fresh,
    logIncarnation,
    bootstrapRecord: founding,
    createdAtMs: node.nowMs,
    member: true,
  };
}
