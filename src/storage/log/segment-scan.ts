/** Reads a whole segment and says what of it is good, torn, or damaged. Recovery, whoever meets
 *  damage, repair and `raft verify` all see a segment through this one function. */

import { buggify } from "../../base/buggify.ts";
import type { LogIndex } from "../../base/types.ts";
import { CorruptionError, UnsupportedFormatError } from "../../os/disk.ts";
import { endOfNonZeroBytes, readU32 } from "../../protocol/bytes.ts";
import { unknownFormatReason } from "../../protocol/format.ts";
import {
  computeChecksum,
  readControlCommand,
  readRecordHeader,
  RECORD_KIND,
  recordBytesAt,
  type RecordHeader,
  raisesToUnsupportedFormat,
} from "../../protocol/record.ts";
import {
  BATCH_HEADER_BYTES,
  type BatchHeader,
  findBatchHeader,
  readBatchHeader,
} from "./batch-header.ts";
import type { BriefHeader } from "./segment-header.ts";
import { STEP_BYTES, type Steps } from "./steps.ts";

/** What the head and the segment behind say about this one. */
interface ScanInput extends BriefHeader {
  /** The file, for messages. */
  readonly name: string;
  readonly bytes: Uint8Array;
  readonly seed: number;
  /** The segment behind begins with `index` + 1 after `checksum`; null for the last segment. */
  readonly until: { readonly index: LogIndex; readonly checksum: number } | null;
}

interface ScannedRecord {
  readonly header: RecordHeader;
  readonly offset: number;
  readonly checksumBefore: number;
  /** Where its batch ends. */
  readonly batchEnd: number;
}

/** Entries from..to are missing; both chains are known, so any member's bytes can be tried. */
export interface SegmentCorruption {
  readonly from: LogIndex;
  readonly to: LogIndex;
  readonly checksumBefore: number;
  readonly checksumAfter: number;
  readonly offset: number;
  readonly reason: string;
}

/** What a person is told of it. */
export function formatCorruption({ from, to, reason }: SegmentCorruption): string {
  const entries = from === to ? `entry ${from} is` : `entries ${from} to ${to} are`;
  return `${entries} corrupt (${reason})`;
}

export interface SegmentScan {
  readonly records: readonly ScannedRecord[];
  readonly corruptRanges: readonly SegmentCorruption[];
  /** The last good batch or seal if nothing is missing behind it; else null: whatever lies in front
   *  of something missing was synced, a valid header behind both says so. */
  readonly lastBatch: { readonly header: BatchHeader; readonly offset: number } | null;
  /** The number of the next batch; above the head's `firstBatch` if any was ever written. */
  readonly nextBatch: number;
  /** Where the next batch goes. */
  readonly endOffset: number;
  readonly lastIndex: LogIndex;
  readonly lastChecksum: number;
  /** A batch at the end that was never acknowledged; null when zeros follow. */
  readonly torn: { readonly offset: number; readonly bytes: number } | null;
  /** Lost seals and the like: no entry is missing. */
  readonly notes: readonly string[];
}

/** Goes from record to record, through all batches. What does not verify is a gap if anything valid
 *  was written after it, else it is torn, and so is its batch. */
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
      const head = readBatchHeader(bytes, offset, seed);
      const isNext = head?.number === number && head.firstIndex === index;
      if (isNext && head.checksumBefore === checksum) {
        previousBatch = lastBatch;
        lastBatch = { header: head, offset };
        number += 1;
        offset += BATCH_HEADER_BYTES;
        batchEnd = offset + head.length;
        continue;
      }
      reason = head === null ? "invalid batch header" : "batch out of sequence";
    }
    const after = { number: isInBatch ? number - 1 : number, firstIndex: index };
    const nextOffset = findBatchHeader(bytes, offset, seed, after);
    const next = nextOffset < 0 ? null : readBatchHeader(bytes, nextOffset, seed);
    if (next === null && until === null) {
      // Never acknowledged: nothing of that batch counts.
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
    if (to < index)
      notes.push(`the sync marker at byte ${offset} is corrupt, but no entries are affected`);
    else
      corruptRanges.push({
        from: index,
        to,
        checksumBefore: checksum,
        checksumAfter,
        offset,
        reason,
      });
    lastBatch = null;
    index = to + 1;
    checksum = checksumAfter;
    offset = next === null ? bytes.length : nextOffset;
    batchEnd = offset;
    if (next === null) break;
    ({ number } = next);
  }
  return {
    records,
    corruptRanges,
    lastBatch,
    nextBatch: number,
    endOffset: Math.max(offset, batchEnd),
    lastIndex: index - 1,
    lastChecksum: checksum,
    torn,
    notes,
  };
}

/** In front of the next valid batch, or of the next segment. */
function endOfCorruption(
  next: BatchHeader | null,
  until: ScanInput["until"],
): NonNullable<ScanInput["until"]> {
  if (next === null || next.firstIndex > (until?.index ?? Infinity)) return until!;
  return { index: next.firstIndex - 1, checksum: next.checksumBefore };
}

/** The record that follows in a batch. A string is the reason why there is none. Throws
 *  StorageDamage where it is whole, and another release wrote it. */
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
  const decision =
    header.kind === RECORD_KIND.format && readControlCommand(header.kind, bytes, offset);
  if (typeof decision === "string")
    throw raisesToUnsupportedFormat(header.kind, bytes, offset)
      ? new UnsupportedFormatError(decision, name, offset)
      : new CorruptionError(decision, name, offset);
  return header;
}

/** What is not zero behind the last good batch was being written when the node died. */
function findTornWrite(bytes: Uint8Array, offset: number): SegmentScan["torn"] {
  const end = endOfNonZeroBytes(bytes, offset);
  return end === offset ? null : { offset, bytes: end - offset };
}
