/** Parses the durable log of one simulated disk. After each sync, only the new batches are read. */

import { assert } from "../../../src/base/assert.ts";
import type { Incarnation, LogIndex } from "../../../src/base/types.ts";
import {
  computeChecksum,
  startsSuccessorCluster,
  readRecordHeader,
  type RecordHeader,
} from "../../../src/formats/record.ts";
import type { Configuration } from "../../../src/raft/types.ts";
import {
  BATCH_HEADER_BYTES,
  batchSeed,
  readBatchHeader,
} from "../../../src/storage/log/batch-header.ts";
import { parseSegmentName, segmentName } from "../../../src/storage/log/file-names.ts";
import { decodeSegmentHeader } from "../../../src/storage/log/segment-header.ts";
import type { FakeDisk } from "../storage/fake-disk.ts";
import type { DurableRecord, RecordTree } from "./record-tree.ts";

/**
 * The file position of the next batch in a segment, and the header values that the batch must have.
 */
interface Cursor {
  readonly segmentNumber: number;
  readonly seed: number;
  offset: number;
  batchNumber: number;
  index: LogIndex;
  checksum: number;
  /** The configuration at the start of the segment, according to the segment header. */
  readonly baseConfiguration: Configuration | null;
}

/** The position after the last batch of a log. `index` is that of the next entry. */
export type LogEnd = Readonly<Pick<Cursor, "segmentNumber" | "offset" | "batchNumber" | "index">>;

/** The state of a `DurableLog` after it has read a batch. */
interface Checkpoint {
  readonly cursor: Cursor;
  readonly tip: DurableRecord | null;
}

/** The log entries that would survive a power cut on one disk. */
export class DurableLog {
  /** The records that were durable until a fault destroyed the end of the log. */
  readonly lostRecords = new Set<DurableRecord>();
  /** The number of times that a fault has destroyed the whole last segment. */
  lostSegments = 0;
  readonly #disk: FakeDisk;
  readonly #tree: RecordTree;
  /**
   * The record that contains each entry, by log index. An element is undefined if the entry is not
   * on this disk or is hidden by corruption.
   */
  readonly #entries: (DurableRecord | undefined)[] = [];
  #cursor: Cursor | null = null;
  readonly #checkpoints: Checkpoint[] = [];
  /** The last entry that the most recently installed snapshot covers. Null if there is none. */
  #snapshotEnd: { readonly index: LogIndex; readonly checksum: number } | null = null;

  constructor(disk: FakeDisk, tree: RecordTree) {
    this.#disk = disk;
    this.#tree = tree;
  }

  /** The index of the last durable entry, or 0 if the log is empty. */
  get lastIndex(): LogIndex {
    return Math.max(0, this.#entries.length - 1);
  }

  /** The last durable record, or null if there is none. */
  get tip(): DurableRecord | null {
    return this.#entries.at(-1) ?? null;
  }

  /** Returns the durable record that contains the entry at `index`, or null if there is none. */
  at(index: LogIndex): DurableRecord | null {
    return this.#entries[index] ?? null;
  }

  /** Returns whether the log ends before `record`, or has another record in its place. */
  lacks(record: DurableRecord): boolean {
    const { lastIndex } = record.header;
    return lastIndex > this.lastIndex || (this.at(lastIndex) ?? record) !== record;
  }

  /**
   * Returns the chained checksum at `index`, from a durable record or from a durable snapshot that
   * ends at that index. A lost record counts too. Returns null if the disk has none of these.
   */
  checksumAt(index: LogIndex): number | null {
    const record =
      this.at(index) ?? [...this.lostRecords].findLast(({ header }) => header.lastIndex === index);
    if (record !== undefined) return record.header.checksum;
    return this.#snapshotEnd?.index === index ? this.#snapshotEnd.checksum : null;
  }

  /**
   * Returns the records that the log would lose if it went back to `end`, or null if it never ended
   * there.
   */
  recordsLostAt(end: LogEnd): readonly DurableRecord[] | null {
    const checkpoint = this.#checkpointAt(end);
    if (checkpoint === undefined) return null;
    const kept = new Set(chainOf(checkpoint.tip));
    return chainOf(this.tip).filter(
      (record) => !kept.has(record) && this.at(record.header.lastIndex) === record,
    );
  }

  /**
   * Goes back to `end`, because a fault has destroyed all later batches. If it has destroyed a
   * whole segment, the entries that this segment had replaced are part of the log again.
   */
  rewindTo(end: LogEnd): void {
    const checkpoint = this.#checkpointAt(end);
    assert(checkpoint !== undefined, "the log never ended at this position");
    for (const record of this.recordsLostAt(end)!) this.lostRecords.add(record);
    if (end.segmentNumber !== this.#cursor?.segmentNumber) this.lostSegments += 1;
    this.#entries.length = end.index;
    for (const record of chainOf(checkpoint.tip))
      this.#entries.fill(record, record.header.firstIndex, record.header.lastIndex + 1);
    this.#cursor = { ...checkpoint.cursor, ...end };
  }

  #checkpointAt({ segmentNumber, index }: LogEnd): Checkpoint | undefined {
    return this.#checkpoints.findLast(
      ({ cursor }) => cursor.segmentNumber === segmentNumber && cursor.index === index,
    );
  }

