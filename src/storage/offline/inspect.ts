/**
 * Summarizes a data directory or a backup for commands such as `raft status` and `raft wipe`,
 * without locking or changing it.
 */

import type { BootstrapRecord, LogIndex, WallMs } from "../../base/types.ts";
import { type Disk, DiskFailure, orNull, UnsupportedFormatError } from "../../base/os/disk.ts";
import { IDENTITY_FILE, isRaftStateFile } from "../directory/files.ts";
import type { Identity } from "../directory/identity-file.ts";
import { readIdentity } from "../directory/identity.ts";
import { incompleteReasonOf, type StoreState } from "../../formats/store-log.ts";
import { countEntriesBetween } from "../../formats/successor.ts";
import { listSegmentNames, parseSegmentName } from "../log/file-names.ts";
import { classifyFile } from "../log/find-segments.ts";
import { hasUnsupportedHeader, readSegmentHeader, SegmentFile } from "../log/segment-file.ts";
import type { SegmentScan } from "../log/segment-scan.ts";
import { LOG_LIMITS } from "../types.ts";
import { isBackupDirectory, type LogOwner, logOwnerOf, OfflineLog } from "./offline-log.ts";

/** The maximum number of scans of a directory in which a running node keeps deleting segments. */
const MAX_SCAN_ATTEMPTS = 10;

/** A summary of a data directory or backup, to show to the user before a command changes it. */
export interface Inspection {
  /** The directory's identity, or null if the identity file is missing or unreadable. */
  readonly identity: Identity | null;
  /** The reason why this release cannot read the data of another release. Null if it can. */
  readonly unsupportedReason: string | null;
  /** True if the directory is a backup and not the data directory of a node. */
  readonly isBackup: boolean;
  /** The number of entries in the log, or null if it is unknown. */
  readonly entries: number | null;
  readonly lastIndex: number | null;
  /** The term of the last entry, or null if it is unknown. */
  readonly lastTerm: number | null;
  /**
   * The latest time at which the node started, shut down, or wrote its log or vote. Null if the
   * identity file is unreadable.
   */
  readonly lastUsedMs: WallMs | null;
}

/** Summarizes an open directory. Returns null if it has no identity file and no log. */
export function inspectDisk(disk: Disk): Inspection | null {
  if (!disk.exists(IDENTITY_FILE) && listSegmentNames(disk).length === 0) return null;
  const read = readIdentity(disk);
  const identity = read === null ? null : read.ok ? read.identity : read.found;
  const owner = logOwnerOf(disk, identity);
  const details = {
    unsupportedReason: findUnsupportedReason(disk),
    identity,
    isBackup: isBackupDirectory(disk),
    lastUsedMs: identity === null ? null : lastUseOf(disk, identity),
  };
  // Segment files cannot be read without their owner, but they may well have entries.
  if (owner === null)
    return { ...details, ...(listSegmentNames(disk).length === 0 ? EMPTY_LOG : UNKNOWN_LOG) };
  const predecessor = identity?.bootstrapRecord?.predecessor ?? null;
  return { ...details, ...endOfLog(disk, owner, predecessor) };
}

/**
 * Returns the reason why this release cannot read a data directory or backup of another release, or
 * null. Call it before anything is written to the directory, including the lock file.
 *
 * Only the identity file is read if it is valid. Newer records in such a directory are found later,
 * by {@link inspectDisk}.
 */
export function findUnsupportedReason(disk: Disk): string | null {
  const read = readIdentity(disk);
  if (read?.ok === true) return null;
  if (read?.isUnsupported === true) return read.reason;
  // A backup has no identity file, and a node may have lost it. The oldest intact header decides.
  for (const name of listSegmentNames(disk)) {
    const file = disk.open(name, false);
    try {
      const header = readSegmentHeader(file, false);
      if (typeof header !== "string") return null;
      if (hasUnsupportedHeader(file)) return header;
    } finally {
      file.close();
    }
  }
  return null;
}

/** The state of the key-value store at the end of a log, and the index at which that log begins. */
export interface StoreInLog {
  readonly store: StoreState;
  readonly firstIndex: LogIndex;
}

/** Returns the store in an open directory, or null if its log is empty or unreadable. */
export function inspectDiskStore(disk: Disk, limits = LOG_LIMITS): StoreInLog | null {
  const log = orNull(() => OfflineLog.open(disk, undefined, limits));
  if (log === null) return null;
  const store = orNull(() => log.storeState());
  log.close();
  return store === null ? null : { store, firstIndex: log.firstIndex };
}

