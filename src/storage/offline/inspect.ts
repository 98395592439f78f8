/** Looking at a data directory without opening it: for `raft status`, `raft wipe` and `raft
 *  verify`. Nothing is written. */

import type { BootstrapRecord, WallMs } from "../../base/types.ts";
import { type Disk, DiskFailure, UnsupportedFormatError } from "../../os/disk.ts";
import { isDirectory } from "../../os/file-system.ts";
import { openOfflineDisk } from "../../os/real-disk.ts";
import { IDENTITY_FILE, isRaftStateFile } from "../directory/files.ts";
import { readIdentity, type Identity } from "../directory/identity.ts";
import { countEntriesBetween } from "../directory/successor.ts";
import { listSegmentNames, parseSegmentName } from "../log/file-names.ts";
import { classifyFile } from "../log/find-segments.ts";
import { SegmentFile } from "../log/segment-file.ts";
import type { SegmentScan } from "../log/segment-scan.ts";
import { LOG_LIMITS } from "../types.ts";
import { isBackupDirectory, type LogOwner, logOwnerOf } from "./offline-log.ts";

/** How often a directory is looked at whose files go away meanwhile. */
const MAX_SCAN_ATTEMPTS = 10;

/** What a person is told about a directory before touching it. */
export interface Inspection {
  readonly identity: Identity | null;
  /** Why this executable leaves it alone: another release wrote it. Null: it need not. */
  readonly unsupportedReason: string | null;
  /** It is no node's. */
  readonly isBackup: boolean;
  /** Entries that can be read; null when that is not known. */
  readonly entries: number | null;
  readonly lastIndex: number | null;
  /** Of its last entry. */
  readonly lastTerm: number | null;
  /** When it was closed in order; after a crash when its log, term or vote was last written, or
   *  when it was started, whichever was later. Null: unreadable. */
  readonly lastUsedMs: WallMs | null;
}

/** Null when the directory does not exist or holds nothing of ours. A running node's directory may
 *  be inspected: what it is writing just now may not be counted. */
export function inspect(directory: string): Inspection | null {
  return isDirectory(directory) ? inspectDisk(openOfflineDisk(directory)) : null;
}

/** The same through an open disk. */
export function inspectDisk(disk: Disk): Inspection | null {
  if (!disk.exists(IDENTITY_FILE) && listSegmentNames(disk).length === 0) return null;
  const read = readIdentity(disk);
  const identity = read === null ? null : read.ok ? read.identity : read.found;
  const owner = logOwnerOf(disk, identity);
  const details = {
    unsupportedReason: read?.ok === false && read.isUnsupported === true ? read.reason : null,
    identity,
    isBackup: isBackupDirectory(disk),
    lastUsedMs: identity === null ? null : lastUseOf(disk, identity),
  };
  const predecessor = identity?.bootstrapRecord?.predecessor ?? null;
  return { ...details, ...(owner === null ? EMPTY_LOG : endOfLog(disk, owner, predecessor)) };
}

const EMPTY_LOG = { entries: 0, lastIndex: 0, lastTerm: 0 };
const UNKNOWN_LOG = { entries: null, lastIndex: null, lastTerm: null };

function lastUseOf(disk: Disk, identity: Identity): WallMs {
  const files = disk.list().filter(isRaftStateFile);
  return Math.max(identity.lastUsedMs, ...files.map((name) => disk.modifiedMs(name) ?? 0));
}

/** Newest first, up to the one that the log ends in: what a running node shows does not take longer
 *  when its log is longer. */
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
      const { firstEntry } = segment.header;
      const lastTerm = scan.records.at(-1)?.header.term ?? segment.header.termBefore;
      return {
        entries: countEntriesBetween(predecessor, firstEntry - 1, lastIndex),
        lastIndex,
        lastTerm,
      };
    }
    return UNKNOWN_LOG;
  });
}

/** A string is the reason why it cannot be read. */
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

/** Looks at the segments of a directory. A running node may delete one between the list and the
 *  look: then `scanSegments` begins again. Throws DiskFailure. */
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

export function isFileMissing(thrown: unknown): boolean {
  return thrown instanceof DiskFailure && thrown.code === "ENOENT";
}
