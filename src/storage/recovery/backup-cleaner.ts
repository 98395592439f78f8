/**
 * Bounds the history in a backup. The oldest segments are replaced by their cleaned range (see
 * formats/cleaning.ts), so that only their user entries remain.
 *
 * Several segments become one, which takes the number of the last of them and the header of the
 * first. Renaming it therefore changes the whole chain of segments in one step. The others are then
 * no longer linked, and are deleted.
 */

import type { LogIndex } from "../../base/types.ts";
import type { Steps } from "../../base/steps.ts";
import { type Disk, orNull } from "../../base/os/disk.ts";
import { RangeCleaner } from "../../formats/cleaning.ts";
import { isStoreUsed, lastIncludedIndexOf } from "../../formats/store-log.ts";
import { listSegmentNames } from "../log/file-names.ts";
import { readSegmentHeader, type SegmentFile } from "../log/segment-file.ts";
import { isRestorable } from "../offline/inspect.ts";
import { isCleanedSegment, OfflineLog, READ_CHUNK_BYTES } from "../offline/offline-log.ts";
import { PendingSegment, type WritingRun } from "./pending-segment.ts";

/** The lowest limit on the internal entries of a backup. It is twice the default size limit. */
const MIN_HISTORY_BYTES = 512e6;
/** The same for a large store, as a multiple of the size of the snapshots. */
const HISTORY_FACTOR = 4;
/** The size up to which cleaned segments are merged. It limits what each run rewrites. */
const MAX_MERGED_BYTES = 8 << 20;

/** Returns the size of the internal entries above which the oldest ones are deleted. */
export function historyLimitBytes(snapshotBytes: number): number {
  return Math.max(MIN_HISTORY_BYTES, HISTORY_FACTOR * snapshotBytes);
}

/**
 * Returns the first index that is needed to restore the newest complete state in a backup. Returns
 * 0 if the backup has no such state.
 *
 * @throws {CorruptionError} If the backup is corrupt.
 */
export function firstIndexOfLastState(disk: Disk): LogIndex {
  const log = OfflineLog.open(disk);
  try {
    for (let stretch = log; stretch !== null; stretch = stretch.earlier()) {
      const { firstIndex, lastIndex } = stretch;
      const store = stretch.storeState();
      if (!isRestorable({ firstIndex, lastIndex, store })) continue;
      return isStoreUsed(store) ? Math.min(lastIndex, lastIncludedIndexOf(store) + 1) : lastIndex;
    }
    return 0;
  } finally {
    log?.close();
  }
}

/**
 * Cleans the oldest segments of a backup until its internal entries fit into `limitBytes`.
 *
 * @param firstNeeded - The index from which nothing is deleted, whatever the limit.
 * @throws {CorruptionError} If a segment with user entries is corrupt. It is left as it is.
 * @throws {DiskFailure} If the disk fails, or another run interferes.
 */
export function* cleanBackup(
  run: WritingRun,
  firstNeeded: LogIndex,
  limitBytes: number,
): Steps<void> {
  for (;;) {
    const log = OfflineLog.open(run.disk);
    if (log === null) return;
    try {
      if (log.corruption !== null) throw log.corruption;
      deleteReplaced(run.disk, log.segments);
      const group = chooseGroup(log.segments, firstNeeded, limitBytes);
      if (group.length === 0) return;
      yield* replaceGroup(run, log, group);
    } finally {
      log.close();
    }
  }
}

/** A segment, together with the segment after it, whose header describes its end. */
interface Span {
  readonly segment: SegmentFile;
  readonly next: SegmentFile;
}

