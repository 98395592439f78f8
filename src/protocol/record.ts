/** A record: what one request appended, as the same bytes on every disk and wire.
 *
 *     0       4        8    9            18          27        29            38
 *     | chain | length | 97 | cf index 8 | cf term 8 | cc kind | cf timeMs 8 | c4 10 client 16 |
 *     56              65
 *     | cf sequence 8 | payloads
 *
 *     payloads = dd count4, then count times  c4 n1 bytes | c5 n2 bytes | c6 n4 bytes
 *
 *  In place of its first sequence a configuration may have the last index that it covers: with one
 *  a cluster begins that was founded on the log of another (successor.ts). Else it has 0 there.
 *
 *  All integers are big-endian, as in MessagePack. `length` counts from offset 8; `checksum` is the
 *  CRC-32 of length and body (offset 4 to the end) seeded with the chain of the record before. From
 *  offset 8 on any MessagePack decoder reads it. */

import { assert } from "../base/assert.ts";
import { readId, writeId, idToBytes } from "../base/ids.ts";
import { MAX_ENTRIES_PER_RECORD, MAX_PAYLOADS_BYTES } from "../base/limits.ts";
import type { ClusterId, LogIndex, Term, WallMs } from "../base/types.ts";
import { crc32, readU16, readU32, readU64, readU8, writeU16, writeU32, writeU64 } from "./bytes.ts";

/** noop: a leader's first entry; user: what people send; configuration: members; trim: entries
 *  before a first one go; keep: what is kept of the log; claim to position: what becomes of a name
 *  (protocol/leases.ts); format: which release the log needs from there on. A node does not go on behind
 *  a kind that it does not know. */
export const RECORD_KIND = {
  user: 0,
  noop: 1,
  configuration: 2,
  trim: 3,
  retention: 4,
  acquire: 5,
  release: 6,
  done: 7,
  offset: 8,
  format: 9,
} as const;

export type RecordKind = (typeof RECORD_KIND)[keyof typeof RECORD_KIND];

/** What stands in front of a record's payloads. */
export interface RecordHeader {
  readonly firstIndex: LogIndex;
  /** firstIndex + count - 1. */
  readonly lastIndex: LogIndex;
  readonly count: number;
  readonly term: Term;
  readonly kind: RecordKind;
  readonly timeMs: WallMs;
  /** 32 hex digits; all zeros for records that no client sent. */
  readonly clientId: string;
  readonly firstSequence: number;
  /** CRC of this record seeded with the chain before it. */
  readonly checksum: number;
  /** Bytes of the whole record, chain and length fields included. */
  readonly bytes: number;
}

/** Where the payloads' array begins in a record. */
export const PAYLOADS_OFFSET = 65;
/** The largest record, bytes. */
export const MAX_RECORD_BYTES = PAYLOADS_OFFSET + MAX_PAYLOADS_BYTES;
/** The smallest: one empty payload. Shorter is never a record, so zeros are not a run of valid
 *  ones. */
const MIN_RECORD_BYTES = PAYLOADS_OFFSET + 5 + 2;
/** The client of records that no client sent. */
export const NO_CLIENT = "00000000000000000000000000000000";

const LENGTH_OFFSET = 4;
const BODY_OFFSET = 8;
const TERM_OFFSET = 19;

/** What the leader puts in front of the payloads. */
export type RecordFields = Pick<
  RecordHeader,
  "firstIndex" | "term" | "kind" | "timeMs" | "clientId" | "firstSequence"
>;

/** The chain before index 1 of a cluster. */
export function checksumSeed(clusterId: ClusterId): number {
  return crc32(idToBytes(clusterId), 0);
}

/** Makes the payloads' array, once, where the entries are born; the leader copies these bytes as
 *  they are. The caller keeps to ENTRY_BYTES_MAX, ENTRIES_PER_RECORD_MAX and PAYLOADS_BYTES_MAX. */
