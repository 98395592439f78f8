/**
 * Repairs corrupt ranges of the log with records from other members. The requests to those members
 * are sent by node/replica/repair.ts.
 *
 * The chained checksums before and after a corrupt range are known. Only the original records lead
 * from the first checksum to the second, so any member can supply them. When all records have
 * arrived, the whole segment is rewritten into a temporary file, which then replaces the original.
 *
 * A member that has trimmed the missing records sends its snapshot instead. The local log then
 * starts where the log of that member starts.
 */

import type { ClusterId, LogIndex } from "../../base/types.ts";
import { type Disk, type DiskFile, isDiskFull, toDiskError } from "../../base/os/disk.ts";
import { readRecordHeader, verifyRecords } from "../../formats/record.ts";
import type { CorruptRange } from "../types.ts";
import { encodeBatchHeader } from "./batch-header.ts";
import type { DiskReader } from "./disk-reader.ts";
import type { HeaderScrubber } from "./header-scrubber.ts";
import type { SegmentFile } from "./segment-file.ts";
import {
  decodeBriefHeader,
  decodeSegmentHeader,
  encodeSegmentHeader,
  type SegmentHeader,
} from "./segment-header.ts";
import type { SegmentList } from "./segment-list.ts";
import type { SegmentCorruption } from "./segment-scan.ts";
import type { Steps } from "../../base/steps.ts";
import { type BackgroundTask, STEP_BYTES } from "./steps.ts";
import type { LogWriter } from "./writer.ts";

/** The data that other members have sent so far for one corrupt range. */
interface RepairProgress {
  readonly range: SegmentCorruption;
  /** The snapshot of a member that has trimmed part or all of the range. Otherwise null. */
  readonly snapshotHeader: SegmentHeader | null;
  /** Consecutive chunks of complete records, keyed by the first index of each chunk. */
  readonly chunks: Map<LogIndex, Uint8Array>;
  /** The first index that is still missing. */
  readonly firstIndex: LogIndex;
  /** The checksum of the record before `firstIndex`. */
  readonly checksumBefore: number;
  /**
   * The progress before the latest chunk arrived. A repair may have to go back to it, because a
   * chunk with valid checksums can still consist of entries that were never committed.
   */
  readonly previous: RepairProgress | null;
}

/** The parts of `DiskLog` that a repair works with. */
interface RepairDependencies {
  readonly log: {
    readonly logId: ClusterId;
    readonly commitIndex: LogIndex;
    readonly headerScrubber: HeaderScrubber;
    isReadPending(index: LogIndex): boolean;
  };
  readonly disk: Disk;
  readonly segments: SegmentList;
  readonly writer: LogWriter;
  readonly reader: DiskReader;
  /** The task that runs the rewrite of a segment. The log also uses it to rebuild its state. */
  readonly task: BackgroundTask;
  /** Called when a rewritten segment is durable and has been verified. */
  readonly onSegmentRepaired: () => void;
}

const NO_CORRUPTION: readonly CorruptRange[] = [];

/** Lists the corrupt ranges of a log and repairs them one at a time, oldest first. */
export class SegmentRepair {
  private readonly deps: RepairDependencies;
  private progress: RepairProgress | null = null;
  private isWriting = false;

  constructor(deps: RepairDependencies) {
    this.deps = deps;
  }

  /**
   * The known corrupt ranges, oldest first. Entries that another member has already sent are left
   * out, so that they are not requested again.
   */
  get corruptRanges(): readonly CorruptRange[] {
    const { reader, segments } = this.deps;
    // The node calls this getter in every loop iteration, so the usual case must be cheap.
    if (!reader.mayHaveCorruption) return NO_CORRUPTION;
    const { progress } = this;
    const ranges = segments.all
      .flatMap((segment) => segment.corruptRanges)
      .map((range) => ({
        from: progress?.range === range ? Math.min(progress.firstIndex, range.to) : range.from,
        to: range.to,
      }));
    reader.mayHaveCorruption = ranges.length > 0;
    return ranges;
  }

  /**
   * The first index after the last corrupt segment. Trimming the log to this index removes all
   * corruption. Null if no segment is corrupt, or if the active segment is corrupt.
   */
  get intactFrom(): LogIndex | null {
    const { all, active } = this.deps.segments;
    const last = all.findLast(({ corruptRanges }) => corruptRanges.length > 0);
    return last === undefined || last === active ? null : last.untilIndex;
  }

