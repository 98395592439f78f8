/**
 * Encodes and verifies records. A record stores the entries of one append, and has the same bytes
 * on disk and on the wire.
 *
 *     offset  size  content
 *          0     4  checksum
 *          4     4  length of the rest of the record, from offset 8
 *          8     1  0x97
 *          9   1+8  0xcf, index of the first entry
 *         18   1+8  0xcf, term
 *         27   1+1  0xcc, kind
 *         29   1+8  0xcf, timestamp in milliseconds
 *         38  2+16  0xc4 0x10, client ID
 *         56   1+8  0xcf, sequence number of the first entry
 *         65   1+4  0xdd, number of entries
 *         70        for each entry: 0xc4, 0xc5 or 0xc6, a length of 1, 2 or 4 bytes, the payload
 *
 * Integers are big-endian. The constant bytes are MessagePack type bytes, so any MessagePack
 * decoder can read a record from offset 8. The checksum is the CRC-32 of everything from offset 4,
 * seeded with the checksum of the previous record, so it covers the entire log up to this record.
 *
 * A record outside a client session has the sequence number 0. A successor record and a placeholder
 * cover a range of indexes. Their payload begins with the last index of that range, in 8 bytes.
 */

import { assert } from "../base/assert.ts";
import { readId, writeId, idToBytes } from "../base/ids.ts";
import { MAX_ENTRIES_PER_RECORD, MAX_PAYLOADS_BYTES } from "../base/limits.ts";
import type { ClusterId, LogIndex, Term, WallMs } from "../base/types.ts";
import { crc32, readU16, readU32, readU64, readU8, writeU16, writeU32, writeU64 } from "./bytes.ts";

/**
 * The kinds of record, with the numbers that are stored in the log. A node stops processing the log
 * at a record of an unknown kind.
 */
export const RECORD_KIND = {
  /** Entries that a client appended. */
  client: 0,
  /** The empty entry that a leader appends at the start of its term (§8). */
  noop: 1,
  /** A new list of members (§6). */
  configuration: 2,
  /** The deletion of all entries before an index. */
  trim: 3,
  /** A new retention policy. */
  retention: 4,
  /** An increase of the format version that is required to read the rest of the log. */
  format: 5,
  /** Commands of the key-value store (see formats/store-log.ts). */
  command: 6,
  /** A part of a snapshot of the store. */
  chunk: 7,
  /** The declaration that all chunks of a snapshot are in the log. */
  snapshot: 8,
  /** The deletion of all contents of the store. */
  clear: 9,
  /**
   * The first entry of a restored or recovered cluster. It holds that cluster's members, and covers
   * the indexes that the cluster skips (see formats/successor.ts).
   */
  successor: 10,
  /** The report that a run of `raft backup` has completed. */
  backup: 11,
  /** Old user records, which a cleaning has copied forward (see formats/cleaning.ts). */
  copy: 12,
  /** The deletion of all entries before an index, except for the user entries in the copies. */
  cleaning: 13,
  /** The stand-in for records that a cleaning has deleted. It occurs only in copies and backups. */
  placeholder: 14,
  /** A change to the list of revoked certificates. */
  revocation: 15,
} as const;

/** The number that identifies the kind of a record. See {@link RECORD_KIND}. */
export type RecordKind = (typeof RECORD_KIND)[keyof typeof RECORD_KIND];

/** The public name of each record kind, indexed by the kind's number. */
export const ENTRY_KINDS = {
  [RECORD_KIND.client]: "entry",
  [RECORD_KIND.noop]: "noop",
  [RECORD_KIND.configuration]: "configuration",
  [RECORD_KIND.trim]: "trim",
  [RECORD_KIND.retention]: "retention",
  [RECORD_KIND.format]: "format",
  [RECORD_KIND.command]: "command",
  [RECORD_KIND.chunk]: "chunk",
  [RECORD_KIND.snapshot]: "snapshot",
  [RECORD_KIND.clear]: "clear",
  [RECORD_KIND.successor]: "configuration",
  [RECORD_KIND.backup]: "backup",
  [RECORD_KIND.copy]: "copy",
  [RECORD_KIND.cleaning]: "cleaning",
  [RECORD_KIND.revocation]: "revocation",
  // Readers skip placeholders, so no entry ever gets this name from one.
  [RECORD_KIND.placeholder]: "noop",
} as const satisfies Record<RecordKind, string>;

