/** TODO */

import { assert } from "../../../src/base/assert.ts";
import type { Incarnation, LogIndex } from "../../../src/base/types.ts";
import {
  computeChecksum,
  startsSuccessorCluster,
  readRecordHeader,
} from "../../../src/protocol/record.ts";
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

/** Where the next batch of a segment is expected, and what must be in front of it. */
interface Cursor {
  readonly segmentNumber: number;
  readonly seed: number;
  offset: number;
  batchNumber: number;
  index: LogIndex;
  checksum: number;
  /** In force before the segment, as its head says. */
  readonly baseConfiguration: Configuration | null;
}

export class DurableLog {
  readonly #disk: FakeDisk;
  readonly #tree: RecordTree;
  /** `[i]`: the record that holds entry i; undefined: not here, or hidden by damage. */
  readonly #entries: (DurableRecord | undefined)[] = [];
  #cursor: Cursor | null = null;

  constructor(disk: FakeDisk, tree: RecordTree) {
    this.#disk = disk;
    this.#tree = tree;
  }

  /** The last entry; 0: none. */
  get lastIndex(): LogIndex {
    return Math.max(0, this.#entries.length - 1);
  }

  get tip(): DurableRecord | null {
    return this.#entries.at(-1) ?? null;
  }

  at(index: LogIndex): DurableRecord | null {
    return this.#entries[index] ?? null;
  }

  /** Reads all segments, in the order in which they were begun. */
  readAll(incarnation: Incarnation): void {
    for (const name of this.#disk.durableList()) this.handleSync(name, incarnation);
  }

  /** A file became durable: reads what is new in it. Files that are no segments say nothing. */
  handleSync(path: string, incarnation: Incarnation): void {
    // A segment's file keeps the name under which it was opened while it was prepared.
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

  /** A segment counts once its head and first batch are there; it then replaces whatever was held
   *  from its first index on. */
  #openSegment(bytes: Uint8Array, segmentNumber: number, incarnation: Incarnation): boolean {
    const header = decodeSegmentHeader(bytes);
    if (typeof header === "string" || header.segmentNumber !== segmentNumber) return false;
    const seed = batchSeed(header.clusterId, incarnation, segmentNumber);
    const first = readBatchHeader(bytes, header.headerBytes, seed);
    if (first === null || !first.isFirst) return false;
    const { firstIndex, checksumBefore: checksum, firstBatch: batchNumber } = header;
    const kept = header.previousSegment === 0 ? 1 : firstIndex;
    this.#entries.length = Math.min(this.#entries.length, kept);
    while (this.#entries.length < firstIndex) this.#entries.push(undefined);
    const baseConfiguration = header.snapshot?.configurations.at(-1) ?? null;
    this.#cursor = {
      segmentNumber,
      seed,
      offset: header.headerBytes,
      batchNumber,
      index: firstIndex,
      checksum,
      baseConfiguration,
    };
    return true;
  }

  /** Takes the next batch; false when none is there that belongs there, whole. */
  #readBatch(bytes: Uint8Array, cursor: Cursor): boolean {
    if (!isExpectedBatch(bytes, cursor) && !this.#skipLostSyncMarker(bytes, cursor)) return false;
    const batch = readBatchHeader(bytes, cursor.offset, cursor.seed);
    if (batch === null) return false;
    const from = cursor.offset + BATCH_HEADER_BYTES;
    const end = from + batch.length;
    const records: DurableRecord[] = [];
    let previous = this.at(cursor.index - 1);
    let { checksum, index } = cursor;
    for (let offset = from; offset < end;) {
      const header = readRecordHeader(bytes, offset);
      if (typeof header === "string" || header.firstIndex !== index) return false;
      assert(
        !startsSuccessorCluster(header),
        "nothing of a cluster's child comes to its own disks",
      );
      if (offset + header.bytes > end) return false;
      if (computeChecksum(bytes, offset, header.bytes, checksum) !== header.checksum) return false;
      previous = this.#tree.intern(bytes, offset, header, previous, cursor.baseConfiguration);
      records.push(previous);
      ({ checksum } = header);
      index = header.lastIndex + 1;
      offset += header.bytes;
    }
    for (const record of records) {
      for (let count = record.header.count; count > 0; count--) this.#entries.push(record);
    }
    cursor.offset = end;
    cursor.batchNumber += 1;
    cursor.index = index;
    cursor.checksum = checksum;
    return true;
  }

  /** A seal whose own sync failed is in the page cache only, and says the truth there: what it
   *  seals was synced. A process that is started again goes on behind it. */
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
