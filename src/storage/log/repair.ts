/** Damage, repaired with what other members have. The chain on both sides of a gap says exactly
 *  which bytes fit: whoever sends them, only what was there once closes it. Then the segment is
 *  written anew beside the old one, whose name it takes once it is durable.
 *
 *  What others have let go nobody can give back. They send the head that their log begins with
 *  instead, and then this log begins there, too. */

import type { ClusterId, LogIndex } from "../../base/types.ts";
import { type Disk, type DiskFile, isDiskFull, toDiskError } from "../../os/disk.ts";
import { readRecordHeader, verifyRecords } from "../../protocol/record.ts";
import type { DamagedRange, LogRead } from "../types.ts";
import { encodeBatchHead } from "./batch-header.ts";
import type { HeaderScrubber } from "./header-scrubber.ts";
import type { SegmentFile } from "./segment-file.ts";
import {
  decodeBriefHead,
  decodeSegmentHead,
  encodeSegmentHead,
  type SegmentHead,
} from "./segment-header.ts";
import type { SegmentList } from "./segment-list.ts";
import type { Gap } from "./segment-scan.ts";
import { STEP_BYTES, type Steps } from "./steps.ts";
import type { LogWriter } from "./writer.ts";

/** What others have sent for a gap. */
interface Filling {
  readonly gap: Gap;
  /** What another log begins with, in the gap or behind it; null: nobody said that anything is
   *  gone. */
  readonly head: SegmentHead | null;
  /** Whole records that follow each other, by their first index. */
  readonly pieces: Map<LogIndex, Uint8Array>;
  /** What is missing next. */
  readonly firstIndex: LogIndex;
  readonly chainBefore: number;
  /** Without the last piece: what never was committed may follow in front of the gap, too. */
  readonly before: Filling | null;
}

/** What a repair needs from the log that it repairs. */
interface RepairedLog {
  readonly clusterId: ClusterId;
  readonly committedIndex: LogIndex;
  readonly headers: HeaderScrubber;
  readStored(index: LogIndex, bytesMax: number): LogRead | null;
  isSought(index: LogIndex): boolean;
}

export class Repair {
  private readonly disk: Disk;
  private readonly log: RepairedLog;
  private readonly writer: LogWriter;
  private readonly segments: SegmentList;
  private filling: Filling | null = null;
  private isWriting = false;

  constructor(disk: Disk, log: RepairedLog, writer: LogWriter, segments: SegmentList) {
    this.disk = disk;
    this.log = log;
    this.writer = writer;
    this.segments = segments;
  }

  /** A segment's gaps as people and other members see them: what is here already is not asked for
   *  again. */
  damageOf({ gaps }: SegmentFile): readonly DamagedRange[] {
    return gaps.map((gap) => {
      const from = this.filling?.gap === gap ? Math.min(this.filling.firstIndex, gap.to) : gap.from;
      return { from, to: gap.to };
    });
  }

  /** Takes records for the first gap, or a head. Gives the steps by which its segment is written
   *  anew, once nothing is missing; `renewed` hears when that is durable. */
  take(bytes: Uint8Array, renewed: (segment: SegmentFile, gap: Gap) => void): Steps<void> | null {
    const gap = this.segments.all.find(({ gaps }) => gaps.length > 0)?.gaps[0];
    if (gap === undefined || this.isWriting) return null;
    if (this.filling?.gap !== gap) {
      const { from: firstIndex, chainBefore } = gap;
      this.filling = { gap, head: null, pieces: new Map(), firstIndex, chainBefore, before: null };
    }
    if (this.filling.firstIndex <= gap.to) this.filling = this.filledBy(bytes, this.filling);
    const { firstIndex, chainBefore } = this.filling;
    if (firstIndex <= gap.to) return null;
    if (firstIndex > gap.to + 1 || chainBefore === gap.chainAfter)
      return this.renew(this.filling, renewed);
    // What was sent was never committed. Where another gap follows, no record would show that.
    this.filling = null;
    return null;
  }

