/** The segments on disk: each, open or not, knows where its batches go and has a sparse index to
 *  find old records again; those that make up the log now are a list. */

import { buggify } from "../../base/buggify.ts";
import { partitionPoint } from "../../base/lists.ts";
import type { LogIndex } from "../../base/types.ts";
import { type Disk, type DiskFile, CorruptionError, toDiskError } from "../../os/disk.ts";
import { MAX_RECORD_BYTES } from "../../protocol/record.ts";
import type { LogRead } from "../types.ts";
import { BATCH_HEADER_BYTES } from "./batch-header.ts";
import { segmentName } from "./file-names.ts";
import type { ReadBufferPool } from "./read-buffers.ts";
import {
  type RecordPosition,
  type ReadAt,
  RecordCursor,
  type StoredRecord,
} from "./record-cursor.ts";
import {
  type BriefHeader,
  briefHeaderBytes,
  decodeBriefHeader,
  decodeSegmentHeader,
  isHeaderOf,
  type SegmentHeader,
  segmentHeaderBytes,
  isUnsupportedHeader,
} from "./segment-header.ts";
import { type SegmentCorruption, type SegmentScan, scanSegment } from "./segment-scan.ts";
import { runToCompletion, STEP_BYTES, type Steps } from "./steps.ts";

/** About this many bytes lie between two places that the index knows. */
const INDEX_INTERVAL_BYTES = 32_768;
/** The same, while the file is closed. */
const CLOSED_INDEX_INTERVAL_BYTES = 1_048_576;
/** What is read of a head at first; hardly ever is more in front of the sessions. */
const FIRST_READ_BYTES = 4_096;
/** Read from the file in one step, where all of it is looked at. */
const SCAN_READ_BYTES = 524_288;
/** What a disk loses at once. */
export const BLOCK_BYTES = 4_096;

/** Reads a segment's head. A string is the reason why it cannot be read. Only the newest file may
 *  lack a part of it, its first write having been cut off: that one's is read whole. */
export function readSegmentHeader(file: DiskFile, isNewest: boolean): BriefHeader | string {
  const start = file.readSync(0, FIRST_READ_BYTES);
  const size = segmentHeaderBytes(start);
  if (size === 0) return "invalid segment header";
  const needed = isNewest ? size : briefHeaderBytes(start);
  const bytes = needed <= start.length ? start : file.readSync(0, needed);
  return isNewest ? decodeSegmentHeader(bytes) : decodeBriefHeader(bytes);
}

/** Reports whether a segment's header is intact but has a format that this version cannot read. */
export function hasUnsupportedHeader(file: DiskFile): boolean {
  const size = segmentHeaderBytes(file.readSync(0, FIRST_READ_BYTES));
  return size > 0 && isUnsupportedHeader(file.readSync(0, size));
}

export class SegmentFile {
  readonly header: BriefHeader;
  readonly name: string;
  /** Where the next batch goes, while this is the segment in use; else where the last one ended, or
   *  the file. */
  endOffset: number;
  /** The first index that a later segment holds: from there on this one does not count. */
  untilIndex: LogIndex = Number.MAX_SAFE_INTEGER;
  untilChecksum = 0;
  /** Damage known here; empty when none, or not looked at yet. */
  corruptRanges: readonly SegmentCorruption[] = [];
  readonly seed: number;
  private readonly disk: Disk;
  private file: DiskFile | null;
  /** The sparse index: where records begin, sorted. It is in memory only. What an earlier process
   *  wrote becomes known as it is read. */
  private positions: RecordPosition[] = [];
  /** Where the last read ended: the next one often goes on there. */
  private lastReadEnd: RecordPosition | null = null;

  constructor(disk: Disk, header: BriefHeader, seed: number, file: DiskFile | null) {
    this.disk = disk;
    this.header = toBriefHeader(header);
    this.name = segmentName(header.segmentNumber);
    this.seed = seed;
    this.file = file;
    this.endOffset = header.headerBytes;
  }

  get firstIndex(): LogIndex {
    return this.header.firstIndex;
  }

  readHeaderBytes(): Uint8Array {
    const { headerBytes } = this.header;
    return this.readAt(0, headerBytes, new Uint8Array(headerBytes));
  }

  /** Verifies the whole header on disk, including the sessions and locks. */
  isHeaderIntact(): boolean {
    return isHeaderOf(this.readHeaderBytes(), this.header);
  }

  /** The head with its sessions, from the disk. Throws StorageDamage, or DiskError. */
  readFullHeader(): SegmentHeader {
    const header = decodeSegmentHeader(this.readHeaderBytes());
    if (typeof header === "string") throw new CorruptionError(header, this.name, 0);
    return header;
  }

  open(): DiskFile {
    this.file ??= this.disk.open(this.name, false);
    return this.file;
  }