export function encodePayloads(payloads: readonly Uint8Array[]): Uint8Array {
  let size = 5;
  for (const payload of payloads) size += payloadHeaderBytes(payload.length) + payload.length;
  const bytes = new Uint8Array(size);
  bytes[0] = 0xdd;
  writeU32(bytes, 1, payloads.length);
  let offset = 5;
  for (const payload of payloads) {
    offset = writePayloadHeader(bytes, offset, payload.length);
    bytes.set(payload, offset);
    offset += payload.length;
  }
  return bytes;
}

/** The bytes that one more payload of `length` bytes adds to the array. */
export function payloadBytes(length: number): number {
  return payloadHeaderBytes(length) + length;
}

function payloadHeaderBytes(length: number): number {
  return length < 0x100 ? 2 : length < 0x1_0000 ? 3 : 5;
}

function writePayloadHeader(bytes: Uint8Array, offset: number, length: number): number {
  if (length < 0x100) {
    bytes[offset] = 0xc4;
    bytes[offset + 1] = length;
    return offset + 2;
  }
  if (length < 0x1_0000) {
    bytes[offset] = 0xc5;
    writeU16(bytes, offset + 1, length);
    return offset + 3;
  }
  bytes[offset] = 0xc6;
  writeU32(bytes, offset + 1, length);
  return offset + 5;
}

/** Walks an array made elsewhere: exact length, canonical widths, every limit. One entry set has
 *  one encoding. Returns how many entries it holds, or why it is none. */
export function checkPayloads(bytes: Uint8Array, maxEntryBytes: number): number | string {
  if (bytes.length > MAX_PAYLOADS_BYTES) return "the entries are too large for one record";
  if (bytes.length < 7 || bytes[0] !== 0xdd) return "the entries are not encoded as an array";
  const count = readU32(bytes, 1);
  if (count < 1) return "the record has no entries";
  if (count > MAX_ENTRIES_PER_RECORD) return "too many entries for one record";
  let offset = 5;
  for (let entry = 0; entry < count; entry += 1) {
    const length = payloadLength(bytes, offset);
    if (length < 0) return `payload ${entry} is not a canonical MessagePack byte string`;
    if (length > maxEntryBytes) return `payload ${entry} is larger than ${maxEntryBytes} bytes`;
    offset += payloadHeaderBytes(length) + length;
    if (offset > bytes.length) return `payload ${entry} is truncated`;
  }
  return offset === bytes.length ? count : "unexpected bytes after the last payload";
}

/** The length of the bin at `offset`; -1 unless it is there in its shortest form. */
function payloadLength(bytes: Uint8Array, offset: number): number {
  if (offset + 2 > bytes.length) return -1;
  const marker = readU8(bytes, offset);
  if (marker === 0xc4) return readU8(bytes, offset + 1);
  if (marker === 0xc5) {
    const length = readU16(bytes, offset + 1);
    return length < 0x100 ? -1 : length;
  }
  if (marker !== 0xc6) return -1;
  const length = readU32(bytes, offset + 1);
  return length < 0x1_0000 ? -1 : length;
}

/** Makes a record; `payloads` as `encodePayloads` gave them, already checked. */
export function encodeRecord(
  fields: RecordFields,
  payloads: Uint8Array,
  checksumBefore: number,
): Uint8Array {
  const bytes = new Uint8Array(PAYLOADS_OFFSET + payloads.length);
  writeRecord(bytes, 0, fields, payloads, checksumBefore);
  return bytes;
}

/** The same, made where it is to lie: at `at`, where there is room for it. Returns what `readRecordHeader`
 *  would read there: to read it took 7% of a leader's time with records of one entry. */
