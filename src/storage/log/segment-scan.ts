/**
 * Verifies a whole segment and classifies its contents as intact, torn or corrupt. Recovery, reads
 * that encounter corruption, repair and `raft verify` all use `scanSegment`, so they always agree.
 */

import { buggify } from "../../base/buggify.ts";
import type { LogIndex } from "../../base/types.ts";
import { CorruptionError, UnsupportedFormatError } from "../../base/os/disk.ts";
import { endOfNonZeroBytes, readU32 } from "../../formats/bytes.ts";
import { readControlCommand, raisesToUnsupportedFormat } from "../../formats/control-command.ts";
import { unknownFormatReason } from "../../formats/format.ts";
import {
  computeChecksum,
  readRecordHeader,
  RECORD_KIND,
  recordBytesAt,
  type RecordHeader,
} from "../../formats/record.ts";
import {
  BATCH_HEADER_BYTES,
  type BatchHeader,
  findBatchHeader,
  readBatchHeader,
} from "./batch-header.ts";
import type { BriefHeader } from "./segment-header.ts";
import type { Steps } from "../../base/steps.ts";
import { STEP_BYTES } from "./steps.ts";

/** The header and contents of the segment to scan. */
interface ScanInput extends BriefHeader {
  /** The file name, for error messages. */
  readonly name: string;
  readonly bytes: Uint8Array;
  /** The seed of the segment's batch checksums. */
  readonly seed: number;
  /**
   * The last index before the next segment, and the checksum at that index. Null for the last
   * segment.
   */
  readonly until: { readonly index: LogIndex; readonly checksum: number } | null;
}

interface ScannedRecord {
  readonly header: RecordHeader;
  readonly offset: number;
  readonly checksumBefore: number;
  /** The file offset at which the record's batch ends. */
  readonly batchEnd: number;
}

/**
 * A corrupt range of entries in one segment, with inclusive bounds. The chained checksums on both
 * sides are known, so records from any member can be verified as a replacement.
 */
export interface SegmentCorruption {
  readonly from: LogIndex;
  readonly to: LogIndex;
  readonly checksumBefore: number;
  readonly checksumAfter: number;
  /** The file offset at which verification failed. */
  readonly offset: number;
  readonly reason: string;
}

/** Returns a message such as "entries 5 to 7 are corrupt (checksum mismatch)". */
export function formatCorruption({ from, to, reason }: SegmentCorruption): string {
  const entries = from === to ? `entry ${from} is` : `entries ${from} to ${to} are`;
  return `${entries} corrupt (${reason})`;
}

/** The result of `scanSegment`. */
export interface SegmentScan {
  /** The intact records, in log order. */
  readonly records: readonly ScannedRecord[];
  readonly corruptRanges: readonly SegmentCorruption[];
  /**
   * The last intact batch, which may not have been synced yet. Null if there is none after the last
   * corrupt part, because the batches before corruption are known to have been synced.
   */
  readonly lastBatch: { readonly header: BatchHeader; readonly offset: number } | null;
  /**
   * The sequence number of the next batch. It exceeds the header's `firstBatch` if the segment has
   * any batch.
   */
  readonly nextBatch: number;
  /** The file offset for the next batch. */
  readonly endOffset: number;
  readonly lastIndex: LogIndex;
  readonly lastChecksum: number;
  /**
   * The location of what looks like an interrupted write at the end. Null if only zeros follow the
   * last batch.
   */
  readonly torn: { readonly offset: number; readonly bytes: number } | null;
  /** Log messages about corruption that affects no entries, such as a corrupt sync marker. */
  readonly notes: readonly string[];
}

/**
 * Verifies every batch header and record of a segment.
 *
 * Invalid data is corrupt if a valid batch or another segment follows it, because that proves that
 * the data had been synced. Otherwise it is a torn write, and its whole batch is discarded.
 *
 * @throws {UnsupportedFormatError} If an intact record requires a newer release.
 */