  private filledBy(bytes: Uint8Array, filling: Filling): Filling {
    const { gap, pieces, firstIndex, chainBefore } = filling;
    const head = decodeSegmentHead(bytes);
    if (typeof head !== "string") {
      const isWhole = head.derived !== null && head.clusterId === this.log.clusterId;
      // Its first entry too: a truncation there would take the segment that has this head. One
      // that had to wait would keep out the records of those who have them still.
      const isKnown = head.firstIndex <= this.log.committedIndex;
      if (!isWhole || !isKnown || head.firstIndex <= firstIndex) return filling;
      const { firstIndex: begin, chainBefore: chain } = head;
      return { gap, head, pieces: new Map(), firstIndex: begin, chainBefore: chain, before: null };
    }
    const verified = verifyRecords(bytes, chainBefore, firstIndex);
    if ("reason" in verified) {
      const first = readRecordHeader(bytes, 0);
      // A late answer to an earlier question says nothing of what is here.
      const isNext = typeof first !== "string" && first.lastIndex >= firstIndex;
      return (isNext ? filling.before : null) ?? filling;
    }
    const heads = verified.heads.filter(({ lastIndex }) => lastIndex <= gap.to);
    const last = heads.at(-1);
    if (last === undefined) return filling;
    const size = heads.reduce((sum, { bytes: length }) => sum + length, 0);
    pieces.set(firstIndex, bytes.slice(0, size));
    const next = { firstIndex: last.lastIndex + 1, chainBefore: last.chain };
    return { ...filling, ...next, before: filling };
  }

  /** From its beginning, or from where the log of others begins, with all that is whole. */
  private *renew(
    { gap, head, pieces }: Filling,
    renewed: (segment: SegmentFile, gap: Gap) => void,
  ): Steps<void> {
    const segment = this.segments.of(head?.firstIndex ?? gap.from);
    if (segment === undefined) return;
    // What was sent is kept until there is.
    if (!this.writer.hasRoomToRepair(segment) || !this.writer.hasLeft(segment)) return;
    this.filling = null;
    const { creation, firstBatch, segmentBytes } = segment.head;
    let { firstIndex, chainBefore } = head ?? segment.head;
    const begin = { logStart: firstIndex, firstEntry: firstIndex, previous: 0 };
    const parts = [
      head === null
        ? (this.log.headers.read(segment) ?? segment.headOnDisk())
        : encodeSegmentHead({ ...head, ...begin, creation, firstBatch, segmentBytes }),
    ];
    for (let number = firstBatch; firstIndex < segment.untilIndex;) {
      const records = pieces.get(firstIndex) ?? this.log.readStored(firstIndex, STEP_BYTES)?.bytes;
      const other = segment.gapAt(firstIndex);
      if (records !== undefined) {
        const verified = verifyRecords(records, chainBefore, firstIndex);
        if ("reason" in verified) return;
        const { length } = records;
        const batch = { first: number === firstBatch, length, number, firstIndex, chainBefore };
        parts.push(encodeBatchHead(batch, segment.seed), new Uint8Array(records));
        firstIndex = verified.heads.at(-1)!.lastIndex + 1;
        chainBefore = verified.lastChain;
        number += 1;
      } else if (other !== undefined) {
        // It stays one: a number is left out.
        firstIndex = other.to + 1;
        chainBefore = other.chainAfter;
        number += 1;
      } else if (!this.log.isSought(firstIndex)) return;
      yield;
    }
    // A truncation may have come meanwhile, and is not on the disk yet.
    if (chainBefore !== segment.untilChain || !this.writer.hasLeft(segment)) return;
    this.replace(segment, Buffer.concat(parts), (made) => {
      this.log.headers.handleDurable(made);
      if (head !== null) {
        // The next head says where the log begins now.
        this.writer.trim(head.firstIndex);
        this.writer.tellStart();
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
    const head = decodeBriefHead(bytes);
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
      if (this.writer.stopped) return;
      if (error !== null || !this.segments.all.includes(segment)) {
        this.disk.remove(path);
        if (error !== null && !isDiskFull(error)) this.writer.fail(error);
        return;
      }
      const renewed = this.segments.renew(segment, head, bytes.length);
      this.disk.rename(path, segment.name);
      this.disk.syncDirectoryAsync((failed) => {
        if (failed === null) done(renewed);
        else this.writer.fail(failed);
      });
    });
  }
}
