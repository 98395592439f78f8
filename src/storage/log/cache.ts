/**
 * Holds the most recent records of the log in memory, including all records that are not durable
 * yet.
 *
 * Records are stored in append-only pages, so a read can return a view instead of a copy. The view
 * stays unchanged until the page is reused, which happens no earlier than two syncs after the read.
 */

import { assert } from "../../base/assert.ts";
import { partitionPoint } from "../../base/lists.ts";
import type { LogIndex } from "../../base/types.ts";
import { readU32 } from "../../formats/bytes.ts";
import {
  PAYLOADS_OFFSET,
  type RecordFields,
  type RecordHeader,
  writeRecord,
} from "../../formats/record.ts";
import type { LogLimits, LogRead } from "../types.ts";

/** The number of evicted pages that the cache retains for reuse. */
const MAX_FREE_PAGES = 8;

interface Page {
  readonly bytes: Uint8Array;
  usedBytes: number;
  /**
   * Whether the page was truncated. Such a page takes no new records, because views of the removed
   * records may still be in use.
   */
  isClosed: boolean;
  /** The chained checksum of the record before the page's first record. */
  readonly checksumBefore: number;
  /** The first index of each record. A position in this array is called a row. */
  readonly firstIndexes: number[];
  /** The offset of each record in `bytes`. */
  readonly offsets: number[];
}

/** Consecutive records in the cache, as one view per page. */
export interface CachedRecords {
  readonly views: readonly Uint8Array[];
  /** The total length of the views. */
  readonly bytes: number;
  readonly lastIndex: LogIndex;
  readonly lastChecksum: number;
}

/** The cache of recent records, from which the writer and most reads are served. */
export class LogCache {
  private pages: Page[] = [];
  /** The buffers of the pages that the latest `evict` call removed. They may still be in use. */
  private evictedBuffers: Uint8Array[] = [];
  /** The buffers of pages that were evicted earlier and can now be reused. */
  private freeBuffers: Uint8Array[] = [];
  /** The total size of the cached records. */
  bytes = 0;
  private lastIndex: LogIndex;
  private lastChecksum: number;
  private readonly maxBytes: number;
  private readonly pageBytes: number;

  constructor(
    lastIndex: LogIndex,
    lastChecksum: number,
    limits: Pick<LogLimits, "maxCacheBytes" | "cachePageBytes">,
  ) {
    this.lastIndex = lastIndex;
    this.lastChecksum = lastChecksum;
    this.maxBytes = limits.maxCacheBytes;
    this.pageBytes = limits.cachePageBytes;
  }

  /** The first cached index, or the next index to be appended if the cache is empty. */
  get firstIndex(): LogIndex {
    return this.pages[0]?.firstIndexes[0] ?? this.lastIndex + 1;
  }

  /** Copies complete records to the end of the cache. `headers` are their decoded headers. */
  append(records: Uint8Array, headers: readonly RecordHeader[]): void {
    let from = 0;
    let i = 0;
    while (i < headers.length) {
      const page = this.pageFor(headers[i]?.bytes ?? 0);
      let to = from;
      for (let header = headers[i]; header !== undefined; header = headers[i]) {
        if (page.usedBytes + (to - from) + header.bytes > page.bytes.length) break;
        page.firstIndexes.push(header.firstIndex);
        page.offsets.push(page.usedBytes + (to - from));
        to += header.bytes;
        i += 1;
        this.lastIndex = header.lastIndex;
        this.lastChecksum = header.checksum;
      }
      page.bytes.set(records.subarray(from, to), page.usedBytes);
      page.usedBytes += to - from;
      this.bytes += to - from;
      from = to;
    }
  }

  /** Encodes a new record directly at the end of the cache, and returns its header. */
  appendNew(fields: RecordFields, payloads: Uint8Array): RecordHeader {
    const page = this.pageFor(PAYLOADS_OFFSET + payloads.length);
    const offset = page.usedBytes;
    const header = writeRecord(page.bytes, offset, fields, payloads, this.lastChecksum);
    page.firstIndexes.push(header.firstIndex);
    page.offsets.push(offset);
    page.usedBytes += header.bytes;
    this.bytes += header.bytes;
    this.lastIndex = header.lastIndex;
    this.lastChecksum = header.checksum;
    return header;
  }

  private pageFor(recordBytes: number): Page {
    const current = this.pages.at(-1);
    if (
      current !== undefined &&
      !current.isClosed &&
      current.usedBytes + recordBytes <= current.bytes.length
    )
      return current;
    const reused = recordBytes <= this.pageBytes ? this.freeBuffers.pop() : undefined;
    const bytes = reused ?? new Uint8Array(Math.max(this.pageBytes, recordBytes));
    const page = {
      bytes,
      usedBytes: 0,
      isClosed: false,
      checksumBefore: this.lastChecksum,
      firstIndexes: [],
      offsets: [],
    };
    this.pages.push(page);
    return page;
  }

  /**
   * Removes the records from `index` on, which must be the first index of a record.
   *
   * @param lastChecksum - The chained checksum of the record before `index`.
   */
  truncate(index: LogIndex, lastChecksum: number): void {
    let page = this.pages.at(-1);
    while (page !== undefined && (page.firstIndexes[0] ?? 0) >= index) {
      this.bytes -= page.usedBytes;
      this.pages.pop();
      page = this.pages.at(-1);
    }
    if (page !== undefined) {
      const row = partitionPoint(page.firstIndexes, (first) => first < index);
      if (row < page.firstIndexes.length) {
        const usedBytes = page.offsets[row] ?? 0;
        this.bytes -= page.usedBytes - usedBytes;
        page.usedBytes = usedBytes;
        page.isClosed = true;
        page.firstIndexes.length = row;
        page.offsets.length = row;
      }
    }
    assert(this.pages.length > 0 || this.bytes === 0, "an empty cache still counts bytes");
    this.lastIndex = index - 1;
    this.lastChecksum = lastChecksum;
  }