  /** What the disk refuses of a segment that is written to no more is damage, and no reason to end:
   *  others have copies. So it is given as zeros. */
  private readonly readAt: ReadAt = (position, length, into) => {
    const file = this.open();
    try {
      return file.readSync(position, length, into);
    } catch (thrown) {
      const isClosed = this.untilIndex < Number.MAX_SAFE_INTEGER;
      if (!isClosed || toDiskError(thrown, this.name).code !== "EIO") throw thrown;
      return readBlocks(file, position, into.subarray(0, length));
    }
  };

  /** Until it is read again. Few places are remembered: they would grow with the log. */
  close(): void {
    this.file?.close();
    this.file = null;
    const known = this.positions;
    this.positions = [];
    for (const position of known) this.addToIndex(position, CLOSED_INDEX_INTERVAL_BYTES);
  }

  /** The same with another file, of which nothing is known yet. */
  afterRewrite(header: BriefHeader, bytes: number): SegmentFile {
    const renewed = new SegmentFile(this.disk, header, this.seed, null);
    renewed.endOffset = bytes;
    const { firstIndex: from, checksumBefore } = header;
    // It may begin later now.
    renewed.corruptRanges = this.corruptRanges
      .filter((range) => range.to >= from)
      .map((range) => (range.from < from ? { ...range, from, checksumBefore } : range));
    renewed.endBefore(this.untilIndex, this.untilChecksum);
    return renewed;
  }

  /** Gives the room behind the last batch back to the disk, once the next segment is durable. */
  releaseUnusedSpace(): void {
    this.open().truncateAsync(this.endOffset);
  }

  /** Notes where a record begins, unless the index knows a place close before it. */
  addToIndex(position: RecordPosition, intervalBytes = INDEX_INTERVAL_BYTES): void {
    const at = this.countPositionsUpTo(position.firstIndex);
    const before = this.positions[at - 1];
    if (before === undefined || position.offset - before.offset >= intervalBytes)
      this.positions.splice(at, 0, position);
  }

  /** A later segment has replaced the entries from `index` on: nobody asks for them here again. */
  endBefore(index: LogIndex, checksumBefore: number): void {
    this.untilIndex = index;
    this.untilChecksum = checksumBefore;
    this.corruptRanges = this.corruptRanges
      .filter((range) => range.from < index)
      .map((range) =>
        range.to < index ? range : { ...range, to: index - 1, checksumAfter: checksumBefore },
      );
  }

  /** Reads and verifies everything; afterwards the index, the gaps and the end are known. */
  scan(): SegmentScan {
    this.endOffset = this.open().size();
    const scan = runToCompletion(this.scanInSteps());
    this.endOffset = scan.endOffset;
    return scan;
  }

  /** The same, while a node goes on reading and writing here. */
  *scanInSteps(): Steps<SegmentScan> {
    const isLast = this.untilIndex === Number.MAX_SAFE_INTEGER;
    const size = isLast ? this.endOffset : this.open().size();
    // Not zeroed first.
    const memory = new Uint8Array(Buffer.allocUnsafeSlow(size).buffer);
    let end = 0;
    for (let from = 0; from < size; from += SCAN_READ_BYTES) {
      if (from > 0) yield;
      const chunk = memory.subarray(from, from + SCAN_READ_BYTES);
      end += this.readAt(from, chunk.length, chunk).length;
    }
    const bytes = memory.subarray(0, end);
    const scan = yield* scanSegment({
      ...this.header,
      name: this.name,
      bytes,
      seed: this.seed,
      until: isLast ? null : { index: this.untilIndex - 1, checksum: this.untilChecksum },
    });
    const written = this.positions.filter((position) => position.offset >= size);
    this.positions = [...buildIndex(scan, this.firstIndex), ...written];
    this.lastReadEnd = null;
    this.corruptRanges = scan.corruptRanges;
    return scan;
  }

  /** Whole records from the one that contains `index`, verified, in `memory`; null when they cannot
   *  be read, or are too far from what the index knows: `find` changes that. */
  read(index: LogIndex, maxBytes: number, memory: ReadBufferPool): LogRead | null {
    if (this.isCorruptAt(index)) return null;
    const start = this.positionBefore(index);
    const cursor = new RecordCursor(this.readAt, start, this.seed, memory);
    const records: StoredRecord[] = [];
    let size = 0;
    let skippedBytes = 0;
    let prevChecksum = start.checksumBefore;
    for (;;) {
      const before = cursor.checksum;
      const next = cursor.next(records.length === 0 ? MAX_RECORD_BYTES : maxBytes - size);
      if (next === null || next.header.firstIndex >= this.untilIndex) break;
      if (next.header.lastIndex < index) {
        skippedBytes += next.header.bytes;
        if (skippedBytes < STEP_BYTES && !buggify("short step")) continue;
        this.lastReadEnd = cursor.position(next.header.lastIndex + 1);
        this.addToIndex(this.lastReadEnd);
        return null;
      }
      if (records.length === 0 && next.header.firstIndex > index) return null;
      if (records.length === 0) prevChecksum = before;
      records.push(next);
      size += next.header.bytes;
      this.lastReadEnd = cursor.position(next.header.lastIndex + 1);
      if (
        next.header.lastIndex + 1 >= this.untilIndex ||
        this.isCorruptAt(next.header.lastIndex + 1)
      )
        break;
    }
    const first = records[0];
    const last = records.at(-1);
    if (first === undefined || last === undefined) return null;
    if (this.lastReadEnd !== null) this.addToIndex(this.lastReadEnd);
    return {
      bytes: joinRecords(records, size, memory),
      firstIndex: first.header.firstIndex,
      lastIndex: last.header.lastIndex,
      prevChecksum,
    };
  }