/**
 * Reports whether records of a kind are appended in client sessions. Such records have a client ID
 * and sequence numbers, so that the leader can detect a retry (§8).
 */
export function isSessionKind(kind: RecordKind): boolean {
  return (
    kind === RECORD_KIND.client ||
    kind === RECORD_KIND.command ||
    kind === RECORD_KIND.chunk ||
    kind === RECORD_KIND.snapshot
  );
}

/** The decoded fields of a record, without its payloads. */
export interface RecordHeader {
  readonly firstIndex: LogIndex;
  /**
   * The last index that the record covers. It is `firstIndex + count - 1`, except in a record
   * for which {@link coversRange} is true.
   */
  readonly lastIndex: LogIndex;
  /** The number of entries in the record. */
  readonly count: number;
  readonly term: Term;
  readonly kind: RecordKind;
  /** The time at which the leader appended the record. */
  readonly timeMs: WallMs;
  /** The session ID of the client, as 32 hex digits. It is `NO_CLIENT` outside sessions. */
  readonly clientId: string;
  /** The sequence number of the first entry in the client's session. */
  readonly firstSequence: number;
  /** The CRC-32 of this record, seeded with the checksum of the previous record. */
  readonly checksum: number;
  /** The size of the entire record in bytes, including its checksum and length fields. */
  readonly bytes: number;
}

/** The offset in a record at which the array of payloads starts. */
export const PAYLOADS_OFFSET = 65;
/**
 * The maximum size of a record, in bytes. It is that of a copy of the largest user record, which
 * adds a second header, the headers of its array and of its payload, and a checksum.
 */
export const MAX_RECORD_BYTES = 2 * PAYLOADS_OFFSET + MAX_PAYLOADS_BYTES + 5 + 5 + 4;
/**
 * The size of a record with one empty entry. Because shorter lengths are invalid, a zero-filled
 * part of a file never parses as records.
 */
const MIN_RECORD_BYTES = PAYLOADS_OFFSET + 5 + 2;
/** The client ID in records that the cluster itself has appended. */
export const NO_CLIENT = "00000000000000000000000000000000";

const LENGTH_OFFSET = 4;
const BODY_OFFSET = 8;
const TERM_OFFSET = 19;
const RANGE_END_BYTES = 8;

/** The header fields that the leader supplies when it creates a record. */
export type RecordFields = Pick<
  RecordHeader,
  "firstIndex" | "term" | "kind" | "timeMs" | "clientId" | "firstSequence"
>;

/** Returns the value that seeds the checksum of the first record in a cluster's log. */
export function checksumSeed(logId: ClusterId): number {
  return crc32(idToBytes(logId), 0);
}

/**
 * Encodes entries as the payload array of a record. The client does this once, and the leader
 * copies the result into the record unchanged.
 *
 * The caller must observe `MAX_ENTRY_BYTES`, `MAX_ENTRIES_PER_RECORD` and `MAX_PAYLOADS_BYTES`.
 */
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

/** Returns the number of bytes that an entry of `length` bytes occupies in a payload array. */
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

/**
 * Validates an untrusted payload array against all limits. Every length must be in its shortest
 * form, so that a list of entries has exactly one encoding.
 *
 * @returns The number of entries, or a string with the reason why the array is invalid.
 */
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

/** Returns a view of the first payload in a valid payload array. */
export function firstPayloadOf(payloads: Uint8Array): Uint8Array {
  const length = payloadLength(payloads, 5);
  const start = 5 + payloadHeaderBytes(length);
  return payloads.subarray(start, start + length);
}

/** Returns views of all payloads in a valid payload array. */
export function payloadsIn(payloads: Uint8Array): Uint8Array[] {
  const views: Uint8Array[] = [];
  for (let at = 5; at < payloads.length;) {
    const length = payloadLength(payloads, at);
    const from = at + payloadHeaderBytes(length);
    at = from + length;
    views.push(payloads.subarray(from, at));
  }
  return views;
}

