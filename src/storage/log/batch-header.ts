/**
 * Encodes and decodes batch headers. A batch is the group of records that one sync makes durable.
 * Batches are local to one disk and are never sent to other nodes.
 *
 *     0       4        8        16            24                28    32
 *     +-------+--------+--------+-------------+-----------------+-----+---------
 *     | magic | length | number | first index | checksum before | CRC | records
 *     +-------+--------+--------+-------------+-----------------+-----+---------
 *
 * A batch is written only after the previous batch has been synced. A valid header therefore proves
 * that all earlier batches were durable. A batch without records, called a sync marker, exists only
 * to provide this proof.
 */

import type { ClusterId, Incarnation } from "../../base/types.ts";
import {
  crc32,
  endOfNonZeroBytes,
  readU32,
  readU64,
  writeU32,
  writeU64,
} from "../../formats/bytes.ts";

/** The header of a batch, which is the group of records that one sync makes durable. */
export interface BatchHeader {
  /**
   * Whether this is the first batch of its segment. The first batch is synced together with the
   * segment header, so it does not prove that the segment header was durable.
   */
  readonly isFirst: boolean;
  /** The size in bytes of the records after this header. An empty batch (a sync marker) has 0. */
  readonly length: number;
  /**
   * The sequence number, which increases by one per batch. A repair skips a number where it leaves
   * a corrupt range.
   */
  readonly number: number;
  /** The index of the first entry in this batch, or of the next entry if the batch is empty. */
  readonly firstIndex: number;
  /** The chained checksum of the record before `firstIndex`. */
  readonly checksumBefore: number;
}

/** The size of an encoded batch header. */
export const BATCH_HEADER_BYTES = 32;
const FIRST_MAGIC = 0x52464231; // RFB1
const NEXT_MAGIC = 0x52464232; // RFB2
const NEXT_MAGIC_BYTES = new Uint8Array([0x52, 0x46, 0x42, 0x32]);

/**
 * The incarnation that seeds the batch checksums in a backup, which does not belong to any node.
 */
export const BACKUP_INCARNATION: Incarnation = "00000000000000000000000000000000";

/**
 * Returns the initial CRC value for the batch headers of one segment in one data directory. The
 * seed keeps a scan from accepting a header of another segment, or bytes in a client's entry.
 */
export function batchSeed(
  logId: ClusterId,
  incarnation: Incarnation,
  segmentNumber: number,
): number {
  return crc32(new TextEncoder().encode(`${logId} ${incarnation} ${segmentNumber}`), 0);
}

/** Encodes a batch header. `seed` comes from `batchSeed`. */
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

/** Decodes the batch header at `offset`. Returns null if the bytes there are not a valid header. */
export function readBatchHeader(
  bytes: Uint8Array,
  offset: number,
  seed: number,
): BatchHeader | null {
  if (offset + BATCH_HEADER_BYTES > bytes.length) return null;
  const magic = readU32(bytes, offset);
  if (magic !== FIRST_MAGIC && magic !== NEXT_MAGIC) return null;
  if (crc32(bytes.subarray(offset, offset + 28), seed) !== readU32(bytes, offset + 28)) return null;
  // Reject index 0 even if the CRC matches, because indexes start at 1.
  if (readU64(bytes, offset + 16) === 0) return null;
  return {
    isFirst: magic === FIRST_MAGIC,
    length: readU32(bytes, offset + 4),
    number: readU64(bytes, offset + 8),
    firstIndex: readU64(bytes, offset + 16),
    checksumBefore: readU32(bytes, offset + 24),
  };
}

/**
 * Searches for the next valid batch header at or after the offset `from`. Ignores the first batch
 * of the segment.
 *
 * @param after - The batch that the result must follow. This excludes the older headers in a client
 *   entry that contains a copy of this very segment.
 * @returns The offset of the header, or -1 if there is none.
 */
export function findBatchHeader(
  bytes: Uint8Array,
  from: number,
  seed: number,
  after: Pick<BatchHeader, "number" | "firstIndex"> = { number: 0, firstIndex: 0 },
): number {
  const end = Math.min(bytes.length, endOfNonZeroBytes(bytes, from) + NEXT_MAGIC_BYTES.length);
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, end);
  // Compare the index too, because a repair renumbers the batches of the segment that it rewrites.
  const isLater = (offset: number): boolean => {
    const header = readBatchHeader(bytes, offset, seed);
    return header !== null && header.number > after.number && header.firstIndex >= after.firstIndex;
  };
  let candidate = buffer.indexOf(NEXT_MAGIC_BYTES, from);
  while (candidate >= 0 && !isLater(candidate))
    candidate = buffer.indexOf(NEXT_MAGIC_BYTES, candidate + 1);
  return candidate;
}
