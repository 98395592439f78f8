/** Iterates over the records of a segment file from a known position, and verifies each record. */

import { buggify } from "../../base/buggify.ts";
import type { LogIndex } from "../../base/types.ts";
import {
  computeChecksum,
  readRecordHeader,
  MAX_RECORD_BYTES,
  recordBytesAt,
  type RecordHeader,
} from "../../formats/record.ts";
import { BATCH_HEADER_BYTES, readBatchHeader } from "./batch-header.ts";
import { type ReadBufferPool, READ_WINDOW_BYTES } from "./read-buffers.ts";

/** A position in a segment file from which a `RecordCursor` can start. */
export interface RecordPosition {
  /** The index of the first entry after this position. */
  readonly firstIndex: LogIndex;
  /** The file offset of the next record or batch header. */
  readonly offset: number;
  /** The chained checksum of the preceding record. */
  readonly checksumBefore: number;
  /**
   * The file offset at which the current batch ends. If it equals `offset`, a batch header comes
   * next.
   */
  readonly batchEnd: number;
}

/** A function that reads from a file into `into`, like `DiskFile.readSync`. */
export type ReadAt = (position: number, length: number, into: Uint8Array) => Uint8Array;

/** A verified record. Its bytes point into a pooled read buffer. */
export interface StoredRecord {
  readonly bytes: Uint8Array;
  readonly header: RecordHeader;
}

/**
 * Returns the records of a segment one by one and skips the batch headers. Reads the file in large
 * windows.
 */
export class RecordCursor {
  /** The chained checksum of the record before the cursor. */
  checksum: number;
  private readonly readAt: ReadAt;
  private readonly seed: number;
  private readonly buffers: ReadBufferPool;
  private offset: number;
  private batchEnd: number;
  private windowOffset = 0;
  private window: Uint8Array = new Uint8Array(0);

  constructor(readAt: ReadAt, start: RecordPosition, seed: number, buffers: ReadBufferPool) {
    this.readAt = readAt;
    this.seed = seed;
    this.buffers = buffers;
    this.offset = start.offset;
    this.batchEnd = start.batchEnd;
    this.checksum = start.checksumBefore;
  }

  /** Returns the next record, or null if it is missing, corrupt or larger than `maxBytes`. */
  next(maxBytes: number): StoredRecord | null {
    while (this.offset >= this.batchEnd) {
      const header = readBatchHeader(
        this.load(BATCH_HEADER_BYTES),
        this.offset - this.windowOffset,
        this.seed,
      );
      if (header === null || header.checksumBefore !== this.checksum) return null;
      this.offset += BATCH_HEADER_BYTES;
      this.batchEnd = this.offset + header.length;
    }
    let window = this.load(8);
    const size = recordBytesAt(window, this.offset - this.windowOffset);
    if (size === 0 || size > Math.min(maxBytes, MAX_RECORD_BYTES)) return null;
    window = this.load(size);
    const start = this.offset - this.windowOffset;
    const header = readRecordHeader(window, start);
    if (
      typeof header === "string" ||
      computeChecksum(window, start, header.bytes, this.checksum) !== header.checksum
    )
      return null;
    this.checksum = header.checksum;
    this.offset += header.bytes;
    return { bytes: window.subarray(start, start + header.bytes), header };
  }

  /**
   * Returns the cursor's position. The caller supplies `firstIndex`, the index of the next entry.
   */
  position(firstIndex: LogIndex): RecordPosition {
    const { offset, checksum, batchEnd } = this;
    return { firstIndex, offset, checksumBefore: checksum, batchEnd };
  }

  /**
   * Returns a window that contains the next `bytes` bytes, unless the file ends earlier. Bytes that
   * the previous window contains are copied instead of being read again.
   */
  private load(bytes: number): Uint8Array {
    const from = this.offset - this.windowOffset;
    if (from >= 0 && from + bytes <= this.window.length) return this.window;
    const length = buggify("short read") ? bytes : Math.max(bytes, READ_WINDOW_BYTES);
    const buffer = this.buffers.borrow(length);
    const buffered = from < 0 ? this.window.subarray(0, 0) : this.window.subarray(from);
    buffer.set(buffered);
    const missing = buffer.subarray(buffered.length, length);
    const loaded = this.readAt(this.offset + buffered.length, missing.length, missing);
    this.windowOffset = this.offset;
    this.window = buffer.subarray(0, buffered.length + loaded.length);
    return this.window;
  }
}
