/** The batch header. */

import type { ClusterId, Incarnation } from "../../base/types.ts";
import {
  crc32,
  endOfNonZeroBytes,
  readU32,
  readU64,
  writeU32,
  writeU64,
} from "../../protocol/bytes.ts";

/** The head of a batch: what one fdatasync makes durable. Local to this disk, never on the wire.
 *
 *      0       4        8          16            24             28       32
 *     +-------+--------+----------+-------------+--------------+--------+------------
 *     | magic | length | number   | first index | chain before | crc    | records
 *     +-------+--------+----------+-------------+--------------+--------+------------
 *
 *  `number` rises by one from batch to batch within a segment; where one that is written anew keeps
 *  a gap, a number is left out. A batch is written only after the sync of the one before it
 *  returned, so a valid header n+1 proves that n was durable. A batch without records is a *seal*.
 *  The crc is seeded with a value of this directory and segment, so bytes inside a user's entry
 *  never look like a later header, nor do those of another segment. The first batch of a segment
 *  has its own magic: it is written in one go with the head and proves nothing about it. */
export interface BatchHeader {
  readonly isFirst: boolean;
  /** Bytes of the records behind this header; 0 for a seal. */
  readonly length: number;
  readonly number: number;
  readonly firstIndex: number;
  readonly checksumBefore: number;
}

export const BATCH_HEADER_BYTES = 32;
const FIRST_MAGIC = 0x52464231; // RFB1
const NEXT_MAGIC = 0x52464232; // RFB2
const NEXT_MAGIC_BYTES = new Uint8Array([0x52, 0x46, 0x42, 0x32]);

/** In place of an incarnation in the segments of a backup, which are no node's. */
export const BACKUP_INCARNATION: Incarnation = "00000000000000000000000000000000";

/** What seeds the headers' CRC in one segment of one directory. */
export function batchSeed(
  clusterId: ClusterId,
  incarnation: Incarnation,
  segmentNumber: number,
): number {
  return crc32(new TextEncoder().encode(`${clusterId} ${incarnation} ${segmentNumber}`), 0);
}

export function encodeBatchHeader(header: BatchHeader, seed: number): Uint8Array {
  const bytes = new Uint8Array(BATCH_HEADER_BYTES);
  writeU32(bytes, 0, header.isFirst ? FIRST_MAGIC : NEXT_MAGIC);
  writeU32(bytes, 4, header.length);
  writeU64(bytes, 8, header.number);
  writeU64(bytes, 16, header.firstIndex);
  writeU32(bytes, 24, header.checksumBefore);
  writeU32(bytes, 28, crc32(bytes.subarray(0, 28), seed));
  return bytes;
}

/** The header at `offset`, or null when there is none that verifies. */
export function readBatchHeader(
  bytes: Uint8Array,
  offset: number,
  seed: number,
): BatchHeader | null {
  if (offset + BATCH_HEADER_BYTES > bytes.length) return null;
  const magic = readU32(bytes, offset);
  if (magic !== FIRST_MAGIC && magic !== NEXT_MAGIC) return null;
  if (crc32(bytes.subarray(offset, offset + 28), seed) !== readU32(bytes, offset + 28)) return null;
  // Entries begin at 1, whatever the checksum says.
  if (readU64(bytes, offset + 16) === 0) return null;
  return {
    isFirst: magic === FIRST_MAGIC,
    length: readU32(bytes, offset + 4),
    number: readU64(bytes, offset + 8),
    firstIndex: readU64(bytes, offset + 16),
    checksumBefore: readU32(bytes, offset + 24),
  };
}

/** Where the next valid header begins, at or after `from`, of a batch that is not the segment's
 *  first and follows `after`; -1 if nowhere. An entry may hold a copy of its own segment: the
 *  headers in it are older than the batch that it lies in. */
export function findBatchHeader(
  bytes: Uint8Array,
  from: number,
  seed: number,
  after: Pick<BatchHeader, "number" | "firstIndex"> = { number: 0, firstIndex: 0 },
): number {
  const end = Math.min(bytes.length, endOfNonZeroBytes(bytes, from) + NEXT_MAGIC_BYTES.length);
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, end);
  // In a segment that was written anew the number alone does not tell.
  const isLater = (offset: number): boolean => {
    const header = readBatchHeader(bytes, offset, seed);
    return header !== null && header.number > after.number && header.firstIndex >= after.firstIndex;
  };
  let at = buffer.indexOf(NEXT_MAGIC_BYTES, from);
  while (at >= 0 && !isLater(at)) at = buffer.indexOf(NEXT_MAGIC_BYTES, at + 1);
  return at;
}
