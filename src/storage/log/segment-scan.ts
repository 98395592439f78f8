/** Reads a whole segment and says what of it is good, torn, or damaged. Recovery, whoever meets
 *  damage, repair and `raft verify` all see a segment through this one function. */

import { buggify } from "../../base/buggify.ts";
import type { LogIndex } from "../../base/types.ts";
import { CorruptionError } from "../../os/disk.ts";
import { endOfNonZeroBytes, readU32 } from "../../protocol/bytes.ts";
import { unknownFormatReason } from "../../protocol/format.ts";
import {
  computeChecksum,
  readControlCommand,
  readRecordHeader,
  RECORD_KIND,
  recordBytesAt,
  type RecordHeader,
} from "../../protocol/record.ts";
import { BATCH_HEAD_BYTES, type BatchHead, findBatchHead, readBatchHead } from "./batch-header.ts";
import type { BriefHead } from "./segment-header.ts";
import { STEP_BYTES, type Steps } from "./steps.ts";

/** What the head and the segment behind say about this one. */
interface ScanInput extends BriefHead {
  /** The file, for messages. */
  readonly name: string;
  readonly bytes: Uint8Array;
  readonly seed: number;
  /** The segment behind begins with `index` + 1 after `chain`; null for the last segment. */
  readonly until: { readonly index: LogIndex; readonly chain: number } | null;
}

interface ScannedRecord {
  readonly head: RecordHeader;
  readonly offset: number;
  readonly chainBefore: number;
  /** Where its batch ends. */
  readonly batchEnd: number;
}

/** Entries from..to are missing; both chains are known, so any member's bytes can be tried. */
export interface Gap {
  readonly from: LogIndex;
  readonly to: LogIndex;
  readonly chainBefore: number;
  readonly chainAfter: number;
  readonly offset: number;
  readonly reason: string;
}

/** What a person is told of it. */
export function gapText({ from, to, reason }: Gap): string {
  const entries = from === to ? `entry ${from} is` : `entries ${from} to ${to} are`;
  return `${entries} corrupt (${reason})`;
}

export interface Scan {
  readonly records: readonly ScannedRecord[];
  readonly gaps: readonly Gap[];
  /** The last good batch or seal if nothing is missing behind it; else null: whatever lies in front
   *  of something missing was synced, a valid header behind both says so. */
  readonly lastBatch: { readonly head: BatchHead; readonly offset: number } | null;
  /** The number of the next batch; above the head's `firstBatch` if any was ever written. */
  readonly nextBatch: number;
  /** Where the next batch goes. */
  readonly endOffset: number;
  readonly lastIndex: LogIndex;
  readonly lastChain: number;
  /** A batch at the end that was never acknowledged; null when zeros follow. */
  readonly torn: { readonly offset: number; readonly bytes: number } | null;
  /** Lost seals and the like: no entry is missing. */
  readonly notes: readonly string[];
}

/** Goes from record to record, through all batches. What does not verify is a gap if anything valid
 *  was written after it, else it is torn, and so is its batch. */
export function* scanSegment(input: ScanInput): Steps<Scan> {
  const { bytes, seed, until } = input;
  const untilIndex = until?.index ?? Infinity;
  const records: ScannedRecord[] = [];
  const gaps: Gap[] = [];
  const notes: string[] = [];
  let { firstIndex: index, chainBefore: chain, firstBatch: number, headBytes: offset } = input;
  let batchEnd = offset;
  let lastBatch: Scan["lastBatch"] = null;
  let batchBefore: Scan["lastBatch"] = null;
  let torn: Scan["torn"] = null;
  let restedAt = 0;
  while (index <= untilIndex) {
    if (offset - restedAt >= STEP_BYTES || buggify("short step")) {
      yield;
      restedAt = offset;
    }
    const isInside = offset < batchEnd;
    let reason: string;
    if (isInside) {
      const head = recordAt(input, offset, batchEnd, index, chain);
      if (typeof head !== "string") {
        records.push({ head, offset, chainBefore: chain, batchEnd });
        ({ chain } = head);
        index = head.lastIndex + 1;
        offset += head.bytes;
        continue;
      }
      reason = head;
    } else {
      const head = readBatchHead(bytes, offset, seed);
      const isNext = head?.number === number && head.firstIndex === index;
      if (isNext && head.chainBefore === chain) {
        batchBefore = lastBatch;
        lastBatch = { head, offset };
        number += 1;
        offset += BATCH_HEAD_BYTES;
        batchEnd = offset + head.length;
        continue;
      }
      reason = head === null ? "invalid batch header" : "batch out of sequence";
    }
    const after = { number: isInside ? number - 1 : number, firstIndex: index };
    const nextAt = findBatchHead(bytes, offset, seed, after);
    const next = nextAt < 0 ? null : readBatchHead(bytes, nextAt, seed);
    if (next === null && until === null) {
      // Never acknowledged: nothing of that batch counts.
      if (isInside && lastBatch !== null) {
        ({ offset } = lastBatch);
        ({ number, firstIndex: index, chainBefore: chain } = lastBatch.head);
        while ((records.at(-1)?.offset ?? 0) > offset) records.pop();
        lastBatch = batchBefore;
        batchEnd = offset;
      }
      torn = tornAt(bytes, offset);
      break;
    }
    const { index: to, chain: chainAfter } = endOfGap(next, until);
    if (to < index)
      notes.push(`the sync marker at byte ${offset} is corrupt, but no entries are affected`);
    else gaps.push({ from: index, to, chainBefore: chain, chainAfter, offset, reason });
    lastBatch = null;
    index = to + 1;
    chain = chainAfter;
    offset = next === null ? bytes.length : nextAt;
    batchEnd = offset;
    if (next === null) break;
    ({ number } = next);
  }
  return {
    records,
    gaps,
    lastBatch,
    nextBatch: number,
    endOffset: Math.max(offset, batchEnd),
    lastIndex: index - 1,
    lastChain: chain,
    torn,
    notes,
  };
}

/** In front of the next valid batch, or of the next segment. */
function endOfGap(
  next: BatchHead | null,
  until: ScanInput["until"],
): NonNullable<ScanInput["until"]> {
  if (next === null || next.firstIndex > (until?.index ?? Infinity)) return until!;
  return { index: next.firstIndex - 1, chain: next.chainBefore };
}

/** The record that follows in a batch. A string is the reason why there is none. Throws
 *  StorageDamage where it is whole, and another release wrote it. */
function recordAt(
  { bytes, name }: ScanInput,
  offset: number,
  batchEnd: number,
  index: LogIndex,
  chain: number,
): RecordHeader | string {
  const head = readRecordHeader(bytes, offset);
  const size = recordBytesAt(bytes, offset);
  const isWhole =
    size > 0 &&
    offset + size <= Math.min(batchEnd, bytes.length) &&
    computeChecksum(bytes, offset, size, chain) === readU32(bytes, offset);
  if (!isWhole) return typeof head === "string" ? head : "checksum mismatch";
  if (typeof head === "string") throw new CorruptionError(unknownFormatReason(head), name, offset);
  if (head.firstIndex !== index) return `expected index ${index}, but found ${head.firstIndex}`;
  const decision = head.kind === RECORD_KIND.format && readControlCommand(head.kind, bytes, offset);
  if (typeof decision === "string") throw new CorruptionError(decision, name, offset);
  return head;
}

/** What is not zero behind the last good batch was being written when the node died. */
function tornAt(bytes: Uint8Array, offset: number): Scan["torn"] {
  const end = endOfNonZeroBytes(bytes, offset);
  return end === offset ? null : { offset, bytes: end - offset };
}
