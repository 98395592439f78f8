/**
 * Reads one segment file.
 *
 * Each segment has a sparse in-memory index from log indexes to file offsets. A read starts at the
 * nearest indexed position and verifies each record from there on.
 */

import { buggify } from "../../base/buggify.ts";
import { partitionPoint } from "../../base/lists.ts";
import type { LogIndex } from "../../base/types.ts";
import { type Disk, type DiskFile, CorruptionError, toDiskError } from "../../base/os/disk.ts";
import { MAX_RECORD_BYTES } from "../../formats/record.ts";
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
import { runToCompletion, type Steps } from "../../base/steps.ts";
import { STEP_BYTES } from "./steps.ts";

/** The approximate distance between two positions in the index of an open segment file. */
const INDEX_INTERVAL_BYTES = 32_768;
/** The approximate distance between two positions in the index of a closed file. */
const CLOSED_INDEX_INTERVAL_BYTES = 1_048_576;
/**
 * The size of the first read of a segment header. It almost always covers everything before the
 * session table.
 */
const FIRST_READ_BYTES = 4_096;
/** The number of bytes that one step of a full scan reads from the file. */
const SCAN_READ_BYTES = 524_288;
/** The size of a disk block, which is the unit in which a disk loses data. */
export const BLOCK_BYTES = 4_096;

/**
 * Reads and verifies the header of a segment file.
 *
 * @param isNewest - Whether to verify the sessions too. Only in the newest file can a
 *   crash have left the header partly written.
 * @returns The header, or a message that explains why it is invalid.
 */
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

/** One segment of the log. The file is opened on demand. */
export class SegmentFile {
  readonly header: BriefHeader;
  readonly name: string;
  /**
   * The file offset for the next batch. In an older segment, the end of the last batch or of the
   * file.
   */
  endOffset: number;
  /**
   * The first index of the next segment. Any entries from that index on in this file are obsolete.
   */
  untilIndex: LogIndex = Number.MAX_SAFE_INTEGER;
  /** The chained checksum of the record before `untilIndex`. */
  untilChecksum = 0;
  /** The corrupt ranges that the latest scan found. Empty if the segment has not been scanned. */
  corruptRanges: readonly SegmentCorruption[] = [];
  /** The seed of this segment's batch checksums. */
  readonly seed: number;
  private readonly disk: Disk;
  private file: DiskFile | null;
  /**
   * The sparse index of record positions, sorted. It is not stored on disk, so after a restart the
   * reads fill it again.
   */
  private positions: RecordPosition[] = [];
  /** The position after the last read. A sequential reader continues there. */
  private lastReadEnd: RecordPosition | null = null;

  constructor(disk: Disk, header: BriefHeader, seed: number, file: DiskFile | null) {
    this.disk = disk;
    this.header = toBriefHeader(header);
    this.name = segmentName(header.segmentNumber);
    this.seed = seed;
    this.file = file;
    this.endOffset = header.headerBytes;
  }

  /** The index of the segment's first entry. */
  get firstIndex(): LogIndex {
    return this.header.firstIndex;
  }

  /** Reads the encoded header from disk without verifying it. */
  readHeaderBytes(): Uint8Array {
    const { headerBytes } = this.header;
    return this.readAt(0, headerBytes, new Uint8Array(headerBytes));
  }

  /** Verifies the whole header on disk, including the sessions. */
  isHeaderIntact(): boolean {
    return isHeaderOf(this.readHeaderBytes(), this.header);
  }

  /**
   * Reads the header from disk, including the sessions.
   *
   * @throws {CorruptionError} If the header is corrupt.
   * @throws {DiskFailure} If the disk fails.
   */
  readFullHeader(): SegmentHeader {
    const header = decodeSegmentHeader(this.readHeaderBytes());
    if (typeof header === "string") throw new CorruptionError(header, this.name, 0);
    return header;
  }

  /** Returns the file, and opens it first if necessary. */
  open(): DiskFile {
    this.file ??= this.disk.open(this.name, false);
    return this.file;
  }