  /**
   * Evicts the oldest durable pages until the cache is within its size limit. Call this after every
   * sync.
   *
   * Page buffers are reused because new memory costs more than the copy into it. A buffer becomes
   * free only at the next call, one sync later, because a view of it may still be waiting to be
   * sent.
   *
   * One sync of delay is enough. A view is queued while the node handles a datagram, and is sent or
   * copied by the end of the loop iteration that the datagram schedules. To refill the page before
   * then, a whole sync would have to start and finish between two datagrams of that same iteration.
   * No delay would not be enough, because syncs also start and finish outside of iterations.
   */
  evict(durableIndex: LogIndex): void {
    this.freeBuffers.push(
      ...this.evictedBuffers.slice(0, MAX_FREE_PAGES - this.freeBuffers.length),
    );
    this.evictedBuffers = [];
    while (this.bytes > this.maxBytes && this.pages.length > 1) {
      const next = this.pages[1]?.firstIndexes[0] ?? Number.MAX_SAFE_INTEGER;
      if (next > durableIndex + 1) return;
      const page = this.pages.shift();
      this.bytes -= page?.usedBytes ?? 0;
      if (page?.bytes.length === this.pageBytes) this.evictedBuffers.push(page.bytes);
    }
  }

  /**
   * Returns a view of complete records from one page, starting with the record that contains
   * `index`. Returns null if that record is not cached.
   */
  read(index: LogIndex, maxBytes: number): LogRead | null {
    const found = this.find(index);
    if (found === null) return null;
    const { page, row } = found;
    const from = page.offsets[row] ?? 0;
    let end = row + 1;
    while (end < page.offsets.length && recordEnd(page, end) - from <= maxBytes) end += 1;
    return {
      bytes: page.bytes.subarray(from, recordEnd(page, end - 1)),
      firstIndex: page.firstIndexes[row] ?? 0,
      lastIndex: this.lastIndexOfRow(page, end - 1),
      prevChecksum: row === 0 ? page.checksumBefore : checksumOfRow(page, row - 1),
    };
  }

  /**
   * Returns the checksum and last index of the record that contains `index`, or undefined if it is
   * not cached.
   */
  checksumAt(
    index: LogIndex,
  ): { readonly checksum: number; readonly lastIndex: LogIndex } | undefined {
    const found = this.find(index);
    if (found === null) return undefined;
    return {
      checksum: checksumOfRow(found.page, found.row),
      lastIndex: this.lastIndexOfRow(found.page, found.row),
    };
  }

  /**
   * Returns as many records between `from` and `to` as fit in `maxBytes`, or null if not even one
   * fits. Both bounds must be record boundaries.
   */
  collect(from: LogIndex, to: LogIndex, maxBytes: number): CachedRecords | null {
    const views: Uint8Array[] = [];
    let bytes = 0;
    let next = from;
    let checksum = 0;
    while (next <= to) {
      const found = this.find(next);
      if (found === null) break;
      const { page, row } = found;
      assert(page.firstIndexes[row] === next, "a batch would start in the middle of a record");
      const start = page.offsets[row] ?? 0;
      let end = row;
      while (end < page.offsets.length && (page.firstIndexes[end] ?? 0) <= to) {
        if (bytes + recordEnd(page, end) - start > maxBytes) break;
        end += 1;
      }
      if (end === row) break;
      views.push(page.bytes.subarray(start, recordEnd(page, end - 1)));
      bytes += recordEnd(page, end - 1) - start;
      next = this.lastIndexOfRow(page, end - 1) + 1;
      checksum = checksumOfRow(page, end - 1);
      if (end < page.offsets.length) break;
    }
    return views.length === 0
      ? null
      : { views, bytes, lastIndex: next - 1, lastChecksum: checksum };
  }

  /** Returns the size of the record that contains `index`, or 0 if it is not cached. */
  recordBytes(index: LogIndex): number {
    const found = this.find(index);
    return found === null
      ? 0
      : recordEnd(found.page, found.row) - (found.page.offsets[found.row] ?? 0);
  }

  private find(index: LogIndex): { readonly page: Page; readonly row: number } | null {
    if (index > this.lastIndex || index < this.firstIndex) return null;
    const i = partitionPoint(this.pages, (page) => (page.firstIndexes[0] ?? 0) <= index);
    const page = this.pages[i - 1];
    if (page === undefined) return null;
    return { page, row: partitionPoint(page.firstIndexes, (first) => first <= index) - 1 };
  }

  private lastIndexOfRow(page: Page, row: number): LogIndex {
    const nextPage = this.pages[this.pages.indexOf(page) + 1];
    const next = page.firstIndexes[row + 1] ?? nextPage?.firstIndexes[0];
    return next === undefined ? this.lastIndex : next - 1;
  }
}

function recordEnd(page: Page, row: number): number {
  return page.offsets[row + 1] ?? page.usedBytes;
}

function checksumOfRow(page: Page, row: number): number {
  return readU32(page.bytes, page.offsets[row] ?? 0);
}