  /** Afterwards `read` gives the record that contains `index`, or damage is known to hide it. */
  *seek(index: LogIndex, memory: ReadBufferPool): Steps<void> {
    for (let nearest = -1; this.positionBefore(index).offset > nearest;) {
      if (nearest >= 0) yield;
      nearest = this.positionBefore(index).offset;
      if (this.read(index, 0, memory) !== null) return;
    }
    // Damage is in the way. Only the whole segment tells its bounds.
    yield* this.scanInSteps();
  }

  corruptRangeAt(index: LogIndex): SegmentCorruption | undefined {
    return this.corruptRanges.find((range) => index >= range.from && index <= range.to);
  }

  isCorruptAt(index: LogIndex): boolean {
    return this.corruptRangeAt(index) !== undefined;
  }

  /** The nearest known place from which `index` can be reached. */
  private positionBefore(index: LogIndex): RecordPosition {
    const known = this.positions[this.countPositionsUpTo(index) - 1] ?? this.firstPosition();
    const { lastReadEnd: readOn } = this;
    const isNearer =
      readOn !== null && readOn.firstIndex <= index && readOn.firstIndex > known.firstIndex;
    return isNearer ? readOn : known;
  }

  /** How many places lie at or before `index`. */
  private countPositionsUpTo(index: LogIndex): number {
    return partitionPoint(this.positions, (position) => position.firstIndex <= index);
  }

  /** Right behind the head, in front of the first batch. */
  private firstPosition(): RecordPosition {
    const { firstIndex, headerBytes, checksumBefore } = this.header;
    return {
      firstIndex,
      offset: headerBytes,
      checksumBefore,
      batchEnd: headerBytes,
    };
  }
}

/** Those that the disk refuses are zeros. Throws where it refuses the head as well: it has
 *  failed. */
function readBlocks(file: DiskFile, position: number, into: Uint8Array): Uint8Array {
  const end = Math.min(position + into.length, file.size());
  let allFailed = true;
  for (let at = position; at < end;) {
    const next = Math.min(end, at - (at % BLOCK_BYTES) + BLOCK_BYTES);
    const block = into.subarray(at - position, next - position);
    try {
      file.readSync(at, block.length, block);
      allFailed = false;
    } catch {
      block.fill(0);
    }
    at = next;
  }
  if (allFailed) file.readSync(0, 1);
  return into.subarray(0, Math.max(0, end - position));
}

function toBriefHeader(header: BriefHeader): BriefHeader {
  if (header.snapshot === null) return header;
  const { summary, termRuns: runs, configurations } = header.snapshot;
  return { ...header, snapshot: { summary, termRuns: runs, configurations } };
}

/** The index that a whole segment gives. A reader cannot walk over a gap or a lost seal: behind
 *  one there is a place of its own. What a repair wrote has no room for the gaps that it left. */
function buildIndex(scan: SegmentScan, firstIndex: LogIndex): RecordPosition[] {
  const positions: RecordPosition[] = [];
  let end = 0;
  let nextIndex = firstIndex;
  for (const { header: head, offset, checksumBefore, batchEnd } of scan.records) {
    const followsCorruption = offset > end + BATCH_HEADER_BYTES || head.firstIndex !== nextIndex;
    if (followsCorruption || offset - (positions.at(-1)?.offset ?? 0) >= INDEX_INTERVAL_BYTES)
      positions.push({
        firstIndex: head.firstIndex,
        offset,
        checksumBefore,
        batchEnd,
      });
    end = offset + head.bytes;
    nextIndex = head.lastIndex + 1;
  }
  return positions;
}

/** The records' bytes as one: a view where they lie side by side in one window, else a copy. */
function joinRecords(
  records: readonly StoredRecord[],
  size: number,
  memory: ReadBufferPool,
): Uint8Array {
  const first = records[0]?.bytes;
  const last = records.at(-1)?.bytes;
  if (first !== undefined && last?.buffer === first.buffer) {
    const bytes = last.byteOffset + last.length - first.byteOffset;
    if (bytes === size) return new Uint8Array(first.buffer, first.byteOffset, size);
  }
  const bytes = memory.borrow(size).subarray(0, size);
  let offset = 0;
  for (const record of records) {
    bytes.set(record.bytes, offset);
    offset += record.bytes.length;
  }
  return bytes;
}
