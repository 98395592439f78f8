/**
 * Recovers the log after a shutdown or crash, and creates the first segment of a new log.
 * ../FORMAT.md states the rules of recovery.
 *
 * An invalid batch at the very end of the log looks like a torn write, so recovery discards it.
 * Only the stored commit index can show that it was more than that. Any other invalid data is
 * corruption.
 */

import { assert } from "../../base/assert.ts";
import type { Disk } from "../../base/os/disk.ts";
import { checksumSeed } from "../../formats/record.ts";
import { termAtIndex } from "../state/terms.ts";
import type { EndOfLog } from "../directory/stored-commit.ts";
import type { DiskLogOptions } from "../types.ts";
import { BATCH_HEADER_BYTES, batchSeed, encodeBatchHeader } from "./batch-header.ts";
import { parseSegmentName, parseHeaderCopyName, segmentName } from "./file-names.ts";
import { followSegmentLinks, scanDirectory, findLastSegment } from "./find-segments.ts";
import { maybeRestoreHeader, restoreUnreadableHeaders } from "./header-copies.ts";
import { logEndOf } from "./log-end.ts";
import { preallocateSync, publishSync, type PreparedSegment } from "./preallocation.ts";
import { SegmentFile } from "./segment-file.ts";
import { encodeSegmentHeader, type SegmentHeader } from "./segment-header.ts";
import { historyStart } from "./segment-list.ts";
import { formatCorruption, type SegmentScan } from "./segment-scan.ts";
import { type ReplayedState, replayState } from "./state-replay.ts";
import type { LogStart } from "./disk-log.ts";

/**
 * The number of the first segment of a new log. This file gets its final name only after it is
 * durable.
 */
const FIRST_SEGMENT_NUMBER = 1;

/** The result of `recoverLog`. */
export interface RecoveredLog {
  /** The values from which `DiskLog` continues the log. */
  readonly start: Omit<LogStart, "predecessor" | "corruptionMarker" | "storedCommit">;
  readonly end: EndOfLog;
  /** Whether recovery found a corrupt range of entries. */
  readonly isCorrupt: boolean;
  /** The number of segment headers that recovery repaired from their copies. */
  readonly repairedHeaders: number;
  /** Log messages about anything that was repaired, discarded or found corrupt. */
  readonly notes: readonly string[];
}

/**
 * Finds the segments of the log, replays the state, makes the end of the log durable, and deletes
 * obsolete files.
 *
 * @throws {CorruptionError} If the log has corruption that other members cannot repair.
 * @throws {DiskFailure} If the disk fails.
 */
export function recoverLog(options: DiskLogOptions): RecoveredLog {
  const notes: string[] = [];
  const restored = [...restoreUnreadableHeaders(options)];
  const files = scanDirectory(options);
  const { last, scan } = findLastSegment(files, notes);
  const segments = followSegmentLinks(files, last);
  const replayed = segments.findLast(({ header }) => header.snapshot !== null) ?? last;
  if (maybeRestoreHeader(options.disk, replayed)) restored.push(replayed.name);
  for (const name of restored)
    notes.push(`repaired a corrupt header in log segment ${name} from its spare copy`);
  const replay = replayState(segments, last, scan, options.limits.maxSessions);
  const corruptRanges = segments.flatMap((segment) => segment.corruptRanges);
  for (const note of scan.notes) notes.push(`log segment ${last.name}: ${note}`);
  if (scan.torn !== null) {
    const { bytes, offset } = scan.torn;
    notes.push(
      `discarded an incomplete write of ${bytes} bytes at byte ${offset} of log segment ${last.name}`,
    );
  }
  for (const range of corruptRanges) notes.push(`log ${formatCorruption(range)}`);
  const end = { lastIndex: scan.lastIndex, lastChecksum: scan.lastChecksum };
  // An empty batch proves that the data before it was synced, unless it is the first batch of a
  // segment. That batch shares a sync with the header, so both may exist only in the page cache.
  // Segment 1 is an exception, because it was synced before it got its name.
  const isUnproven =
    scan.lastBatch?.header.isFirst === true && last.header.segmentNumber !== FIRST_SEGMENT_NUMBER;
  const endsWithSyncMarker = scan.lastBatch?.header.length === 0 && !isUnproven;
  const isClean =
    endsWithSyncMarker &&
    scan.torn === null &&
    last.corruptRanges.length === 0 &&
    scan.notes.length === 0;
  const [newest, state] = [...files].at(-1)!;
  const blank = state === "blank" ? openBlank(options.disk, newest) : null;
  const segmentNumber = blank === null ? newest + 1 : newest;
  const hasTornSegment = newest > last.header.segmentNumber && state === "torn";
  const start =
    isClean && !hasTornSegment
      ? { segments, nextBatch: scan.nextBatch, prepared: blank, endsWithSyncMarker: true }
      : {
          segments: rewriteLastBatch(options, segmentNumber, blank, segments, scan, replay),
          nextBatch: scan.nextBatch + 2,
          prepared: null,
          // The new segment has only its first batch, which does not prove that it was synced.
          endsWithSyncMarker: false,
        };
  removeUnusedFiles(options.disk, start.segments, start.prepared);
  const maxSegmentNumber = Math.max(
    ...start.segments.map((segment) => segment.header.segmentNumber),
  );
  const nextSegmentNumber = Math.max(maxSegmentNumber, start.prepared?.segmentNumber ?? 0) + 1;
  return {
    start: { ...options, ...start, ...replay, ...end, nextSegmentNumber },
    end: logEndOf(last, scan),
    isCorrupt: corruptRanges.length > 0,
    repairedHeaders: restored.length,
    notes,
  };
}

