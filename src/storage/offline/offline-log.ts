/** Purpose. */

import { assert } from "../../base/assert.ts";
import type { ClusterId, LogIndex } from "../../base/types.ts";
import { type Disk, CorruptionError } from "../../os/disk.ts";
import { ReplicatedState, type StateSnapshot } from "../../state/replicated-state.ts";
import { logIdOf } from "../directory/cluster-id.ts";
import { CORRUPTION_MARKER_FILE, readCorruptionMarker } from "../directory/corruption-marker.ts";
import { IDENTITY_FILE } from "../directory/files.ts";
import { HARD_STATE_FILE } from "../directory/hard-state.ts";
import { tryReadIdentity, type Identity } from "../directory/identity.ts";
import { BACKUP_INCARNATION } from "../log/batch-header.ts";
import { listSegmentNames } from "../log/file-names.ts";
import { findLog } from "../log/find-segments.ts";
import { ReadBufferPool } from "../log/read-buffers.ts";
import { readSegmentHeader, type SegmentFile } from "../log/segment-file.ts";
import { SegmentList } from "../log/segment-list.ts";
import { formatCorruption } from "../log/segment-scan.ts";
import { runToCompletion } from "../log/steps.ts";
import { type LogOptions, LOG_LIMITS, type LogLimits, type LogRead } from "../types.ts";

// ---------------------------------------------------------------------------------------------
// The log of a directory that no node writes to: a stopped node's, or a backup. Nothing in it is
// changed.
//
// A backup is a data directory without an identity: closed segments, which any tool may copy.

const CORRUPT_HEADER_REASON = "the segment header is corrupt";
export const MISSING_ENTRIES_REASON =
  "the log lost entries to corruption and has not been repaired yet";

/** Returns an error if a node's log had entries after `lastIndex` before corruption was found, and
 *  null otherwise. */
export function findMissingEntries(disk: Disk, lastIndex: LogIndex): CorruptionError | null {
  // A note that cannot be read may have named any index.
  if ((readCorruptionMarker(disk) ?? Infinity) <= lastIndex) return null;
  const reason = `${MISSING_ENTRIES_REASON}; to restore only the remaining entries, use a copy of the directory without this marker file`;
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
    ? CORRUPT_HEADER_REASON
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
    const { bootstrapRecord, logIncarnation: incarnation } = identity;
    return bootstrapRecord === null ? null : { clusterId: logIdOf(bootstrapRecord), incarnation };
  }
  // A node's that has lost its identity is no backup.
  if (disk.exists(IDENTITY_FILE) || disk.exists(HARD_STATE_FILE)) return null;
  for (const name of listSegmentNames(disk)) {
    const file = disk.open(name, false);
    const header = readSegmentHeader(file, false);
    file.close();
    if (typeof header !== "string")
      return { clusterId: header.clusterId, incarnation: BACKUP_INCARNATION };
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
    corruption: CorruptionError | null,
  ) {
    this.clusterId = clusterId;
    this.corruption = corruption;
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
    const errors: CorruptionError[] = [];
    const recordError = (corruption: CorruptionError): void => void errors.push(corruption);
    const { segments, scan } = findLog({ disk, ...owner, limits }, from, recordError);
    const missing = findMissingEntries(disk, scan.lastIndex);
    if (missing !== null) recordError(missing);
    const list = new SegmentList(segments);
    // `read` never reaches the last segment if that one holds no entry.
    if (list.active.firstIndex > scan.lastIndex && !list.active.isHeaderIntact())
      recordError(new CorruptionError(CORRUPT_HEADER_REASON, list.active.name, 0));
    const log = new OfflineLog(owner.clusterId, list, scan.lastIndex, errors[0] ?? null);
    return log.lastIndex < log.firstIndex && log.corruption === null ? null : log;
  }

  /** Whole records from the one that contains `index`, at least one, at most `maxBytes` beyond the
   *  first. Throws StorageDamage, or DiskError. */
  read(index: LogIndex, maxBytes: number): LogRead {
    const segment = this.#segments.containing(index);
    assert(segment !== undefined, () => `entry ${index} is not in the log`);
    if (segment !== this.#verified && !segment.isHeaderIntact())
      throw new CorruptionError(CORRUPT_HEADER_REASON, segment.name, 0);
    this.#verified = segment;
    const read = (): LogRead | null => segment.read(index, maxBytes, this.#memory);
    let found = read();
    if (found === null && !segment.isCorruptAt(index)) {
      runToCompletion(segment.seek(index, this.#memory));
      found = read();
    }
    this.#segments.markRead(segment);
    if (found !== null) return found;
    const range = segment.corruptRanges.find(({ from, to }) => from <= index && index <= to);
    const reason = range === undefined ? `entry ${index} cannot be read` : formatCorruption(range);
    throw new CorruptionError(reason, segment.name, range?.offset ?? 0);
  }

  /** What the entries in front of the first one have left: clients, locks, readers and jobs. Throws
   *  StorageDamage, or DiskError. */
  stateBeforeFirstEntry(): StateSnapshot {
    const { first } = this.#segments;
    const state = new ReplicatedState(first.readFullHeader().snapshot!);
    const { firstIndex } = this.read(this.firstIndex, 0);
    for (let next = first.firstIndex; next < firstIndex;) {
      const { bytes, lastIndex } = this.read(next, READ_CHUNK_BYTES);
      state.applyRecords(bytes);
      next = lastIndex + 1;
    }
    const { leases: names, ...header } = state.snapshotBefore(firstIndex, firstIndex);
    // A backup that was cut short may know later positions, and a child has those indexes again.
    const rows = names.rows.map((row) =>
      (row.offset ?? 0) > this.lastIndex ? { ...row, offset: this.lastIndex } : row,
    );
    return { ...header, leases: { ...names, rows } };
  }

  close(): void {
    this.#segments.close();
  }
}

// ---------------------------------------------------------------------------------------------
// Founds a new cluster of one node on the log of another one (successor.ts): `restore` copies a log to
// where none is, `recover` takes the one that lies there. The first start of the node then appends
// what is the new cluster's own.

/** Copied in one step. */
export const READ_CHUNK_BYTES = 1 << 20;
