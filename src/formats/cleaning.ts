/**
 * Defines log cleaning (thesis §5.3), which deletes the old part of a log except for its user
 * entries. The leader copies those entries to the end of the log, and deletes the old part:
 *
 *     before   a  put  put  b  put | put  c  put
 *     after                        | put  c  put  copy  cleaning
 *                                                  |
 *                                                  a  placeholder  b  placeholder
 *
 * A *cleaned range* is the user records of the old part, byte for byte, with one placeholder record
 * for each run of other records. A placeholder covers the indexes of that run, and has the checksum
 * of its last record. A cleaned range is therefore a valid sequence of records that joins the rest
 * of the log, and clients and backups verify it like any other.
 *
 * A copy record holds one piece of a cleaned range. The cleaning record lists the pieces. Copies
 * have no effect without it, so an interrupted cleaning loses nothing.
 */

import { assert } from "../base/assert.ts";
import { MAX_ENTRY_BYTES } from "../base/limits.ts";
import { bytes, integer, struct, uint, type ValueOf } from "../base/schema.ts";
import type { LogIndex } from "../base/types.ts";
import { readU32, readU64, writeU32, writeU64 } from "./bytes.ts";
import {
  encodePayloads,
  encodeRangePayload,
  encodeRecord,
  NO_CLIENT,
  payloadsOf,
  RECORD_KIND,
  type RecordHeader,
  recordHeadersOf,
  recordKindAt,
} from "./record.ts";

/** The size of one row in the list of copies: its first original index, and its own index. */
const ROW_BYTES = 16;
/** The largest number of copies that one cleaning record can list. */
export const MAX_COPIES = MAX_ENTRY_BYTES / ROW_BYTES;

const logIndex = integer(1, Number.MAX_SAFE_INTEGER);

/** The schema of the payload of a cleaning record. */
export const cleaningPayload = struct({
  /** The first index of the cleaned range that clients can read. */
  firstEntry: logIndex,
  /** The index after the cleaned range. The log is complete from here on. */
  before: logIndex,
  /** The total size of the records in the copies, in bytes. */
  bytes: uint,
  /** The list of copies, as produced by {@link encodeCopyList}. */
  copies: bytes(MAX_ENTRY_BYTES),
});
/** The command to delete all but the user entries before an index. */
export type Cleaning = ValueOf<typeof cleaningPayload>;

/** The place of one piece of a cleaned range. */
export interface CopyLocation {
  /** The original index of the first entry in the piece. */
  readonly firstIndex: LogIndex;
  /** The index of the copy record that holds the piece. */
  readonly copyIndex: LogIndex;
}

/** Encodes the list of up to {@link MAX_COPIES} copies, which must be in the order of the log. */
export function encodeCopyList(copies: readonly CopyLocation[]): Uint8Array {
  const list = new Uint8Array(copies.length * ROW_BYTES);
  for (const [row, { firstIndex, copyIndex }] of copies.entries()) {
    writeU64(list, row * ROW_BYTES, firstIndex);
    writeU64(list, row * ROW_BYTES + 8, copyIndex);
  }
  return list;
}

/** Decodes the result of {@link encodeCopyList}. */
export function decodeCopyList(list: Uint8Array): readonly CopyLocation[] {
  return Array.from({ length: Math.floor(list.length / ROW_BYTES) }, (_, row) => ({
    firstIndex: readU64(list, row * ROW_BYTES),
    copyIndex: readU64(list, row * ROW_BYTES + 8),
  }));
}

/** One or more consecutive records of a cleaned range. */
export interface CleanedPiece {
  readonly bytes: Uint8Array;
  /** The checksum of the record before the piece. */
  readonly prevChecksum: number;
}

/** Encodes the payload of a copy record, which is `prevChecksum` followed by the records. */
export function encodeCopy({ bytes, prevChecksum }: CleanedPiece): Uint8Array {
  const payload = new Uint8Array(4 + bytes.length);
  writeU32(payload, 0, prevChecksum);
  payload.set(bytes, 4);
  return payload;
}

/** Returns a view of the piece in a verified record, or null if the record is not a copy. */
export function decodeCopy(record: Uint8Array): CleanedPiece | null {
  const isCopy = recordKindAt(record, 0) === RECORD_KIND.copy;
  const payload = isCopy ? payloadsOf(record, 0)?.[0] : undefined;
  if (payload === undefined) return null;
  return { bytes: payload.subarray(4), prevChecksum: readU32(payload, 0) };
}

/** The size at which a piece is cut. Reading one entry of a copy costs reading the whole copy. */
const PIECE_BYTES = 128 << 10;
/** The size of the largest piece of several records. It is half the limit of a record. */
const MAX_PIECE_BYTES = MAX_ENTRY_BYTES / 2;

/** Returns the size of the pieces for a cleaned range, so that their list fits into one record. */
export function pieceBytesFor(rangeBytes: number): number {
  return Math.min(Math.max(PIECE_BYTES, (4 * rangeBytes) / MAX_COPIES), MAX_PIECE_BYTES);
}

/** The last record of a run that a placeholder replaces. */
export type RunEnd = Pick<RecordHeader, "lastIndex" | "term" | "checksum">;