  /** Reads all durable segments, in the order of their creation. */
  readAll(incarnation: Incarnation): void {
    for (const name of this.#disk.durableList()) this.handleSync(name, incarnation);
  }

  /**
   * Reads the batches that a sync of the file at `path` made durable. Ignores files that are not
   * segments.
   */
  handleSync(path: string, incarnation: Incarnation): void {
    // A segment file that was opened under its ".preparing" name still reports syncs under that
    // name.
    const segmentNumber = parseSegmentName(path.replace(".preparing", ".log"));
    if (segmentNumber === null || segmentNumber < (this.#cursor?.segmentNumber ?? 0)) return;
    const bytes = this.#disk.durableBytes(segmentName(segmentNumber));
    if (bytes === null) return;
    if (
      this.#cursor?.segmentNumber !== segmentNumber &&
      !this.#openSegment(bytes, segmentNumber, incarnation)
    )
      return;
    while (this.#cursor !== null && this.#readBatch(bytes, this.#cursor));
  }

  /**
   * Starts reading a new segment, which replaces all known entries from its first index onward.
   * Returns false if the segment header or the first batch is not durable yet.
   */
  #openSegment(bytes: Uint8Array, segmentNumber: number, incarnation: Incarnation): boolean {
    const header = decodeSegmentHeader(bytes);
    if (typeof header === "string" || header.segmentNumber !== segmentNumber) return false;
    const seed = batchSeed(header.logId, incarnation, segmentNumber);
    const first = readBatchHeader(bytes, header.headerBytes, seed);
    if (first === null || !first.isFirst) return false;
    const { firstIndex, checksumBefore: checksum, firstBatch: batchNumber } = header;
    const cursor = {
      segmentNumber,
      seed,
      offset: header.headerBytes,
      batchNumber,
      index: firstIndex,
      checksum,
      baseConfiguration: header.snapshot?.configurations.at(-1) ?? null,
    };
    // A power cut can leave both headers without the records. Such a segment replaces nothing.
    if (findRecords(bytes, cursor, first.length) === null) return false;
    const kept = header.previousSegment === 0 ? 1 : firstIndex;
    if (header.previousSegment === 0) this.#snapshotEnd = { index: firstIndex - 1, checksum };
    this.#entries.length = Math.min(this.#entries.length, kept);
    while (this.#entries.length < firstIndex) this.#entries.push(undefined);
    this.#cursor = cursor;
    return true;
  }

  /**
   * Reads the batch at `cursor` and advances the cursor. Returns false if the expected batch is
   * missing, incomplete or corrupt.
   */
  #readBatch(bytes: Uint8Array, cursor: Cursor): boolean {
    if (!isExpectedBatch(bytes, cursor) && !this.#skipLostSyncMarker(bytes, cursor)) return false;
    const batch = readBatchHeader(bytes, cursor.offset, cursor.seed);
    if (batch === null) return false;
    const records = findRecords(bytes, cursor, batch.length);
    if (records === null) return false;
    let record = this.at(cursor.index - 1);
    for (const { offset, header } of records) {
      record = this.#tree.intern(bytes, offset, header, record, cursor.baseConfiguration);
      for (let count = header.count; count > 0; count--) this.#entries.push(record);
      cursor.index = header.lastIndex + 1;
      cursor.checksum = header.checksum;
    }
    cursor.offset += BATCH_HEADER_BYTES + batch.length;
    cursor.batchNumber += 1;
    this.#checkpoints.push({ cursor: { ...cursor }, tip: record });
    return true;
  }

  /**
   * Moves the cursor past a missing sync marker if the expected batch follows the gap.
   *
   * If the sync of a marker fails, the marker exists only in the page cache. The marker is still
   * correct, because the batches before it were synced, and a restarted process appends after it.
   */
  #skipLostSyncMarker(bytes: Uint8Array, cursor: Cursor): boolean {
    const next = {
      offset: cursor.offset + BATCH_HEADER_BYTES,
      batchNumber: cursor.batchNumber + 1,
    };
    if (!isExpectedBatch(bytes, { ...cursor, ...next })) return false;
    cursor.offset = next.offset;
    cursor.batchNumber = next.batchNumber;
    return true;
  }
}

/**
 * Returns the offset and the header of each record in the batch at `cursor`, or null if a record is
 * incomplete or corrupt.
 *
 * @param length - The total size of the batch's records in bytes.
 */
function findRecords(
  bytes: Uint8Array,
  cursor: Cursor,
  length: number,
): readonly { readonly offset: number; readonly header: RecordHeader }[] | null {
  const from = cursor.offset + BATCH_HEADER_BYTES;
  const end = from + length;
  const records = [];
  let { checksum, index } = cursor;
  for (let offset = from; offset < end;) {
    const header = readRecordHeader(bytes, offset);
    if (typeof header === "string" || header.firstIndex !== index) return null;
    assert(
      !startsSuccessorCluster(header),
      "a record of a successor cluster is never written to its predecessor's disks",
    );
    if (offset + header.bytes > end) return null;
    if (computeChecksum(bytes, offset, header.bytes, checksum) !== header.checksum) return null;
    records.push({ offset, header });
    ({ checksum } = header);
    index = header.lastIndex + 1;
    offset += header.bytes;
  }
  return records;
}

/** Returns `tip` and all records before it, newest first. */
function chainOf(tip: DurableRecord | null): readonly DurableRecord[] {
  const records = [];
  for (let record = tip; record !== null; record = record.previous) records.push(record);
  return records;
}

function isExpectedBatch(
  bytes: Uint8Array,
  { offset, seed, batchNumber, index, checksum }: Cursor,
): boolean {
  const batch = readBatchHeader(bytes, offset, seed);
  return (
    batch !== null &&
    batch.number === batchNumber &&
    batch.firstIndex === index &&
    batch.checksumBefore === checksum
  );
}