/**
 * Returns the index before which a node's log may lack user entries that its cluster still had (see
 * `OfflineLog.firstUntrimmedIndex`). Returns null if it lacks none, or is unreadable.
 */
export function findMissingCopies(disk: Disk, limits = LOG_LIMITS): LogIndex | null {
  const log = orNull(() => OfflineLog.openEvenIfEmpty(disk, undefined, limits));
  if (log === null) return null;
  const { firstUntrimmedIndex, firstRetainedIndex } = log;
  log.close();
  return firstUntrimmedIndex < firstRetainedIndex ? firstRetainedIndex : null;
}

/** Reports whether a log lacks a part of the store, so that no service could load it. */
export function isIncomplete({ store, firstIndex }: StoreInLog): boolean {
  return incompleteReasonOf(store, firstIndex) !== null;
}

/** Reports whether the last stretch of a log has entries, and all that the store needs. */
export function isRestorable(log: StoreInLog & { readonly lastIndex: LogIndex }): boolean {
  return log.firstIndex <= log.lastIndex && !isIncomplete(log);
}

const EMPTY_LOG = { entries: 0, lastIndex: 0, lastTerm: 0 };
const UNKNOWN_LOG = { entries: null, lastIndex: null, lastTerm: null };

function lastUseOf(disk: Disk, identity: Identity): WallMs {
  const files = disk.list().filter(isRaftStateFile);
  return Math.max(identity.lastUsedMs, ...files.map((name) => disk.modifiedMs(name) ?? 0));
}

/**
 * Finds the last entry of a log. The search starts at the newest segment, so its duration does not
 * depend on the length of the log.
 */
function endOfLog(
  disk: Disk,
  owner: LogOwner,
  predecessor: BootstrapRecord["predecessor"],
): Pick<Inspection, "entries" | "lastIndex" | "lastTerm"> & {
  readonly unsupportedReason?: string;
} {
  const options = { disk, ...owner, limits: LOG_LIMITS };
  return withSegmentNumbers(disk, (segmentNumbers) => {
    for (const segmentNumber of segmentNumbers.toReversed()) {
      const segment = classifyFile(options, segmentNumber, segmentNumber === segmentNumbers.at(-1));
      const scan = segment instanceof SegmentFile ? tryScan(segment) : null;
      const unsupported = [segment, scan].find((each) => each instanceof UnsupportedFormatError);
      if (unsupported !== undefined)
        return { ...UNKNOWN_LOG, unsupportedReason: unsupported.message };
      if (!(segment instanceof SegmentFile) || scan === null || scan instanceof Error) continue;
      if (scan.nextBatch === segment.header.firstBatch) continue;
      const { lastIndex } = scan;
      const { firstReadableIndex } = segment.header;
      const lastTerm = scan.records.at(-1)?.header.term ?? segment.header.termBefore;
      return {
        entries: countEntriesBetween(predecessor, firstReadableIndex - 1, lastIndex),
        lastIndex,
        lastTerm,
      };
    }
    return UNKNOWN_LOG;
  });
}

/** Scans and closes a segment file. Returns an error instead of throwing, unless it was deleted. */
function tryScan(segment: SegmentFile): SegmentScan | Error {
  try {
    return segment.scan();
  } catch (thrown) {
    if (isFileMissing(thrown) || !(thrown instanceof Error)) throw thrown;
    return thrown;
  } finally {
    segment.close();
  }
}

/**
 * Calls `scanSegments` with the numbers of all segment files in a directory. Starts over if a
 * running node deletes one of the files during the call.
 *
 * @throws {DiskFailure} If a file cannot be read, or files keep disappearing.
 */
export function withSegmentNumbers<T>(
  disk: Disk,
  scanSegments: (segmentNumbers: readonly number[]) => T,
): T {
  for (let attempts = 1; ; attempts += 1) {
    try {
      return scanSegments(disk.list().flatMap((name) => parseSegmentName(name) ?? []));
    } catch (thrown) {
      if (!isFileMissing(thrown) || attempts === MAX_SCAN_ATTEMPTS) throw thrown;
    }
  }
}

/** Reports whether an exception means that a file does not exist. */
export function isFileMissing(thrown: unknown): boolean {
  return thrown instanceof DiskFailure && thrown.code === "ENOENT";
}