  /**
   * Repairs the oldest corrupt part of this node's log with a copy that another member has sent.
   * The copy may arrive over several calls. Once it is complete, the segment (log file) that
   * contains the corruption is rewritten in the background.
   *
   * Data that does not continue the copy is ignored. So is all data while the log is busy rewriting
   * a segment or rebuilding its state.
   *
   * @param bytes - Consecutive log records. If the sender has already trimmed them, it sends the
   *   snapshot with which its log starts instead.
   * @param onRepaired - Called when the rewritten segment is durable and has been verified.
   */
  handleData(bytes: Uint8Array, onRepaired: () => void): void {
    const { segments, task, writer } = this.deps;
    if (task.isRunning || writer.isStopped || this.isWriting) return;
    const range = segments.all.flatMap((segment) => segment.corruptRanges)[0];
    if (range === undefined) return;
    if (this.progress?.range !== range) this.progress = startProgress(range, null);
    if (this.progress.firstIndex <= range.to) this.progress = this.withData(bytes, this.progress);
    const { firstIndex, checksumBefore } = this.progress;
    if (firstIndex <= range.to) return;
    if (firstIndex > range.to + 1 || checksumBefore === range.checksumAfter)
      return task.start(this.rewriteSegment(this.progress, onRepaired));
    // The received records end with the wrong checksum, so they were never committed. Discard them
    // now, because if another corrupt range follows, no later record would reveal the mismatch.
    this.progress = null;
  }

  /** Returns the progress after `bytes`, which are either records or a snapshot. */
  private withData(bytes: Uint8Array, progress: RepairProgress): RepairProgress {
    const { log } = this.deps;
    const { range, chunks, firstIndex, checksumBefore } = progress;
    const header = decodeSegmentHeader(bytes);
    if (typeof header !== "string") {
      const isUsable = header.snapshot !== null && header.logId === log.logId;
      // The first entry after the snapshot must be committed too, because a truncation at that
      // entry would delete the segment that holds the snapshot. Do not save the snapshot for later,
      // because it would then block the records of members that still have them.
      const isCommitted = header.firstIndex <= log.commitIndex;
      if (!isUsable || !isCommitted || header.firstIndex <= firstIndex) return progress;
      return startProgress(range, header);
    }
    const verified = verifyRecords(bytes, checksumBefore, firstIndex);
    if ("reason" in verified) {
      const first = readRecordHeader(bytes, 0);
      // If the next records do not match, the previous chunk may be wrong, so go back one chunk. A
      // late response to an earlier request is no evidence against that chunk.
      const isNext = typeof first !== "string" && first.lastIndex >= firstIndex;
      return (isNext ? progress.previous : null) ?? progress;
    }
    const headers = verified.headers.filter(({ lastIndex }) => lastIndex <= range.to);
    const last = headers.at(-1);
    if (last === undefined) return progress;
    const size = headers.reduce((sum, { bytes: length }) => sum + length, 0);
    chunks.set(firstIndex, bytes.slice(0, size));
    const next = { firstIndex: last.lastIndex + 1, checksumBefore: last.checksum };
    return { ...progress, ...next, previous: progress };
  }

