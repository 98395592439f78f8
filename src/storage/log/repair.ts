/** Damage, repaired with what other members have. The chain on both sides of a gap says exactly
 *  which bytes fit: whoever sends them, only what was there once closes it. Then the segment is
 *  written anew beside the old one, whose name it takes once it is durable.
 *
 *  What others have let go nobody can give back. They send the head that their log begins with
 *  instead, and then this log begins there, too. */

import type { ClusterId, LogIndex } from "../../base/types.ts";
import { type Disk, type DiskFile, isDiskFull, toDiskError } from "../../os/disk.ts";
import { readRecordHeader, verifyRecords } from "../../protocol/record.ts";
import type { CorruptRange, LogRead } from "../types.ts";
import { encodeBatchHeader } from "./batch-header.ts";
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
import { STEP_BYTES, type Steps } from "./steps.ts";
import type { LogWriter } from "./writer.ts";

/** What others have sent for a gap. */
interface RepairProgress {
  readonly range: SegmentCorruption;
  /** What another log begins with, in the gap or behind it; null: nobody said that anything is
   *  gone. */
  readonly snapshotHeader: SegmentHeader | null;
  /** Whole records that follow each other, by their first index. */
  readonly chunks: Map<LogIndex, Uint8Array>;
  /** What is missing next. */
  readonly firstIndex: LogIndex;
  readonly checksumBefore: number;
  /** Without the last piece: what never was committed may follow in front of the gap, too. */
  readonly previous: RepairProgress | null;
}

/** What a repair needs from the log that it repairs. */
interface RepairedLog {
  readonly clusterId: ClusterId;
  readonly commitIndex: LogIndex;
  readonly headerScrubber: HeaderScrubber;
  readFromDisk(index: LogIndex, bytesMax: number): LogRead | null;
  isReadPending(index: LogIndex): boolean;
}

export class SegmentRepair {
  private readonly disk: Disk;
  private readonly log: RepairedLog;
  private readonly writer: LogWriter;
  private readonly segments: SegmentList;
  private progress: RepairProgress | null = null;
  private isWriting = false;

  constructor(disk: Disk, log: RepairedLog, writer: LogWriter, segments: SegmentList) {
    this.disk = disk;
    this.log = log;
    this.writer = writer;
    this.segments = segments;
  }

  /** A segment's gaps as people and other members see them: what is here already is not asked for
   *  again. */
  damageOf({ corruptRanges: gaps }: SegmentFile): readonly CorruptRange[] {
    return gaps.map((range) => {
      const from =
        this.progress?.range === range ? Math.min(this.progress.firstIndex, range.to) : range.from;
      return { from, to: range.to };
    });
  }

  /** Takes records for the first gap, or a head. Gives the steps by which its segment is written
   *  anew, once nothing is missing; `renewed` hears when that is durable. */
  take(
    bytes: Uint8Array,
    renewed: (segment: SegmentFile, range: SegmentCorruption) => void,
  ): Steps<void> | null {
    const gap = this.segments.all.find(({ corruptRanges: gaps }) => gaps.length > 0)
      ?.corruptRanges[0];
    if (gap === undefined || this.isWriting) return null;
    if (this.progress?.range !== gap) {
      const { from: firstIndex, checksumBefore: checksumBefore } = gap;
      this.progress = {
        range: gap,
        snapshotHeader: null,
        chunks: new Map(),
        firstIndex,
        checksumBefore: checksumBefore,
        previous: null,
      };
    }
    if (this.progress.firstIndex <= gap.to) this.progress = this.withReceived(bytes, this.progress);
    const { firstIndex, checksumBefore: checksumBefore } = this.progress;
    if (firstIndex <= gap.to) return null;
    if (firstIndex > gap.to + 1 || checksumBefore === gap.checksumAfter)
      return this.rewriteSegment(this.progress, renewed);
    // What was sent was never committed. Where another gap follows, no record would show that.
    this.progress = null;
    return null;
  }