  /**
   * Reads from the file. In a segment that no longer receives records, an unreadable block is
   * returned as zeros. The block then counts as corruption that other members can repair, and the
   * node keeps running.
   */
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

  /**
   * Closes the file until the next read. Also thins out the index, so that memory use stays small
   * in a long log.
   */
  close(): void {
    this.file?.close();
    this.file = null;
    const known = this.positions;
    this.positions = [];
    for (const position of known) this.addToIndex(position, CLOSED_INDEX_INTERVAL_BYTES);
  }

  /**
   * Returns the object for this segment after a repair has replaced its file. The corrupt ranges
   * carry over until the new file has been scanned.
   */
  afterRewrite(header: BriefHeader, bytes: number): SegmentFile {
    const rewritten = new SegmentFile(this.disk, header, this.seed, null);
    rewritten.endOffset = bytes;
    const { firstIndex: from, checksumBefore } = header;
    // Clip the corrupt ranges, because a segment that was rebuilt from a snapshot starts at a later
    // index.
    rewritten.corruptRanges = this.corruptRanges
      .filter((range) => range.to >= from)
      .map((range) => (range.from < from ? { ...range, from, checksumBefore } : range));
    rewritten.endBefore(this.untilIndex, this.untilChecksum);
    return rewritten;
  }

  /**
   * Shrinks the file to the end of its last batch. Call this only after the next segment is
   * durable.
   */
  releaseUnusedSpace(): void {
    this.open().truncateAsync(this.endOffset);
  }

  /**
   * Adds a record position to the index, unless an indexed position lies less than `intervalBytes`
   * before it.
   */
  addToIndex(position: RecordPosition, intervalBytes = INDEX_INTERVAL_BYTES): void {
    const at = this.countPositionsUpTo(position.firstIndex);
    const before = this.positions[at - 1];
    if (before === undefined || position.offset - before.offset >= intervalBytes)
      this.positions.splice(at, 0, position);
  }

  /** Marks the entries from `index` on as obsolete, because a later segment replaces them. */
  endBefore(index: LogIndex, checksumBefore: number): void {
    this.untilIndex = index;
    this.untilChecksum = checksumBefore;
    this.corruptRanges = this.corruptRanges
      .filter((range) => range.from < index)
      .map((range) =>
        range.to < index ? range : { ...range, to: index - 1, checksumAfter: checksumBefore },
      );
  }

  /**
   * Verifies the whole file synchronously, and updates the index, the corrupt ranges and
   * `endOffset`.
   */
  scan(): SegmentScan {
    this.endOffset = this.open().size();
    const scan = runToCompletion(this.scanInSteps());
    this.endOffset = scan.endOffset;
    return scan;
  }

  /**
   * Verifies the whole file in steps, and updates the index and the corrupt ranges. The node can
   * read and append between the steps.
   */
  *scanInSteps(): Steps<SegmentScan> {
    const isLast = this.untilIndex === Number.MAX_SAFE_INTEGER;
    const size = isLast ? this.endOffset : this.open().size();
    // Skip the zeroing of the buffer, because the reads overwrite it.
    const buffer = new Uint8Array(Buffer.allocUnsafeSlow(size).buffer);
    let end = 0;
    for (let from = 0; from < size; from += SCAN_READ_BYTES) {
      if (from > 0) yield;
      const chunk = buffer.subarray(from, from + SCAN_READ_BYTES);
      end += this.readAt(from, chunk.length, chunk).length;
    }
    const bytes = buffer.subarray(0, end);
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

  /**
   * Reads and verifies complete records, starting with the record that contains `index`.
   *
   * @returns Null if that record is corrupt or too far from any indexed position. Call `seek` then.
   */
  read(index: LogIndex, maxBytes: number, buffers: ReadBufferPool): LogRead | null {
    if (this.isCorruptAt(index)) return null;
    const start = this.positionBefore(index);
    const cursor = new RecordCursor(this.readAt, start, this.seed, buffers);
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
      bytes: joinRecords(records, size, buffers),
      firstIndex: first.header.firstIndex,
      lastIndex: last.header.lastIndex,
      prevChecksum,
    };
  }

