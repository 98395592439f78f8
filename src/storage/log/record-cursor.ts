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
import { BATCH_HEAD_BYTES, readBatchHead } from "./batch-header.ts";
import { type ReadMemory, WINDOW_BYTES } from "./read-buffers.ts";

export interface Place {
  readonly firstIndex: LogIndex;
  readonly offset: number;
  readonly chainBefore: number;
  readonly batchEnd: number;
}

/** As `DiskFile.readSync` does. */
export type ReadAt = (position: number, length: number, into: Uint8Array) => Uint8Array;

export interface WalkedRecord {
  readonly bytes: Uint8Array;
  readonly head: RecordHeader;
}

/** Steps from record to record through the batches of a segment, reading the file in windows. */
export class Walk {
  chain: number;
  private readonly readAt: ReadAt;
  private readonly seed: number;
  private readonly memory: ReadMemory;
  private offset: number;
  private batchEnd: number;
  private windowAt = 0;
  private window: Uint8Array = new Uint8Array(0);

  constructor(readAt: ReadAt, start: Place, seed: number, memory: ReadMemory) {
    this.readAt = readAt;
    this.seed = seed;
    this.memory = memory;
    this.offset = start.offset;
    this.batchEnd = start.batchEnd;
    this.chain = start.chainBefore;
  }

  /** The next record if it verifies and has at most `bytesMax` bytes, else null. */
  next(bytesMax: number): WalkedRecord | null {
    while (this.offset >= this.batchEnd) {
      const head = readBatchHead(
        this.load(BATCH_HEAD_BYTES),
        this.offset - this.windowAt,
        this.seed,
      );
      if (head === null || head.chainBefore !== this.chain) return null;
      this.offset += BATCH_HEAD_BYTES;
      this.batchEnd = this.offset + head.length;
    }
    let window = this.load(8);
    const size = recordBytesAt(window, this.offset - this.windowAt);
    if (size === 0 || size > Math.min(bytesMax, MAX_RECORD_BYTES)) return null;
    window = this.load(size);
    const at = this.offset - this.windowAt;
    const head = readRecordHeader(window, at);
    if (
      typeof head === "string" ||
      computeChecksum(window, at, head.bytes, this.chain) !== head.chain
    )
      return null;
    this.chain = head.chain;
    this.offset += head.bytes;
    return { bytes: window.subarray(at, at + head.bytes), head };
  }

  /** Where the walk is, in front of the record with `firstIndex`. */
  place(firstIndex: LogIndex): Place {
    const { offset, chain, batchEnd } = this;
    return { firstIndex, offset, chainBefore: chain, batchEnd };
  }

  /** A window that holds the next `bytes` bytes, if the file does. What the one before holds of
   *  them is not read again. */
  private load(bytes: number): Uint8Array {
    const from = this.offset - this.windowAt;
    if (from >= 0 && from + bytes <= this.window.length) return this.window;
    const length = buggify("short read") ? bytes : Math.max(bytes, WINDOW_BYTES);
    const memory = this.memory.take(length);
    const here = from < 0 ? this.window.subarray(0, 0) : this.window.subarray(from);
    memory.set(here);
    const missing = memory.subarray(here.length, length);
    const more = this.readAt(this.offset + here.length, missing.length, missing);
    this.windowAt = this.offset;
    this.window = memory.subarray(0, here.length + more.length);
    return this.window;
  }
}