export function* scanSegment(input: ScanInput): Steps<SegmentScan> {
  const { bytes, seed, until } = input;
  const untilIndex = until?.index ?? Infinity;
  const records: ScannedRecord[] = [];
  const corruptRanges: SegmentCorruption[] = [];
  const notes: string[] = [];
  let {
    firstIndex: index,
    checksumBefore: checksum,
    firstBatch: number,
    headerBytes: offset,
  } = input;
  let batchEnd = offset;
  let lastBatch: SegmentScan["lastBatch"] = null;
  let previousBatch: SegmentScan["lastBatch"] = null;
  let torn: SegmentScan["torn"] = null;
  let yieldedAtOffset = 0;
  while (index <= untilIndex) {
    if (offset - yieldedAtOffset >= STEP_BYTES || buggify("short step")) {
      yield;
      yieldedAtOffset = offset;
    }
    const isInBatch = offset < batchEnd;
    let reason: string;
    if (isInBatch) {
      const header = verifyRecordAt(input, offset, batchEnd, index, checksum);
      if (typeof header !== "string") {
        records.push({ header, offset, checksumBefore: checksum, batchEnd });
        ({ checksum } = header);
        index = header.lastIndex + 1;
        offset += header.bytes;
        continue;
      }
      reason = header;
    } else {
      const header = readBatchHeader(bytes, offset, seed);
      const isNext = header?.number === number && header.firstIndex === index;
      if (isNext && header.checksumBefore === checksum) {
        previousBatch = lastBatch;
        lastBatch = { header, offset };
        number += 1;
        offset += BATCH_HEADER_BYTES;
        batchEnd = offset + header.length;
        continue;
      }
      reason = header === null ? "invalid batch header" : "batch out of sequence";
    }
    const after = { number: isInBatch ? number - 1 : number, firstIndex: index };
    const nextOffset = findBatchHeader(bytes, offset, seed, after);
    const next = nextOffset < 0 ? null : readBatchHeader(bytes, nextOffset, seed);
    if (next === null && until === null) {
      // Discard the whole torn batch, including its intact records, because nothing in the
      // log proves that it was synced.
      if (isInBatch && lastBatch !== null) {
        ({ offset } = lastBatch);
        ({ number, firstIndex: index, checksumBefore: checksum } = lastBatch.header);
        while ((records.at(-1)?.offset ?? 0) > offset) records.pop();
        lastBatch = previousBatch;
        batchEnd = offset;
      }
      torn = findTornWrite(bytes, offset);
      break;
    }
    const { index: to, checksum: checksumAfter } = endOfCorruption(next, until);
    const range = { from: index, to, checksumBefore: checksum, checksumAfter, offset, reason };
    if (to < index)
      notes.push(`the sync marker at byte ${offset} is corrupt, but no entries are affected`);
    else corruptRanges.push(range);
    lastBatch = null;
    index = to + 1;
    checksum = checksumAfter;
    offset = next === null ? bytes.length : nextOffset;
    batchEnd = offset;
    if (next === null) break;
    ({ number } = next);
  }
  const endOffset = Math.max(offset, batchEnd);
  const end = { nextBatch: number, endOffset, lastIndex: index - 1, lastChecksum: checksum };
  return { records, corruptRanges, lastBatch, torn, notes, ...end };
}

/**
 * Returns the end of a corrupt range, which is the entry before the next valid batch or the next
 * segment.
 */
function endOfCorruption(
  next: BatchHeader | null,
  until: ScanInput["until"],
): NonNullable<ScanInput["until"]> {
  if (next === null || next.firstIndex > (until?.index ?? Infinity)) return until!;
  return { index: next.firstIndex - 1, checksum: next.checksumBefore };
}

/**
 * Verifies the record at `offset` against the expected index and the previous record's checksum.
 *
 * @returns The record's header, or a message that explains why the record is invalid.
 * @throws {UnsupportedFormatError} If the record is intact but requires a newer release.
 */
function verifyRecordAt(
  { bytes, name }: ScanInput,
  offset: number,
  batchEnd: number,
  index: LogIndex,
  checksum: number,
): RecordHeader | string {
  const header = readRecordHeader(bytes, offset);
  const size = recordBytesAt(bytes, offset);
  const isIntact =
    size > 0 &&
    offset + size <= Math.min(batchEnd, bytes.length) &&
    computeChecksum(bytes, offset, size, checksum) === readU32(bytes, offset);
  if (!isIntact) return typeof header === "string" ? header : "checksum mismatch";
  if (typeof header === "string")
    throw new UnsupportedFormatError(unknownFormatReason(header), name, offset);
  if (header.firstIndex !== index) return `expected index ${index}, but found ${header.firstIndex}`;
  const command =
    header.kind === RECORD_KIND.format && readControlCommand(header.kind, bytes, offset);
  if (typeof command === "string")
    throw raisesToUnsupportedFormat(header.kind, bytes, offset)
      ? new UnsupportedFormatError(command, name, offset)
      : new CorruptionError(command, name, offset);
  return header;
}

/**
 * Returns the range of non-zero bytes after the last intact batch, which an interrupted write left
 * there.
 */
function findTornWrite(bytes: Uint8Array, offset: number): SegmentScan["torn"] {
  const end = endOfNonZeroBytes(bytes, offset);
  return end === offset ? null : { offset, bytes: end - offset };
}