/** Returns the oldest consecutive segments that should become one cleaned segment, if any. */
function chooseGroup(
  segments: readonly SegmentFile[],
  firstNeeded: LogIndex,
  limitBytes: number,
): readonly Span[] {
  const spans = segments.slice(1).map((next, i) => ({ segment: segments[i]!, next }));
  const deadBytesOf = (span: Span): number => span.segment.header.segmentBytes - liveBytesOf(span);
  let historyBytes = segments.at(-1)!.header.segmentBytes;
  for (const span of spans) historyBytes += deadBytesOf(span);
  let group: Span[] = [];
  let groupBytes = 0;
  const needsWork = (): boolean => group.length > 1 || group.some((span) => !isCleaned(span));
  for (const span of spans) {
    if (historyBytes <= limitBytes || span.next.firstIndex > firstNeeded) break;
    historyBytes -= deadBytesOf(span);
    if (groupBytes + liveBytesOf(span) > MAX_MERGED_BYTES) {
      if (needsWork()) return group;
      [group, groupBytes] = [[], 0];
    }
    group.push(span);
    groupBytes += liveBytesOf(span);
  }
  return needsWork() ? group : [];
}

function isCleaned({ segment, next }: Span): boolean {
  return isCleanedSegment(segment, next.firstIndex - 1);
}

/** Returns the approximate size that a segment has after it has been cleaned. */
function liveBytesOf(span: Span): number {
  const clientBytesOf = ({ header }: SegmentFile) => header.snapshot?.summary.clientBytes ?? 0;
  if (isCleaned(span)) return span.segment.header.segmentBytes;
  return clientBytesOf(span.next) - clientBytesOf(span.segment);
}

function* replaceGroup(run: WritingRun, log: OfflineLog, group: readonly Span[]): Steps<void> {
  const first = group[0]!.segment;
  const { segment: last, next: after } = group.at(-1)!;
  const { segmentNumber } = last.header;
  const merged = new PendingSegment(run, { ...first.readFullHeader(), segmentNumber });
  try {
    merged.excludeOtherRuns(() => !group.every(({ segment }) => isUnchanged(run.disk, segment)));
    const cleaner = new RangeCleaner(first.firstIndex, first.header.checksumBefore);
    const writePieces = (): void => {
      for (const piece of cleaner.takePieces())
        merged.write(piece.bytes, piece.firstIndex, piece.prevChecksum);
    };
    for (const { next } of group) {
      const { firstIndex: end, termBefore: term, checksumBefore: checksum, snapshot } = next.header;
      const lastClientIndex = snapshot?.summary.lastClientIndex ?? Infinity;
      while (cleaner.nextIndex <= Math.min(lastClientIndex, end - 1)) {
        cleaner.add(log.read(cleaner.nextIndex, READ_CHUNK_BYTES).bytes, end);
        writePieces();
        yield;
      }
      if (cleaner.nextIndex < end) cleaner.skip({ lastIndex: end - 1, term, checksum });
    }
    cleaner.finish();
    writePieces();
    // Close the old files first, because some network shares cannot replace an open file.
    log.close();
    merged.finish(after.firstIndex - 1, after.header.checksumBefore, after.firstIndex);
  } finally {
    merged.discard();
  }
}

/** Reports whether the file of a segment still has the header with which it was opened. */
function isUnchanged(disk: Disk, { name, header }: SegmentFile): boolean {
  const current = readHeader(disk, name);
  return (
    current?.firstIndex === header.firstIndex &&
    current.firstReadableIndex === header.firstReadableIndex
  );
}

function readHeader(disk: Disk, name: string): SegmentFile["header"] | null {
  const file = disk.exists(name) ? disk.open(name, false) : null;
  if (file === null) return null;
  try {
    const header = readSegmentHeader(file, false);
    return typeof header === "string" ? null : header;
  } finally {
    file.close();
  }
}

/** Returns the names of the files whose entries a later, merged segment has taken over. */
export function replacedNames(disk: Disk, segments: readonly SegmentFile[]): readonly string[] {
  const linked = new Set(segments.map(({ name }) => name));
  return listSegmentNames(disk).filter((name) => {
    const later = linked.has(name) ? undefined : segments.find((segment) => segment.name > name);
    return later !== undefined && (readHeader(disk, name)?.firstIndex ?? 0) >= later.firstIndex;
  });
}

function deleteReplaced(disk: Disk, segments: readonly SegmentFile[]): void {
  // A file that remains does no harm, and the next run tries again.
  for (const name of replacedNames(disk, segments)) orNull(() => disk.remove(name));
}