  /**
   * Assembles a new segment from the received chunks and the intact local records, and replaces the
   * corrupt segment with it. If a snapshot was received, the new segment starts after the snapshot.
   */
  private *rewriteSegment(
    { range, snapshotHeader, chunks }: RepairProgress,
    onRepaired: () => void,
  ): Steps<void> {
    const { log, reader, segments, writer } = this.deps;
    const segment = segments.containing(snapshotHeader?.firstIndex ?? range.from);
    if (segment === undefined) return;
    // If the rewrite cannot start yet, the received data is retained for the next attempt.
    if (!writer.hasSpaceToRepair(segment) || !writer.ensureClosed(segment)) return;
    this.progress = null;
    const { firstBatch } = segment.header;
    let { firstIndex, checksumBefore } = snapshotHeader ?? segment.header;
    const parts = [this.headerForRewrite(segment, snapshotHeader)];
    for (let number = firstBatch; firstIndex < segment.untilIndex;) {
      const records = chunks.get(firstIndex) ?? reader.read(firstIndex, STEP_BYTES)?.bytes;
      const otherRange = segment.corruptRangeAt(firstIndex);
      if (records !== undefined) {
        const verified = verifyRecords(records, checksumBefore, firstIndex);
        if ("reason" in verified) return;
        const isFirst = number === firstBatch;
        const batch = { isFirst, length: records.length, number, firstIndex, checksumBefore };
        parts.push(encodeBatchHeader(batch, segment.seed), new Uint8Array(records));
        firstIndex = verified.headers.at(-1)!.lastIndex + 1;
        checksumBefore = verified.lastChecksum;
        number += 1;
      } else if (otherRange !== undefined) {
        // The file has a second corrupt range, which is not repaired yet. Leave a hole in the
        // numbering of the write batches, so that a scan of the new file still detects the missing
        // entries.
        firstIndex = otherRange.to + 1;
        checksumBefore = otherRange.checksumAfter;
        number += 1;
      } else if (!log.isReadPending(firstIndex)) return;
      yield;
    }
    // Give up if the log was truncated during the rewrite, because that may not be durable yet.
    if (checksumBefore !== segment.untilChecksum || !writer.ensureClosed(segment)) return;
    this.replaceFile(segment, Buffer.concat(parts), (rewritten) => {
      log.headerScrubber.handleDurable(rewritten);
      if (snapshotHeader !== null) {
        // Start a new active segment, whose header records that the log now starts at the snapshot.
        writer.trim(snapshotHeader.firstIndex);
        writer.persistLogStart();
      }
      // The range counts as repaired only after the new file has been read back and verified.
      reader.rescan(rewritten, () => {
        if (rewritten.isCorruptAt(range.from)) return;
        this.deps.onSegmentRepaired();
        onRepaired();
      });
    });
  }

  /**
   * Returns the header for the new file that replaces a corrupt segment (one file of the log).
   *
   * Normally this is a copy of the old header. But if the member that helps with the repair has
   * already trimmed the lost entries, that member sends the header with which its own log starts,
   * `snapshotHeader`. The result is then that header, with the numbering and size of the local
   * file.
   */
  private headerForRewrite(segment: SegmentFile, snapshotHeader: SegmentHeader | null): Uint8Array {
    if (snapshotHeader === null)
      return this.deps.log.headerScrubber.read(segment) ?? segment.readHeaderBytes();
    const { segmentNumber, firstBatch, segmentBytes } = segment.header;
    const { firstIndex } = snapshotHeader;
    return encodeSegmentHeader({
      ...snapshotHeader,
      firstStoredIndex: firstIndex,
      firstReadableIndex: firstIndex,
      previousSegment: 0,
      segmentNumber,
      firstBatch,
      segmentBytes,
    });
  }

  /** Replaces a segment's file atomically. If the disk is full, the segment stays corrupt. */
  private replaceFile(
    segment: SegmentFile,
    bytes: Uint8Array,
    onDurable: (rewritten: SegmentFile) => void,
  ): void {
    const { disk, segments, writer } = this.deps;
    const header = decodeBriefHeader(bytes);
    // Give up if the header of the segment has become corrupt since the log was opened.
    if (typeof header === "string") return;
    const path = `${segment.name}.repairing`;
    let file: DiskFile;
    try {
      file = disk.open(path, true);
    } catch (thrown) {
      if (isDiskFull(toDiskError(thrown, path))) return;
      throw thrown;
    }
    this.isWriting = true;
    file.writeDurablyAsync(0, bytes, (error) => {
      this.isWriting = false;
      file.close();
      if (writer.isStopped) return;
      if (error !== null || !segments.all.includes(segment)) {
        disk.remove(path);
        if (error !== null && !isDiskFull(error)) writer.fail(error);
        return;
      }
      const rewritten = segments.replaceRewritten(segment, header, bytes.length);
      disk.rename(path, segment.name);
      disk.syncDirectoryAsync((syncError) => {
        if (syncError === null) onDurable(rewritten);
        else writer.fail(syncError);
      });
    });
  }
}

/** Returns the progress of a repair that has received no records yet. */
function startProgress(
  range: SegmentCorruption,
  snapshotHeader: SegmentHeader | null,
): RepairProgress {
  const firstIndex = snapshotHeader?.firstIndex ?? range.from;
  const { checksumBefore } = snapshotHeader ?? range;
  return { range, snapshotHeader, chunks: new Map(), firstIndex, checksumBefore, previous: null };
}
