/**
 * Determines which files of a directory make up the log. Changes no file.
 *
 * The search reads every segment header, finds the newest segment whose first write completed, and
 * follows the `previousSegment` links back from that segment.
 */

import type { LogIndex } from "../../base/types.ts";
import { CorruptionError, UnsupportedFormatError } from "../../base/os/disk.ts";
import { endOfNonZeroBytes } from "../../formats/bytes.ts";
import type { DiskLogOptions } from "../types.ts";
import { BACKUP_INCARNATION, batchSeed, findBatchHeader } from "./batch-header.ts";
import { parseSegmentName, segmentName } from "./file-names.ts";
import { readSegmentHeader, SegmentFile, hasUnsupportedHeader } from "./segment-file.ts";
import type { SegmentScan } from "./segment-scan.ts";

/** The reason that is reported if a required segment has been overwritten with zeros. */
export const ONLY_ZEROS_REASON = "the file contains only zeros";
/**
 * The reason that is reported for a partly written segment in a backup, whose files must all be
 * complete.
 */
export const INCOMPLETE_FILE_REASON = "the file is incomplete";

/** The options that are needed to read a log without opening it for writing. */
export type ScanOptions = Pick<DiskLogOptions, "disk" | "logId" | "incarnation" | "limits">;

/**
 * The result of inspecting one segment file. A "blank" file is preallocated and contains only
 * zeros. In a "torn" file, a crash interrupted the first write. A `CorruptionError` is thrown only
 * if the log needs that file.
 */
type FileState = SegmentFile | CorruptionError | "blank" | "torn";

/** The state of every segment file in a directory, keyed by segment number in ascending order. */
type SegmentFiles = Map<number, FileState>;

/**
 * Reads the header of every segment file in the directory.
 *
 * @throws {DiskFailure} If the disk fails.
 */
export function scanDirectory(options: ScanOptions): SegmentFiles {
  const segmentNumbers = options.disk.list().flatMap((name) => parseSegmentName(name) ?? []);
  const newest = segmentNumbers.at(-1);
  return new Map(
    segmentNumbers.map((fileNumber) => [
      fileNumber,
      classifyFile(options, fileNumber, fileNumber === newest),
    ]),
  );
}

/**
 * Classifies a segment file by its header. A file without a valid header is normally blank or torn.
 * However, if the file contains a valid later batch, the header was once durable and is now
 * corrupt.
 *
 * @throws {DiskFailure} If the disk fails.
 */
export function classifyFile(
  { disk, logId, incarnation, limits }: ScanOptions,
  segmentNumber: number,
  isNewest: boolean,
): FileState {
  const name = segmentName(segmentNumber);
  const seed = batchSeed(logId, incarnation, segmentNumber);
  const corruption = (reason: string, offset: number): CorruptionError =>
    new CorruptionError(reason, name, offset);
  const file = disk.open(name, false);
  try {
    const header = readSegmentHeader(file, isNewest);
    const size = file.size();
    if (typeof header !== "string") {
      if (header.logId !== logId) return corruption("the file belongs to another cluster", 32);
      if (header.segmentNumber !== segmentNumber)
        return corruption(`the file was renamed from ${segmentName(header.segmentNumber)}`, 24);
      const segment = new SegmentFile(disk, header, seed, null);
      segment.endOffset = size;
      return segment;
    }
    if (hasUnsupportedHeader(file)) return new UnsupportedFormatError(header, name, 8);
    const bytes = file.readSync(0, size);
    const isBlank = endOfNonZeroBytes(bytes, 0) === 0;
    // Only a node's segments have a minimum size. The segments of a backup are not preallocated.
    const isTruncated = incarnation !== BACKUP_INCARNATION && size < limits.minSegmentBytes;
    if (isTruncated) return corruption(isBlank ? ONLY_ZEROS_REASON : "the file is truncated", size);
    const batchOffset = findBatchHeader(bytes, 0, seed);
    if (batchOffset >= 0)
      return corruption(`${header}, although valid data follows at byte ${batchOffset}`, 0);
    return isBlank ? "blank" : "torn";
  } finally {
    file.close();
  }
}

/**
 * Receives corruption that a crash cannot explain. A starting node throws the error. An offline
 * reader can record the error and continue with the intact part of the log.
 */
type CorruptionHandler = (corruption: CorruptionError) => void;

const throwCorruption: CorruptionHandler = (corruption) => {
  throw corruption;
};

/**
 * Finds and scans the newest segment that has a valid first batch. A newer segment without a valid
 * first batch was interrupted by a crash. It is ignored, and the entries that it would have
 * replaced remain in the log.
 *
 * @param notes - Receives a log message for each interrupted segment.
 * @throws {CorruptionError} If no segment is usable, or if `onCorruption` throws.
 */
