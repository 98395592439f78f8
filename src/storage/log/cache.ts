/** The log's recent records in memory: pages that only grow, so a view that was handed out does not
 *  change before the page is used again, two syncs after it fell out of memory. */

import { partitionPoint } from "../../base/lists.ts";
import type { LogIndex } from "../../base/types.ts";
import { readU32 } from "../../protocol/bytes.ts";
import {
  PAYLOADS_OFFSET,
  type RecordFields,
  type RecordHeader,
  writeRecord,
} from "../../protocol/record.ts";
import type { LogLimits, LogRead } from "../types.ts";

/** Pages kept to be used again. */
const MAX_FREE_PAGES = 8;

interface Page {
  readonly bytes: Uint8Array;
  usedBytes: number;
  /** Nothing more is appended: records behind were truncated, and views of them may still be in
   *  use. */
  isClosed: boolean;
  readonly checksumBefore: number;
  readonly firstIndexes: number[];
  readonly offsets: number[];
}

/** A run of whole records as it lies in memory. */
export interface CachedRecords {
  readonly views: readonly Uint8Array[];
  readonly bytes: number;
  readonly lastIndex: LogIndex;
  readonly lastChecksum: number;
}

export class LogCache {
  private pages: Page[] = [];
  /** Memory of pages that fell out: spent since the last sync, and free since the one before. */
  private evictedBuffers: Uint8Array[] = [];
  private freeBuffers: Uint8Array[] = [];
  /** Bytes of all records held. */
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

  /** The first index held; lastIndex + 1 when empty. */
  get firstIndex(): LogIndex {
    return this.pages[0]?.firstIndexes[0] ?? this.lastIndex + 1;
  }

  /** Copies whole records that follow; `headers` describe them. */
  append(records: Uint8Array, headers: readonly RecordHeader[]): void {
    let from = 0;
    let at = 0;
    while (at < headers.length) {
      const page = this.pageFor(headers[at]?.bytes ?? 0);
      let to = from;
      for (let header = headers[at]; header !== undefined; header = headers[at]) {
        if (page.usedBytes + (to - from) + header.bytes > page.bytes.length) break;
        page.firstIndexes.push(header.firstIndex);
        page.offsets.push(page.usedBytes + (to - from));
        to += header.bytes;
        at += 1;
        this.lastIndex = header.lastIndex;
        this.lastChecksum = header.checksum;
      }
      page.bytes.set(records.subarray(from, to), page.usedBytes);
      page.usedBytes += to - from;
      this.bytes += to - from;
      from = to;
    }
  }

  /** Makes the record that follows, in place: its bytes are copied here and nowhere before. */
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
    const used = recordBytes <= this.pageBytes ? this.freeBuffers.pop() : undefined;
    const bytes = used ?? new Uint8Array(Math.max(this.pageBytes, recordBytes));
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

  /** Drops every record from `index` on, which begins one; the caller knows what is last then. */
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
        const used = page.offsets[row] ?? 0;
        this.bytes -= page.usedBytes - used;
        page.usedBytes = used;
        page.isClosed = true;
        page.firstIndexes.length = row;
        page.offsets.length = row;
      }
    }
    this.lastIndex = index - 1;
    this.lastChecksum = lastChecksum;
  }

  /** Forgets old pages beyond the bound, never what is not durable yet. Call after every sync.
   *
   *  A fresh page costs more than what is copied into it, because the kernel clears it first, so
   *  the memory is used again, from the second sync on. A view is queued by an arrival and has been
   *  sent or copied at the end of the turn that this arrival asks for. Only an arrival refills a
   *  page, too: to do so before that turn, a whole sync would have to begin and end between two
   *  arrivals that share it. A sync need not begin in a turn: the second batch of a job begins in
   *  the completion of the first. */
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

  /** Whole records from the one that contains `index`, within one page; null when it is not
   *  held. */
  read(index: LogIndex, maxBytes: number): LogRead | null {
    const at = this.find(index);
    if (at === null) return null;
    const { page, row } = at;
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

  /** The chain and the last index of the record that contains `index`; undefined when it is not
   *  held. */
  checksumAt(
    index: LogIndex,
  ): { readonly checksum: number; readonly lastIndex: LogIndex } | undefined {
    const at = this.find(index);
    if (at === null) return undefined;
    return {
      checksum: checksumOfRow(at.page, at.row),
      lastIndex: this.lastIndexOfRow(at.page, at.row),
    };
  }

  /** Views of the records `from`..`to` (both ends of records), as many as fit into `maxBytes`;
   *  null when nothing fits. */
  collect(from: LogIndex, to: LogIndex, maxBytes: number): CachedRecords | null {
    const views: Uint8Array[] = [];
    let bytes = 0;
    let next = from;
    let checksum = 0;
    while (next <= to) {
      const at = this.find(next);
      if (at === null) break;
      const { page, row } = at;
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

  /** Bytes of the record that contains `index`; 0 when it is not held. */
  recordBytes(index: LogIndex): number {
    const at = this.find(index);
    return at === null ? 0 : recordEnd(at.page, at.row) - (at.page.offsets[at.row] ?? 0);
  }

  private find(index: LogIndex): { readonly page: Page; readonly row: number } | null {
    if (index > this.lastIndex || index < this.firstIndex) return null;
    const at = partitionPoint(this.pages, (page) => (page.firstIndexes[0] ?? 0) <= index);
    const page = this.pages[at - 1];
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