/** Turns consecutive records into a cleaned range, in pieces of a limited size. Performs no I/O. */
export class RangeCleaner {
  /** The first index that has been neither added nor skipped. */
  nextIndex: LogIndex;
  readonly #pieceBytes: number;
  /** The last index and the checksum of the last record that has been put into a piece. */
  #end: Pick<RunEnd, "lastIndex" | "checksum">;
  /** The end of the records after `#end` for which no placeholder has been created yet. */
  #run: RunEnd | null = null;
  #pieces: (CleanedPiece & { readonly firstIndex: LogIndex; readonly lastIndex: LogIndex })[] = [];
  /** The piece that is being filled. */
  #open: { firstIndex: LogIndex; prevChecksum: number; records: Uint8Array[]; bytes: number };

  /**
   * @param firstIndex - The first index of the range. No user record may begin before it and extend
   *   to it.
   * @param prevChecksum - The checksum of the record that ends before `firstIndex`.
   * @param pieceBytes - The size limit of a piece. A larger record gets a piece of its own.
   */
  constructor(firstIndex: LogIndex, prevChecksum: number, pieceBytes = PIECE_BYTES) {
    this.nextIndex = firstIndex;
    this.#pieceBytes = pieceBytes;
    this.#end = { lastIndex: firstIndex - 1, checksum: prevChecksum };
    this.#open = { firstIndex, prevChecksum, records: [], bytes: 0 };
  }

  /**
   * Adds verified records, of which the first contains `nextIndex`. The bytes are copied.
   *
   * @param before - Records that begin at or after this index are ignored.
   */
  add(records: Uint8Array, before: LogIndex = Infinity): void {
    let offset = 0;
    for (const header of recordHeadersOf(records, before - 1)) {
      if (header.kind === RECORD_KIND.client) {
        assert(
          header.firstIndex === this.nextIndex,
          () => `cannot copy entry ${header.firstIndex} as entry ${this.nextIndex}`,
        );
        this.#closeRun();
        this.#push(new Uint8Array(records.subarray(offset, offset + header.bytes)), header);
        this.nextIndex = header.lastIndex + 1;
      } else this.skip(header);
      offset += header.bytes;
    }
  }

  /** Leaves out the records from `nextIndex` to `end`, none of which may be a user record. */
  skip(end: RunEnd): void {
    assert(end.lastIndex >= this.nextIndex, "the skipped records have already been cleaned");
    this.#run = end;
    this.nextIndex = end.lastIndex + 1;
  }

  /** Completes the last piece, so that the pieces reach up to `nextIndex`. */
  finish(): void {
    this.#closeRun();
    this.#closePiece();
  }

  /** Returns and clears the pieces that are complete. */
  takePieces(): (CleanedPiece & { readonly firstIndex: LogIndex; readonly lastIndex: LogIndex })[] {
    return this.#pieces.splice(0);
  }

  #closeRun(): void {
    if (this.#run === null) return;
    const { lastIndex, checksum } = this.#end;
    this.#push(encodePlaceholder(lastIndex + 1, this.#run, checksum), this.#run);
    this.#run = null;
  }

  #push(record: Uint8Array, end: RunEnd): void {
    if (this.#open.bytes + record.length > this.#pieceBytes) this.#closePiece();
    this.#open.records.push(record);
    this.#open.bytes += record.length;
    this.#end = end;
  }

  #closePiece(): void {
    const { firstIndex, prevChecksum, records } = this.#open;
    if (records.length === 0) return;
    const { lastIndex, checksum } = this.#end;
    this.#pieces.push({ firstIndex, lastIndex, prevChecksum, bytes: Buffer.concat(records) });
    this.#open = { firstIndex: lastIndex + 1, prevChecksum: checksum, records: [], bytes: 0 };
  }
}

/** The generator polynomial of zlib's CRC-32, with its bits in reverse order. */
const CRC_POLYNOMIAL = 0xedb8_8320;

/**
 * Encodes the placeholder for the records from `firstIndex` to `end`. Its payload ends with the
 * four bytes that give it the checksum of `end`.
 *
 * A CRC adds the last four bytes to its register, and then shifts the register 32 times. Both steps
 * are linear, and the shifts can be undone. The bytes are therefore the difference between the
 * checksum with four zeros and the wanted checksum, shifted back.
 */
function encodePlaceholder(firstIndex: LogIndex, end: RunEnd, prevChecksum: number): Uint8Array {
  const fields = {
    firstIndex,
    term: end.term,
    kind: RECORD_KIND.placeholder,
    timeMs: 0,
    clientId: NO_CLIENT,
    firstSequence: 0,
  };
  const filler = Buffer.alloc(4);
  const encode = (): Uint8Array =>
    encodeRecord(fields, encodePayloads([encodeRangePayload(end.lastIndex, filler)]), prevChecksum);
  let register = readU32(encode(), 0) ^ end.checksum;
  for (let shift = 0; shift < 32; shift += 1)
    register = register < 0 ? ((register ^ CRC_POLYNOMIAL) << 1) | 1 : register << 1;
  filler.writeInt32LE(register);
  const record = encode();
  assert(readU32(record, 0) === end.checksum, "a placeholder has the wrong checksum");
  return record;
}