/** Returns the length of the payload at `offset`, or -1 if its header is not canonical. */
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

/**
 * Encodes a record in a new buffer.
 *
 * @param payloads - A valid payload array, as produced by {@link encodePayloads}.
 * @param checksumBefore - The checksum of the previous record in the log.
 */
export function encodeRecord(
  fields: RecordFields,
  payloads: Uint8Array,
  checksumBefore: number,
): Uint8Array {
  const bytes = new Uint8Array(PAYLOADS_OFFSET + payloads.length);
  writeRecord(bytes, 0, fields, payloads, checksumBefore);
  return bytes;
}

/**
 * Encodes a record into `bytes` at the offset `at`. The caller must provide enough space.
 *
 * @returns The record's header, so that the caller need not parse it again.
 */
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
    lastIndex: coversRange(kind) ? rangeEndOf(payloads) : firstIndex + count - 1,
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

/** Reports whether records of a kind cover a range of indexes at which there are no entries. */
export function coversRange(kind: RecordKind): boolean {
  return kind === RECORD_KIND.successor || kind === RECORD_KIND.placeholder;
}

/** Encodes the payload of a record that covers the indexes up to `lastIndex`. */
export function encodeRangePayload(lastIndex: LogIndex, content: Uint8Array): Uint8Array {
  const payload = new Uint8Array(RANGE_END_BYTES + content.length);
  writeU64(payload, 0, lastIndex);
  payload.set(content, RANGE_END_BYTES);
  return payload;
}

/** Returns a view of the `content` in a result of {@link encodeRangePayload}. */
export function rangeContentOf(payload: Uint8Array): Uint8Array {
  return payload.subarray(RANGE_END_BYTES);
}

/** Returns the last index in the payload array of a record that covers a range, or 0 if invalid. */
function rangeEndOf(payloads: Uint8Array): LogIndex {
  const payload = firstPayloadOf(payloads);
  return payload.length < RANGE_END_BYTES ? 0 : readU64(payload, 0);
}

/** Reports whether a record is the first one that a restored or recovered cluster appended. */
export function startsSuccessorCluster({ kind }: RecordHeader): boolean {
  return kind === RECORD_KIND.successor;
}

/** Returns the total size that the record at `offset` declares, or 0 if that size is invalid. */
export function recordBytesAt(bytes: Uint8Array, offset: number): number {
  if (offset + BODY_OFFSET > bytes.length) return 0;
  const size = readU32(bytes, offset + LENGTH_OFFSET) + BODY_OFFSET;
  return size < MIN_RECORD_BYTES || size > MAX_RECORD_BYTES ? 0 : size;
}

/**
 * Decodes and validates the header of the record at `offset`. Does not verify the checksum or the
 * payloads.
 *
 * @returns The header, or a string with the reason why the header is invalid.
 */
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
  const lastIndex = coversRange(kind)
    ? rangeEndOf(bytes.subarray(offset + PAYLOADS_OFFSET, offset + size))
    : firstIndex + count - 1;
  if (firstIndex < 1 || lastIndex < firstIndex + count - 1 || !Number.isSafeInteger(lastIndex))
    return "invalid index in a record";
  if (term < 1 || !Number.isSafeInteger(term)) return "invalid term in a record";
  if (!Number.isSafeInteger(timeMs) || !Number.isSafeInteger(firstSequence + count))
    return "invalid timestamp or sequence number in a record";
  const clientId = isSessionKind(kind) ? readId(bytes, offset + 40) : NO_CLIENT;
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

/**
 * Returns the headers of consecutive records that the caller has created or already verified.
 *
 * @param lastIndex - Records that start after this index are omitted.
 * @throws {InvariantError} If a record is malformed.
 */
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

/** Removes the records that are not fully committed from the end of a log read. */
export function committedPrefix(
  read: { readonly bytes: Uint8Array; readonly firstIndex: LogIndex; readonly lastIndex: LogIndex },
  commitIndex: LogIndex,
): { readonly bytes: Uint8Array; readonly lastIndex: LogIndex } {
  if (read.lastIndex <= commitIndex) return read;
  const { bytes } = read;
  let offset = 0;
  let lastIndex = read.firstIndex - 1;
  while (offset < bytes.length) {
    const header = readRecordHeader(bytes, offset);
    if (typeof header === "string" || header.lastIndex > commitIndex) break;
    lastIndex = header.lastIndex;
    offset += header.bytes;
  }
  return { bytes: bytes.subarray(0, offset), lastIndex };
}

