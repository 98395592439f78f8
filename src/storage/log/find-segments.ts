/** Finds the segments. */

import type { LogIndex } from "../../base/types.ts";
import { CorruptionError, UnsupportedFormatError } from "../../os/disk.ts";
import { endOfNonZeroBytes } from "../../protocol/bytes.ts";
import type { LogOptions } from "../types.ts";
import { BACKUP_INCARNATION, batchSeed, findBatchHeader } from "./batch-header.ts";
import { parseSegmentName, segmentName } from "./file-names.ts";
import { readSegmentHeader, SegmentFile, hasUnsupportedHeader } from "./segment-file.ts";
import type { SegmentScan } from "./segment-scan.ts";

/** Why a segment that should be there is damaged. */
export const ONLY_ZEROS_REASON = "the file contains only zeros";
/** Why a file of a backup is damaged that would be unfinished in a node's directory. */
export const INCOMPLETE_FILE_REASON = "the file is incomplete";

export type ScanOptions = Pick<LogOptions, "disk" | "clusterId" | "incarnation" | "limits">;

/** What a file with the name of a segment is: *blank* is full of zeros, *torn* was used, but the
 *  write that begins it never finished. A head that was good once is damage, if the log needs
 *  it. */
type FileState = SegmentFile | CorruptionError | "blank" | "torn";

/** By segmentNumber, sorted. */
type SegmentFiles = Map<number, FileState>;

/** Reads every head. Throws DiskError. */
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

/** A segment by its head. Without a valid one it is a prepared file, or one whose first write was
 *  cut off. Anything valid behind that first write says that it was not: then the head itself is
 *  damaged. Throws DiskError. */
export function classifyFile(
  { disk, clusterId, incarnation, limits }: ScanOptions,
  segmentNumber: number,
  isNewest: boolean,
): FileState {
  const name = segmentName(segmentNumber);
  const seed = batchSeed(clusterId, incarnation, segmentNumber);
  const corruption = (reason: string, offset: number): CorruptionError =>
    new CorruptionError(reason, name, offset);
  const file = disk.open(name, false);
  try {
    const header = readSegmentHeader(file, isNewest);
    const size = file.size();
    if (typeof header !== "string") {
      if (header.clusterId !== clusterId)
        return corruption("the file belongs to another cluster", 32);
      if (header.segmentNumber !== segmentNumber)
        return corruption(`the file was renamed from ${segmentName(header.segmentNumber)}`, 24);
      const segment = new SegmentFile(disk, header, seed, null);
      segment.endOffset = size;
      return segment;
    }
    if (hasUnsupportedHeader(file)) return new UnsupportedFormatError(header, name, 8);
    const bytes = file.readSync(0, size);
    const isBlank = endOfNonZeroBytes(bytes, 0) === 0;
    // The segments of a backup are as large as what is in them.
    const isTruncated = incarnation !== BACKUP_INCARNATION && size < limits.minSegmentBytes;
    if (isTruncated) return corruption(isBlank ? ONLY_ZEROS_REASON : "the file is truncated", size);
    const at = findBatchHeader(bytes, 0, seed);
    if (at >= 0) return corruption(`${header}, although valid data follows at byte ${at}`, 0);
    return isBlank ? "blank" : "torn";
  } finally {
    file.close();
  }
}

/** Hears of what no crash leaves behind. A start ends with it; whoever only reads takes what is
 *  left. */
type CorruptionHandler = (corruption: CorruptionError) => void;

const throwCorruption: CorruptionHandler = (corruption) => {
  throw corruption;
};

/** The last segment whose first batch is good. The one behind it, without a batch or a head, was
 *  being begun when the node died; what it was to replace still counts. */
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
      // All but an installed snapshot was begun after everything before it was durable.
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
        if (state === "torn") notes.push(`${description}; this node never acknowledged it`);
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

/** Prepared or torn, and newer than `last`. */
function unusedFilesAfter(files: SegmentFiles, last: number): readonly number[] {
  const unused = [...files].filter(([at, state]) => at > last && typeof state === "string");
  return unused.map(([segmentNumber]) => segmentNumber);
}

/** A segment gets its name only after the first write to the one before it was synced. So behind
 *  the last one that was begun there is one file at most, the next by its number, prepared or cut
 *  off; where there are more, the first of them was lost. */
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

/** The log is what the last segment reaches through the numbers of the ones before. From its first
 *  index on a segment replaces what the one before holds. Whatever is not reached was replaced or
 *  given up. */
export function followSegmentLinks(
  files: SegmentFiles,
  last: SegmentFile,
  from: LogIndex = 1,
): SegmentFile[] {
  const linked = [last];
  const start = Math.max(from, last.header.logStart);
  // One that was written anew, because others had let go what was damaged in it, has none before.
  for (let next = last; next.firstIndex > start && next.header.previousSegment !== 0;) {
    const { previousSegment: previous } = next.header;
    const segment = files.get(previous);
    if (segment instanceof CorruptionError) throw segment;
    if (segment === undefined || typeof segment === "string") {
      const reason = `${describeLoss(files, previous)}, but log segment ${next.name} depends on it`;
      throw new CorruptionError(reason, segmentName(previous), 0);
    }
    segment.endBefore(next.firstIndex, next.header.checksumBefore);
    linked.unshift(segment);
    next = segment;
  }
  return linked;
}

/** The log as a start finds it, short of what is derived: its segments, oldest first, and what the
 *  last one holds. Changes nothing. Segments in front of the one with `from` are not looked for,
 *  and with `onCorruption` the log may end before what is damaged. Throws StorageDamage, or DiskError. */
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
  // Whoever keeps a backup may delete its oldest files.
  const [oldest] = isBackup ? files.values() : [];
  const oldestIndex = oldest instanceof SegmentFile ? oldest.firstIndex : 1;
  return { segments: followSegmentLinks(files, last, Math.max(from, oldestIndex)), scan };
}