/** Opens a preallocated segment file that was left unused before the restart. */
function openBlank(disk: Disk, segmentNumber: number): PreparedSegment {
  disk.syncDirectory();
  const file = disk.open(segmentName(segmentNumber), false);
  return { segmentNumber, bytes: file.size(), file };
}

/**
 * Starts a new segment with a synced copy of the last batch, and returns the resulting list of
 * segments.
 *
 * Without a sync marker after it, the last batch may exist only in the page cache, and the node
 * must not acknowledge it in that state. Any torn bytes stay in the old segment, after the last
 * entry that counts.
 */
function rewriteLastBatch(
  options: DiskLogOptions,
  segmentNumber: number,
  blank: PreparedSegment | null,
  segments: readonly SegmentFile[],
  scan: SegmentScan,
  { state, isStateKnown }: ReplayedState,
): readonly SegmentFile[] {
  const last = segments.at(-1);
  const base = segments[0];
  assert(last !== undefined && base !== undefined, "the log has no segments");
  const emptyBatch = {
    firstIndex: scan.lastIndex + 1,
    checksumBefore: scan.lastChecksum,
    length: 0,
  };
  const { firstIndex, checksumBefore, length } = scan.lastBatch?.header ?? emptyBatch;
  const recordsOffset = (scan.lastBatch?.offset ?? 0) + BATCH_HEADER_BYTES;
  const earlier = segments.filter((segment) => segment.firstIndex < firstIndex);
  const header = {
    logId: options.logId,
    firstIndex,
    termBefore: termAtIndex(state.termRuns, firstIndex - 1, base.header.termBefore),
    checksumBefore,
    firstBatch: scan.nextBatch + 1,
    firstStoredIndex: base.firstIndex,
    firstReadableIndex: last.header.firstReadableIndex,
    previousSegment: earlier.at(-1)?.header.segmentNumber ?? 0,
    snapshot: isStateKnown ? state.snapshotBefore(firstIndex, historyStart(earlier)) : null,
  };
  const records = last.open().readSync(recordsOffset, length);
  const segment = createSegmentSync(options, header, records, segmentNumber, blank);
  segment.scan();
  earlier.at(-1)?.endBefore(firstIndex, checksumBefore);
  earlier.at(-1)?.releaseUnusedSpace();
  for (const old of segments) old.close();
  return [...earlier, segment];
}

/**
 * Writes a segment with one batch, and blocks until it is durable.
 *
 * @param blank - A preallocated file to use if it is large enough, so that a node can recover on a
 *   full disk. A file that is too small is replaced under the same number.
 * @throws {DiskFailure} If the disk is full or fails.
 */
function createSegmentSync(
  { disk, incarnation, limits }: DiskLogOptions,
  fields: Omit<SegmentHeader, "segmentBytes" | "segmentNumber" | "headerBytes">,
  records: Uint8Array,
  segmentNumber: number,
  blank: PreparedSegment | null = null,
): SegmentFile {
  const headerBytes = encodeSegmentHeader({
    ...fields,
    segmentBytes: 0,
    segmentNumber,
  }).length;
  const minBytes = headerBytes + 2 * BATCH_HEADER_BYTES + records.length;
  const isReady = blank !== null && blank.bytes >= minBytes;
  if (blank !== null && !isReady) {
    blank.file.close();
    disk.remove(segmentName(segmentNumber));
  }
  const prepared = isReady
    ? blank
    : preallocateSync(disk, segmentNumber, Math.max(minBytes, limits.minSegmentBytes));
  const header = {
    ...fields,
    segmentBytes: prepared.bytes,
    segmentNumber,
    headerBytes,
  };
  const { firstIndex, checksumBefore, firstBatch: number } = header;
  const seed = batchSeed(header.logId, incarnation, segmentNumber);
  const batch = { isFirst: true, length: records.length, number, firstIndex, checksumBefore };
  const first = [encodeSegmentHeader(header), encodeBatchHeader(batch, seed), records];
  prepared.file.writeSync(0, Buffer.concat(first));
  prepared.file.fsyncSync();
  return new SegmentFile(disk, header, seed, isReady ? blank.file : publishSync(disk, prepared));
}

/**
 * Deletes obsolete segments, their header copies and temporary files. The log must be durable
 * first.
 */
function removeUnusedFiles(
  disk: Disk,
  segments: readonly SegmentFile[],
  prepared: PreparedSegment | null,
): void {
  const inUse = new Set(segments.map((segment) => segment.header.segmentNumber));
  const unused = disk.list().filter((name) => {
    if (prepared !== null && parseSegmentName(name) === prepared.segmentNumber) return false;
    const segmentNumber = parseSegmentName(name) ?? parseHeaderCopyName(name);
    return segmentNumber === null
      ? /\.(preparing|repairing)$/.test(name)
      : !inUse.has(segmentNumber);
  });
  for (const name of unused) disk.remove(name);
}

/**
 * Creates the first segment of a new log, without any entries.
 *
 * @throws {DiskFailure} If the disk is full or fails.
 */
export function createLog(options: DiskLogOptions, initialState: SegmentHeader["snapshot"]): void {
  const { logId } = options;
  const { firstIndex = 1 } = options.limits;
  const header = {
    logId,
    firstIndex,
    termBefore: 0,
    checksumBefore: checksumSeed(logId),
    firstBatch: 1,
    firstStoredIndex: firstIndex,
    firstReadableIndex: firstIndex,
    previousSegment: 0,
    snapshot: initialState,
  };
  createSegmentSync(options, header, new Uint8Array(0), FIRST_SEGMENT_NUMBER).close();
}
