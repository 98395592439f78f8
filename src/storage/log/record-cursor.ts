/** The record cursor. */

import { buggify } from "../../base/buggify.ts";
import type { LogIndex } from "../../base/types.ts";
import {
  computeChecksum,
  readRecordHeader,
  MAX_RECORD_BYTES,
  recordBytesAt,
  type RecordHeader,
} from "../../protocol/record.ts";
import { BATCH_HEADER_BYTES, readBatchHeader } from "./batch-header.ts";
import { type ReadBufferPool, READ_WINDOW_BYTES } from "./read-buffers.ts";

export interface RecordPosition {
  readonly firstIndex: LogIndex;
  readonly offset: number;
  readonly checksumBefore: number;
  readonly batchEnd: number;
}

/** As `DiskFile.readSync` does. */
export type ReadAt = (position: number, length: number, into: Uint8Array) => Uint8Array;

export interface StoredRecord {
  readonly bytes: Uint8Array;
  readonly header: RecordHeader;
}

/** Steps from record to record through the batches of a segment, reading the file in windows. */
export class RecordCursor {
  checksum: number;
  private readonly readAt: ReadAt;
  private readonly seed: number;
  private readonly buffers: ReadBufferPool;
  private offset: number;
  private batchEnd: number;
  private windowOffset = 0;
  private window: Uint8Array = new Uint8Array(0);

  constructor(readAt: ReadAt, start: RecordPosition, seed: number, memory: ReadBufferPool) {
    this.readAt = readAt;
    this.seed = seed;
    this.buffers = memory;
    this.offset = start.offset;
    this.batchEnd = start.batchEnd;
    this.checksum = start.checksumBefore;
  }

  /** The next record if it verifies and has at most `maxBytes` bytes, else null. */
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
    const at = this.offset - this.windowOffset;
    const head = readRecordHeader(window, at);
    if (
      typeof head === "string" ||
      computeChecksum(window, at, head.bytes, this.checksum) !== head.checksum
    )
      return null;
    this.checksum = head.checksum;
    this.offset += head.bytes;
    return { bytes: window.subarray(at, at + head.bytes), header: head };
  }

  /** Where the walk is, in front of the record with `firstIndex`. */
  position(firstIndex: LogIndex): RecordPosition {
    const { offset, checksum: chain, batchEnd } = this;
    return { firstIndex, offset, checksumBefore: chain, batchEnd };
  }

  /** A window that holds the next `bytes` bytes, if the file does. What the one before holds of
   *  them is not read again. */
  private load(bytes: number): Uint8Array {
    const from = this.offset - this.windowOffset;
    if (from >= 0 && from + bytes <= this.window.length) return this.window;
    const length = buggify("short read") ? bytes : Math.max(bytes, READ_WINDOW_BYTES);
    const memory = this.buffers.borrow(length);
    const buffered = from < 0 ? this.window.subarray(0, 0) : this.window.subarray(from);
    memory.set(buffered);
    const missing = memory.subarray(buffered.length, length);
    const loaded = this.readAt(this.offset + buffered.length, missing.length, missing);
    this.windowOffset = this.offset;
    this.window = memory.subarray(0, buffered.length + loaded.length);
    return this.window;
  }
}