export function writeRecord(
  bytes: Uint8Array,
  at: number,
  fields: RecordFields,
  payloads: Uint8Array,
  checksumBefore: number,
): RecordHeader {
  const { firstIndex, term, kind, timeMs, clientId, firstSequence } = fields;
  const count = readU32(payloads, 1);
  const end = at + PAYLOADS_OFFSET + payloads.length;
  writeU32(bytes, at + LENGTH_OFFSET, end - at - BODY_OFFSET);
  bytes[at + 8] = 0x97;
  bytes[at + 9] = 0xcf;
  writeU64(bytes, at + 10, firstIndex);
  bytes[at + 18] = 0xcf;
  writeU64(bytes, at + 19, term);
  bytes[at + 27] = 0xcc;
  bytes[at + 28] = kind;
  bytes[at + 29] = 0xcf;
  writeU64(bytes, at + 30, timeMs);
  bytes[at + 38] = 0xc4;
  bytes[at + 39] = 0x10;
  writeId(bytes, at + 40, clientId);
  bytes[at + 56] = 0xcf;
  writeU64(bytes, at + 57, firstSequence);
  bytes.set(payloads, at + PAYLOADS_OFFSET);
  const checksum = crc32(bytes.subarray(at + LENGTH_OFFSET, end), checksumBefore);
  writeU32(bytes, at, checksum);
  return {
    firstIndex,
    lastIndex: lastIndexOf(fields, count),
    count,
    term,
    kind,
    timeMs,
    clientId,
    firstSequence,
    checksum,
    bytes: end - at,
  };
}

function lastIndexOf(
  { kind, firstIndex, firstSequence }: Pick<RecordFields, "kind" | "firstIndex" | "firstSequence">,
  count: number,
): LogIndex {
  const lastIndex = firstIndex + count - 1;
  return kind === RECORD_KIND.configuration ? Math.max(lastIndex, firstSequence) : lastIndex;
}

/** Whether a cluster was founded by that record, on the log that ends in front of it. */
export function startsSuccessorCluster({ firstIndex, lastIndex, count }: RecordHeader): boolean {
  return lastIndex >= firstIndex + count;
}

/** The record's length if its first 8 bytes at `offset` announce a possible one; else 0. */
export function recordBytesAt(bytes: Uint8Array, offset: number): number {
  if (offset + BODY_OFFSET > bytes.length) return 0;
  const size = readU32(bytes, offset + LENGTH_OFFSET) + BODY_OFFSET;
  return size < MIN_RECORD_BYTES || size > MAX_RECORD_BYTES ? 0 : size;
}

/** Reads what stands before the payloads, checking every field; a string is the reason why it is no
 *  record. Does not check the chain, nor the payloads. */
export function readRecordHeader(bytes: Uint8Array, offset: number): RecordHeader | string {
  const size = recordBytesAt(bytes, offset);
  if (size === 0) return "invalid record length";
  if (offset + size > bytes.length) return "truncated record";
  const hasMarkers =
    readU8(bytes, offset + 8) === 0x97 &&
    readU8(bytes, offset + 9) === 0xcf &&
    readU8(bytes, offset + 18) === 0xcf &&
    readU8(bytes, offset + 27) === 0xcc &&
    readU8(bytes, offset + 29) === 0xcf &&
    readU16(bytes, offset + 38) === 0xc410 &&
    readU8(bytes, offset + 56) === 0xcf &&
    readU8(bytes, offset + 65) === 0xdd;
  if (!hasMarkers) return "invalid record header";
  const firstIndex = readU64(bytes, offset + 10);
  const term = readU64(bytes, offset + 19);
  const kind = readU8(bytes, offset + 28);
  const timeMs = readU64(bytes, offset + 30);
  const firstSequence = readU64(bytes, offset + 57);
  const count = readU32(bytes, offset + 66);
  if (!isKind(kind)) return `unknown record kind ${kind}`;
  if (count < 1 || count > MAX_ENTRIES_PER_RECORD) return "invalid entry count in a record";
  const lastIndex = lastIndexOf({ kind, firstIndex, firstSequence }, count);
  if (firstIndex < 1 || !Number.isSafeInteger(lastIndex)) return "invalid index in a record";
  if (term < 1 || !Number.isSafeInteger(term)) return "invalid term in a record";
  if (!Number.isSafeInteger(timeMs) || !Number.isSafeInteger(firstSequence + count))
    return "invalid timestamp or sequence number in a record";
  const clientId = kind === RECORD_KIND.user ? readId(bytes, offset + 40) : NO_CLIENT;
  const checksum = readU32(bytes, offset);
  return {
    firstIndex,
    lastIndex,
    count,
    term,
    kind,
    timeMs,
    clientId,
    firstSequence,
    checksum,
    bytes: size,
  };
}