export function findLastSegment(
  files: SegmentFiles,
  notes: string[],
  onCorruption = throwCorruption,
): { readonly last: SegmentFile; readonly scan: SegmentScan } {
  let unfinished: SegmentFile | null = null;
  for (const [segmentNumber, last] of [...files].toReversed()) {
    if (typeof last === "string") continue;
    if (last instanceof CorruptionError) {
      onCorruption(last);
      files.delete(segmentNumber);
      continue;
    }
    const size = last.open().size();
    const scan = last.scan();
    const hasFirstBatch = scan.nextBatch > last.header.firstBatch;
    if (hasFirstBatch) checkNoSegmentLost(files, segmentNumber, onCorruption);
    if (size < last.header.segmentBytes)
      onCorruption(new CorruptionError("the file is truncated", last.name, size));
    if (hasFirstBatch) {
      // A segment is started only after all earlier entries are durable, so the header of the
      // interrupted segment shows how far the log reached. An installed snapshot is the exception.
      if (
        unfinished !== null &&
        unfinished.header.previousSegment !== 0 &&
        scan.lastIndex < unfinished.firstIndex - 1
      ) {
        const durable = unfinished.firstIndex - 1;
        const reason = `the log ends at index ${scan.lastIndex}, but entries up to ${durable} had been synced to disk`;
        onCorruption(new CorruptionError(reason, last.name, scan.endOffset));
      }
      for (const [fileNumber, state] of files) {
        const description = `discarded an incomplete write at the start of log segment ${segmentName(fileNumber)}`;
        if (state === "torn") notes.push(description);
      }
      return { last, scan };
    }
    if (unusedFilesAfter(files, segmentNumber).length > 0)
      onCorruption(
        new CorruptionError(
          "there is no valid data after the segment header",
          last.name,
          last.header.headerBytes,
        ),
      );
    unfinished = last;
    files.set(segmentNumber, "torn");
    last.close();
  }
  throw new CorruptionError("no log segment has a valid header", ".", 0);
}

/** Returns the numbers of the blank and torn files that are newer than the segment `last`. */
function unusedFilesAfter(files: SegmentFiles, last: number): readonly number[] {
  const unused = [...files].filter(
    ([segmentNumber, state]) => segmentNumber > last && typeof state === "string",
  );
  return unused.map(([segmentNumber]) => segmentNumber);
}

/**
 * Checks that no segment after `last` has been lost.
 *
 * A new segment file gets its final name only after the first write to the previous segment has
 * been synced. A crash can therefore leave at most one blank or torn file, with the number
 * `last + 1`. A file with a higher number proves that segment `last + 1` once held data.
 */
function checkNoSegmentLost(
  files: SegmentFiles,
  last: number,
  onCorruption = throwCorruption,
): void {
  const [first, second] = unusedFilesAfter(files, last);
  if (first === undefined || (first === last + 1 && second === undefined)) return;
  const description = describeLoss(files, last + 1);
  onCorruption(
    new CorruptionError(
      `${description}, although a later log segment exists`,
      segmentName(last + 1),
      0,
    ),
  );
}

function describeLoss(files: SegmentFiles, segmentNumber: number): string {
  if (!files.has(segmentNumber)) return "the file is missing";
  return files.get(segmentNumber) === "blank" ? ONLY_ZEROS_REASON : "the segment header is missing";
}

/**
 * Returns the segments of the log, oldest first, by following the `previousSegment` links from
 * `last`. Each segment overrides its predecessor from its own first index on. A file that no link
 * reaches was truncated or trimmed.
 *
 * @param from - The first index that the caller needs. Earlier segments are omitted.
 * @throws {CorruptionError} If a linked segment is missing or has a corrupt header.
 */
export function followSegmentLinks(
  files: SegmentFiles,
  last: SegmentFile,
  from: LogIndex = 1,
): SegmentFile[] {
  const linked = [last];
  const start = Math.max(from, last.header.firstStoredIndex);
  // A segment that a repair rebuilt from another member's snapshot has no previous segment.
  for (let next = last; next.firstIndex > start && next.header.previousSegment !== 0;) {
    const { previousSegment } = next.header;
    const segment = files.get(previousSegment);
    if (segment instanceof CorruptionError) throw segment;
    if (segment === undefined || typeof segment === "string") {
      const reason = `${describeLoss(files, previousSegment)}, but log segment ${next.name} depends on it`;
      throw new CorruptionError(reason, segmentName(previousSegment), 0);
    }
    segment.endBefore(next.firstIndex, next.header.checksumBefore);
    linked.unshift(segment);
    next = segment;
  }
  return linked;
}

/**
 * Finds the log in a data directory or backup, without changing any file or computing the
 * replicated state.
 *
 * @param from - The first index that the caller needs. Earlier segments are omitted.
 * @param onCorruption - If this handler does not throw, the log may end before the corrupt part.
 * @returns The segments, oldest first, and the scan of the last segment.
 * @throws {CorruptionError} If the log is corrupt.
 * @throws {DiskFailure} If the disk fails.
 */
export function findLog(
  options: ScanOptions,
  from: LogIndex = 1,
  onCorruption = throwCorruption,
): { readonly segments: readonly SegmentFile[]; readonly scan: SegmentScan } {
  const files = scanDirectory(options);
  const { last, scan } = findLastSegment(files, [], onCorruption);
  const isBackup = options.incarnation === BACKUP_INCARNATION;
  const [unfinished] = unusedFilesAfter(files, last.header.segmentNumber);
  if (isBackup && scan.endOffset < last.header.segmentBytes)
    onCorruption(new CorruptionError(INCOMPLETE_FILE_REASON, last.name, scan.endOffset));
  if (isBackup && unfinished !== undefined)
    onCorruption(new CorruptionError(INCOMPLETE_FILE_REASON, segmentName(unfinished), 0));
  // Start at the oldest file of a backup, because the operator may have deleted earlier files.
  const [oldest] = isBackup ? files.values() : [];
  const oldestIndex = oldest instanceof SegmentFile ? oldest.firstIndex : 1;
  return { segments: followSegmentLinks(files, last, Math.max(from, oldestIndex)), scan };
}