/** Returns the kind of the verified record at `offset`, without decoding its other fields. */
export function recordKindAt(bytes: Uint8Array, offset: number): RecordKind {
  return readU8(bytes, offset + 28) as RecordKind;
}

function isKind(kind: number): kind is RecordKind {
  return kind in ENTRY_KINDS;
}

/** Returns the term of the first record in `bytes`. The record must already be verified. */
export function termOf(bytes: Uint8Array): Term {
  return readU64(bytes, TERM_OFFSET);
}

/**
 * Computes the checksum of the record at `offset` from its content and the previous record's
 * checksum. In an intact record, the result equals the first four bytes.
 */
export function computeChecksum(
  bytes: Uint8Array,
  offset: number,
  size: number,
  checksumBefore: number,
): number {
  return crc32(bytes.subarray(offset + LENGTH_OFFSET, offset + size), checksumBefore);
}

/**
 * Returns the payloads of the verified record at `offset` as views of `bytes`. Returns null if the
 * payload array is malformed.
 */
export function payloadsOf(bytes: Uint8Array, offset: number): readonly Uint8Array[] | null {
  const payloads: Uint8Array[] = [];
  const collect = (from: number, to: number): void => void payloads.push(bytes.subarray(from, to));
  return forEachPayload(bytes, offset, collect) ? payloads : null;
}

/**
 * Calls `visit` with the start and end offset of each payload in the record at `offset`.
 *
 * @returns False if the payload array is malformed.
 */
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

/** The first record that `verifyRecords` does not accept. */
export interface RecordDefect {
  readonly reason: string;
  /** The byte offset of the record. */
  readonly offset: number;
  /** The headers of the valid records before it. */
  readonly headers: readonly RecordHeader[];
  /**
   * True if the record has a correct checksum but a header that this release cannot decode, such as
   * an unknown kind. The record is then not corrupt, but was written by a newer release.
   */
  readonly isTooNew: boolean;
}

/**
 * Verifies a sequence of zero or more complete records. Their headers must be valid, their indexes
 * consecutive, their terms non-decreasing and their checksums correct.
 *
 * @param checksumBefore - The checksum of the record before the first one in `bytes`.
 * @returns The headers and the last checksum, or the first defect.
 */
export function verifyRecords(
  bytes: Uint8Array,
  checksumBefore: number,
  expectedFirstIndex: LogIndex,
): { readonly headers: readonly RecordHeader[]; readonly lastChecksum: number } | RecordDefect {
  const headers: RecordHeader[] = [];
  let checksum = checksumBefore;
  let index = expectedFirstIndex;
  let term = 0;
  const defect = (reason: string, offset: number, isTooNew = false): RecordDefect => {
    return { reason, offset, headers, isTooNew };
  };
  for (let offset = 0; offset < bytes.length;) {
    const header = readRecordHeader(bytes, offset);
    if (typeof header === "string")
      return defect(header, offset, hasCorrectChecksum(bytes, offset, checksum));
    if (header.firstIndex !== index)
      return defect(`expected index ${index}, but found ${header.firstIndex}`, offset);
    if (header.term < term)
      return defect(`the term decreases from ${term} to ${header.term}`, offset);
    checksum = computeChecksum(bytes, offset, header.bytes, checksum);
    if (checksum !== header.checksum) return defect("checksum mismatch", offset);
    headers.push(header);
    index = header.lastIndex + 1;
    term = header.term;
    offset += header.bytes;
  }
  return { headers, lastChecksum: checksum };
}

function hasCorrectChecksum(bytes: Uint8Array, offset: number, checksumBefore: number): boolean {
  const size = recordBytesAt(bytes, offset);
  if (size === 0 || offset + size > bytes.length) return false;
  return computeChecksum(bytes, offset, size, checksumBefore) === readU32(bytes, offset);
}