  private withReceived(bytes: Uint8Array, progress: RepairProgress): RepairProgress {
    const { range: gap, chunks: pieces, firstIndex, checksumBefore: checksumBefore } = progress;
    const head = decodeSegmentHeader(bytes);
    if (typeof head !== "string") {
      const isWhole = head.snapshot !== null && head.clusterId === this.log.clusterId;
      // Its first entry too: a truncation there would take the segment that has this head. One
      // that had to wait would keep out the records of those who have them still.
      const isKnown = head.firstIndex <= this.log.commitIndex;
      if (!isWhole || !isKnown || head.firstIndex <= firstIndex) return progress;
      const { firstIndex: begin, checksumBefore: chain } = head;
      return {
        range: gap,
        snapshotHeader: head,
        chunks: new Map(),
        firstIndex: begin,
        checksumBefore: chain,
        previous: null,
      };
    }
    const verified = verifyRecords(bytes, checksumBefore, firstIndex);
    if ("reason" in verified) {
      const first = readRecordHeader(bytes, 0);
      // A late answer to an earlier question says nothing of what is here.
      const isNext = typeof first !== "string" && first.lastIndex >= firstIndex;
      return (isNext ? progress.previous : null) ?? progress;
    }
    const heads = verified.heads.filter(({ lastIndex }) => lastIndex <= gap.to);
    const last = heads.at(-1);
    if (last === undefined) return progress;
    const size = heads.reduce((sum, { bytes: length }) => sum + length, 0);
    pieces.set(firstIndex, bytes.slice(0, size));
    const next = { firstIndex: last.lastIndex + 1, checksumBefore: last.chain };
    return { ...progress, ...next, previous: progress };
  }

  /** From its beginning, or from where the log of others begins, with all that is whole. */
  private *rewriteSegment(
    { range: gap, snapshotHeader: head, chunks: pieces }: RepairProgress,
    renewed: (segment: SegmentFile, range: SegmentCorruption) => void,
  ): Steps<void> {
    const segment = this.segments.containing(head?.firstIndex ?? gap.from);
    if (segment === undefined) return;
    // What was sent is kept until there is.
    if (!this.writer.hasSpaceToRepair(segment) || !this.writer.ensureClosed(segment)) return;
    this.progress = null;
    const { segmentNumber: segmentNumber, firstBatch, segmentBytes } = segment.header;
    let { firstIndex, checksumBefore: checksumBefore } = head ?? segment.header;
    const begin = { logStart: firstIndex, firstEntry: firstIndex, previousSegment: 0 };
    const parts = [
      head === null
        ? (this.log.headerScrubber.read(segment) ?? segment.readHeaderBytes())
        : encodeSegmentHeader({
            ...head,
            ...begin,
            segmentNumber: segmentNumber,
            firstBatch,
            segmentBytes,
          }),
    ];
    for (let number = firstBatch; firstIndex < segment.untilIndex;) {
      const records =
        pieces.get(firstIndex) ?? this.log.readFromDisk(firstIndex, STEP_BYTES)?.bytes;
      const other = segment.corruptRangeAt(firstIndex);
      if (records !== undefined) {
        const verified = verifyRecords(records, checksumBefore, firstIndex);
        if ("reason" in verified) return;
        const { length } = records;
        const batch = {
          isFirst: number === firstBatch,
          length,
          number,
          firstIndex,
          checksumBefore,
        };
        parts.push(encodeBatchHeader(batch, segment.seed), new Uint8Array(records));
        firstIndex = verified.heads.at(-1)!.lastIndex + 1;
        checksumBefore = verified.lastChain;
        number += 1;
      } else if (other !== undefined) {
        // It stays one: a number is left out.
        firstIndex = other.to + 1;
        checksumBefore = other.checksumAfter;
        number += 1;
      } else if (!this.log.isReadPending(firstIndex)) return;
      yield;
    }
    // A truncation may have come meanwhile, and is not on the disk yet.
    if (checksumBefore !== segment.untilChecksum || !this.writer.ensureClosed(segment)) return;
    this.replace(segment, Buffer.concat(parts), (made) => {
      this.log.headerScrubber.handleDurable(made);
      if (head !== null) {
        // The next head says where the log begins now.
        this.writer.trim(head.firstIndex);
        this.writer.persistLogStart();
      }
      renewed(made, gap);
    });
  }

  /** Whole or not at all. On a full disk the damage waits. */
  private replace(
    segment: SegmentFile,
    bytes: Uint8Array,
    done: (renewed: SegmentFile) => void,
  ): void {
    const head = decodeBriefHeader(bytes);
    // Its own has rotted meanwhile.
    if (typeof head === "string") return;
    const path = `${segment.name}.healing`;
    let file: DiskFile;
    try {
      file = this.disk.open(path, true);
    } catch (thrown) {
      if (isDiskFull(toDiskError(thrown, path))) return;
      throw thrown;
    }
    this.isWriting = true;
    file.writeDurablyAsync(0, bytes, (error) => {
      this.isWriting = false;
      file.close();
      if (this.writer.isStopped) return;
      if (error !== null || !this.segments.all.includes(segment)) {
        this.disk.remove(path);
        if (error !== null && !isDiskFull(error)) this.writer.fail(error);
        return;
      }
      const renewed = this.segments.replaceRewritten(segment, head, bytes.length);
      this.disk.rename(path, segment.name);
      this.disk.syncDirectoryAsync((failed) => {
        if (failed === null) done(renewed);
        else this.writer.fail(failed);
      });
    });
  }
}