  /**
   * Extends the index step by step, until `read` can return the record at `index` or that record is
   * known to be corrupt.
   */
  *seek(index: LogIndex, buffers: ReadBufferPool): Steps<void> {
    for (let nearest = -1; this.positionBefore(index).offset > nearest;) {
      if (nearest >= 0) yield;
      nearest = this.positionBefore(index).offset;
      if (this.read(index, 0, buffers) !== null) return;
    }
    // The cursor stopped at corrupt data. Only a full scan can find the bounds of the corrupt
    // range.
    yield* this.scanInSteps();
  }

  /** Returns the known corrupt range that contains `index`, if any. */
  corruptRangeAt(index: LogIndex): SegmentCorruption | undefined {
    return this.corruptRanges.find((range) => index >= range.from && index <= range.to);
  }

  /** Reports whether the entry at `index` is known to be corrupt. */
  isCorruptAt(index: LogIndex): boolean {
    return this.corruptRangeAt(index) !== undefined;
  }

  /** Returns the nearest known record position at or before `index`. */
  private positionBefore(index: LogIndex): RecordPosition {
    const known = this.positions[this.countPositionsUpTo(index) - 1] ?? this.firstPosition();
    const { lastReadEnd } = this;
    const isNearer =
      lastReadEnd !== null &&
      lastReadEnd.firstIndex <= index &&
      lastReadEnd.firstIndex > known.firstIndex;
    return isNearer ? lastReadEnd : known;
  }

  /** Returns the number of indexed positions at or before `index`. */
  private countPositionsUpTo(index: LogIndex): number {
    return partitionPoint(this.positions, (position) => position.firstIndex <= index);
  }

  /** Returns the position between the segment header and the first batch. */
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

/**
 * Reads block by block and substitutes zeros for each unreadable block.
 *
 * @throws {DiskFailure} If all requested blocks and the start of the file are unreadable, which
 *   means that the whole disk has failed.
 */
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
  const { summary, termRuns, configurations } = header.snapshot;
  return { ...header, snapshot: { summary, termRuns, configurations } };
}

/**
 * Builds the sparse index from a full scan.
 *
 * A cursor cannot cross corrupt bytes, so the first record after them always gets a position. Such
 * a record shows as a jump in the file offset, or in a repaired file as a jump in the log index.
 */
function buildIndex(scan: SegmentScan, firstIndex: LogIndex): RecordPosition[] {
  const positions: RecordPosition[] = [];
  let end = 0;
  let nextIndex = firstIndex;
  for (const { header, offset, checksumBefore, batchEnd } of scan.records) {
    const followsCorruption = offset > end + BATCH_HEADER_BYTES || header.firstIndex !== nextIndex;
    if (followsCorruption || offset - (positions.at(-1)?.offset ?? 0) >= INDEX_INTERVAL_BYTES)
      positions.push({
        firstIndex: header.firstIndex,
        offset,
        checksumBefore,
        batchEnd,
      });
    end = offset + header.bytes;
    nextIndex = header.lastIndex + 1;
  }
  return positions;
}

/**
 * Returns the records as one byte array. Copies them only if they are not adjacent in one read
 * buffer.
 */
function joinRecords(
  records: readonly StoredRecord[],
  size: number,
  buffers: ReadBufferPool,
): Uint8Array {
  const first = records[0]?.bytes;
  const last = records.at(-1)?.bytes;
  if (first !== undefined && last?.buffer === first.buffer) {
    const bytes = last.byteOffset + last.length - first.byteOffset;
    if (bytes === size) return new Uint8Array(first.buffer, first.byteOffset, size);
  }
  const bytes = buffers.borrow(size).subarray(0, size);
  let offset = 0;
  for (const record of records) {
    bytes.set(record.bytes, offset);
    offset += record.bytes.length;
  }
  return bytes;
}