/** The heads of whole records that this program made; anything else is a bug. */
export function recordHeadersOf(
  records: Uint8Array,
  lastIndex = Infinity,
): readonly RecordHeader[] {
  const headers: RecordHeader[] = [];
  for (let offset = 0; offset < records.length;) {
    const header = readRecordHeader(records, offset);
    assert(typeof header !== "string", "cannot append a malformed record");
    if (header.firstIndex > lastIndex) break;
    headers.push(header);
    offset += header.bytes;
  }
  return headers;
}

function isKind(kind: number): kind is RecordKind {
  return kind <= RECORD_KIND.format;
}

/** The term of the record at the beginning of `bytes`, which was verified. */
export function termOf(bytes: Uint8Array): Term {
  return readU64(bytes, TERM_OFFSET);
}

/** The chain that the record's bytes give after `checksumBefore`; equal to its first four bytes in a
 *  good one. */
export function computeChecksum(
  bytes: Uint8Array,
  offset: number,
  size: number,
  checksumBefore: number,
): number {
  return crc32(bytes.subarray(offset + LENGTH_OFFSET, offset + size), checksumBefore);
}

/** All payloads of the record at `offset`, as views; the record was verified. Null when the array
 *  is malformed. */
export function payloadsOf(bytes: Uint8Array, offset: number): readonly Uint8Array[] | null {
  const payloads: Uint8Array[] = [];
  const collect = (from: number, to: number): void => void payloads.push(bytes.subarray(from, to));
  return forEachPayload(bytes, offset, collect) ? payloads : null;
}

/** Tells where each of them begins and ends; false when the array is malformed. */
export function forEachPayload(
  bytes: Uint8Array,
  offset: number,
  visit: (from: number, to: number) => void,
): boolean {
  const end = offset + recordBytesAt(bytes, offset);
  const count = readU32(bytes, offset + PAYLOADS_OFFSET + 1);
  let at = offset + PAYLOADS_OFFSET + 5;
  for (let entry = 0; entry < count; entry += 1) {
    const length = payloadLength(bytes, at);
    if (length < 0) return false;
    at += payloadHeaderBytes(length);
    if (at + length > end) return false;
    visit(at, at + length);
    at += length;
  }
  return at === end;
}

/** Checks a run of whole records: lengths, fields, consecutive indexes, terms that never fall, and
 *  the chain from `checksumBefore` on. `offset` is where it went wrong. An empty run is good. */
export function verifyRecords(
  bytes: Uint8Array,
  checksumBefore: number,
  expectedFirstIndex: LogIndex,
):
  | { readonly headers: readonly RecordHeader[]; readonly lastChecksum: number }
  | { readonly reason: string; readonly offset: number } {
  const headers: RecordHeader[] = [];
  let checksum = checksumBefore;
  let index = expectedFirstIndex;
  let term = 0;
  for (let offset = 0; offset < bytes.length;) {
    const header = readRecordHeader(bytes, offset);
    if (typeof header === "string") return { reason: header, offset };
    if (header.firstIndex !== index)
      return { reason: `expected index ${index}, but found ${header.firstIndex}`, offset };
    if (header.term < term)
      return { reason: `the term decreases from ${term} to ${header.term}`, offset };
    checksum = computeChecksum(bytes, offset, header.bytes, checksum);
    if (checksum !== header.checksum) return { reason: "checksum mismatch", offset };
    headers.push(header);
    index = header.lastIndex + 1;
    term = header.term;
    offset += header.bytes;
  }
  return { headers, lastChecksum: checksum };
}
