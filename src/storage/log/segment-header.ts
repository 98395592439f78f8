/**
 * Encodes and decodes segment headers. ../FORMAT.md lists the offset of every field.
 *
 *     | fixed | terms | configurations | revocations | store | sessions | CRC |
 *     |<------------------- brief header ------------------->|
 *
 * A header is also the Raft snapshot (§7), because it contains the replicated state before the
 * segment's first entry. After a restart, the node therefore replays only the last segment.
 *
 * A header lists only the terms and configurations since the previous snapshot, so recovery needs
 * every header. From the older headers it reads only the brief part, which has a checksum of its
 * own, because the sessions can take megabytes.
 */

import { readId, writeId } from "../../base/ids.ts";
import { decode, encode } from "../../base/schema.ts";
import type { ClusterId, LogIndex, Term } from "../../base/types.ts";
import { crc32, readU32, readU64, writeU32, writeU64 } from "../../formats/bytes.ts";
import { decodeMembers, encodeMembers } from "../../formats/control-command.ts";
import { FIRST_FORMAT, isSupportedFormat, unsupportedFormatReason } from "../../formats/format.ts";
import { NO_REVOCATIONS, type RevocationList, revocationList } from "../../formats/revocations.ts";
import { type StoreState, storeState } from "../../formats/store-log.ts";
import type { Configuration, TermRun } from "../../raft/types.ts";
import type { StateSnapshot } from "../state/replicated-state.ts";
import { MAX_SESSIONS, SESSION_ROW_BYTES } from "../state/session-table.ts";
import type { LogSummary } from "../state/summary.ts";

const MAGIC = new TextEncoder().encode("RAFTSEG1");
/** The size of the fields that precede the variable-length lists of a segment header. */
const FIXED_BYTES = 252;
/** The offsets of a header's fixed fields. Those from `lastClientIndex` on are in the snapshot. */
const OFFSET = {
  format: 8,
  headerBytes: 12,
  segmentBytes: 16,
  segmentNumber: 24,
  logId: 32,
  firstIndex: 48,
  termBefore: 56,
  checksumBefore: 64,
  /** The checksum over the brief header, or 0 if the header has no snapshot. */
  briefChecksum: 68,
  firstBatch: 72,
  firstStoredIndex: 80,
  firstReadableIndex: 88,
  previousSegment: 96,
  lastClientIndex: 104,
  evictedUpTo: 112,
  trimIndex: 120,
  trimFirstEntry: 128,
  retentionIndex: 136,
  retentionBytes: 144,
  retentionAgeMs: 152,
  recordBytes: 160,
  newestTimeMs: 168,
  backupIndex: 176,
  backupTimeMs: 184,
  clientBytes: 192,
  trimLastClientIndex: 200,
  cleaningIndex: 208,
  cleaningFirstEntry: 216,
  cleaningBefore: 224,
  cleaningBytes: 232,
  termCount: 240,
  configurationCount: 244,
  sessionCount: 248,
} as const;
/**
 * The first four bytes of the revocations, "RVKD". Their length and the list follow. The header of
 * a log without a revocation entry has none of the three.
 */
const REVOCATIONS_TAG = 0x5256_4b44;
/** The stored value for a retention limit that is not set. */
const NO_LIMIT = Number.MAX_SAFE_INTEGER;
/**
 * The size of the magic, format, length and final CRC, whose positions are the same in all
 * releases.
 */
const MIN_HEADER_BYTES = 20;
const BAD_CHECKSUM = "checksum mismatch in the segment header";
/** The size limit of a segment header. A snapshot of this size still fits in one network frame. */
const MAX_HEADER_BYTES = 4_194_304;

/** The decoded header of a segment file. */
export interface SegmentHeader {
  /**
   * The size of the file when the segment was started. The file shrinks when the segment is closed.
   */
  readonly segmentBytes: number;
  /**
   * The number in the file name. Each new segment has a higher number than all earlier segments.
   */
  readonly segmentNumber: number;
  /** The ID of the cluster that created the log. A restore or recovery does not change it. */
  readonly logId: ClusterId;
  /**
   * The index of the segment's first entry. Entries from this index on in earlier segments are
   * obsolete.
   */
  readonly firstIndex: LogIndex;
  /** The term of the entry before `firstIndex`. */
  readonly termBefore: Term;
  /** The chained checksum of the record before `firstIndex`. */
  readonly checksumBefore: number;
  /** The sequence number of the segment's first batch. */
  readonly firstBatch: number;
  /** The first index of the oldest segment that the log retains once this header is durable. */
  readonly firstStoredIndex: LogIndex;
  /** The first index that clients can read. Only a committed trim entry or a snapshot raises it. */
  readonly firstReadableIndex: LogIndex;
  /**
   * The number of the segment that holds the preceding entries, or 0 if there is none. Recovery
   * follows these links, so a deleted file that reappears after a power failure is not mistaken for
   * part of the log.
   */
  readonly previousSegment: number;
  /**
   * The replicated state before `firstIndex`. Null if corruption made the state unknown when the
   * header was written. Recovery then replays the log from an earlier snapshot.
   */
  readonly snapshot: StateSnapshot | null;
  /** The size of the encoded header, including its CRC. */
  readonly headerBytes: number;
}

/**
 * A segment header without the sessions. Only this part stays in memory, because each
 * header contains a complete copy of that table.
 */
export type BriefHeader = Omit<SegmentHeader, "snapshot"> & {
  readonly snapshot: Omit<StateSnapshot, "sessions"> | null;
};

/** Encodes a segment header and computes its length and checksums. */
export function encodeSegmentHeader(header: Omit<SegmentHeader, "headerBytes">): Uint8Array {
  const snapshot = header.snapshot;
  const members = (snapshot?.configurations ?? []).map((entry) => encodeMembers(entry.members));
  const termRuns = snapshot?.termRuns ?? [];
  const sessions = snapshot?.sessions ?? new Uint8Array(0);
  const store = snapshot === null ? new Uint8Array(0) : encode(storeState, snapshot.summary.store);
  let size = FIXED_BYTES + termRuns.length * 16 + sessions.length + 4;
  const revocations = encodeRevocations(snapshot?.summary.revocations ?? NO_REVOCATIONS);
  size += revocations.length + store.length;
  for (const payload of members) size += 12 + payload.length;
  const bytes = new Uint8Array(size);
  bytes.set(MAGIC);
  writeU32(bytes, OFFSET.format, snapshot?.summary.format ?? FIRST_FORMAT);
  writeU32(bytes, OFFSET.headerBytes, size);
  writeU64(bytes, OFFSET.segmentBytes, header.segmentBytes);
  writeU64(bytes, OFFSET.segmentNumber, header.segmentNumber);
  writeId(bytes, OFFSET.logId, header.logId);
  writeU64(bytes, OFFSET.firstIndex, header.firstIndex);
  writeU64(bytes, OFFSET.termBefore, header.termBefore);
  writeU32(bytes, OFFSET.checksumBefore, header.checksumBefore);
  writeU64(bytes, OFFSET.firstBatch, header.firstBatch);
  writeU64(bytes, OFFSET.firstStoredIndex, header.firstStoredIndex);
  writeU32(bytes, OFFSET.termCount, termRuns.length);
  writeU32(bytes, OFFSET.configurationCount, members.length);
  writeU32(bytes, OFFSET.sessionCount, sessions.length / SESSION_ROW_BYTES);
  writeU64(bytes, OFFSET.previousSegment, header.previousSegment);
  writeU64(bytes, OFFSET.firstReadableIndex, header.firstReadableIndex);
  if (snapshot !== null) writeSummary(bytes, snapshot.summary);
  let offset = FIXED_BYTES;
  for (const run of termRuns) {
    writeU64(bytes, offset, run.firstIndex);
    writeU64(bytes, offset + 8, run.term);
    offset += 16;
  }
  for (const [i, payload] of members.entries()) {
    writeU64(bytes, offset, snapshot?.configurations[i]?.index ?? 0);
    writeU32(bytes, offset + 8, payload.length);
    bytes.set(payload, offset + 12);
    offset += 12 + payload.length;
  }
  bytes.set(revocations, offset);
  offset += revocations.length;
  bytes.set(store, offset);
  offset += store.length;
  if (snapshot !== null) writeU32(bytes, OFFSET.briefChecksum, briefChecksum(bytes, offset));
  bytes.set(sessions, offset);
  writeU32(bytes, size - 4, crc32(bytes.subarray(0, size - 4), 0));
  return bytes;
}

function encodeRevocations(revocations: RevocationList): Uint8Array {
  if (revocations.version.index === 0) return new Uint8Array(0);
  const encoded = encode(revocationList, revocations);
  const bytes = new Uint8Array(8 + encoded.length);
  writeU32(bytes, 0, REVOCATIONS_TAG);
  writeU32(bytes, 4, encoded.length);
  bytes.set(encoded, 8);
  return bytes;
}

/**
 * The list that was decoded last. The brief headers of all segments stay in memory, and most have
 * the same list as their neighbor, so they share one copy.
 */
let lastDecoded = { bytes: new Uint8Array(0), list: "no list" as RevocationList | string };

function decodeRevocations(bytes: Uint8Array): RevocationList | string {
  if (Buffer.compare(bytes, lastDecoded.bytes) !== 0)
    lastDecoded = { bytes: new Uint8Array(bytes), list: decode(revocationList, bytes) };
  return lastDecoded.list;
}

function writeSummary(
  bytes: Uint8Array,
  { trim, cleaning, retention, ...summary }: LogSummary,
): void {
  writeU64(bytes, OFFSET.lastClientIndex, summary.lastClientIndex);
  writeU64(bytes, OFFSET.evictedUpTo, summary.evictedUpTo);
  writeU64(bytes, OFFSET.trimIndex, trim.index);
  writeU64(bytes, OFFSET.trimFirstEntry, trim.firstEntry);
  writeU64(bytes, OFFSET.retentionIndex, retention.index);
  writeU64(bytes, OFFSET.retentionBytes, retention.policy.bytes ?? NO_LIMIT);
  writeU64(bytes, OFFSET.retentionAgeMs, retention.policy.ageMs ?? NO_LIMIT);
  writeU64(bytes, OFFSET.recordBytes, summary.recordBytes);
  writeU64(bytes, OFFSET.newestTimeMs, summary.newestTimeMs);
  writeU64(bytes, OFFSET.backupIndex, summary.lastBackup?.index ?? 0);
  writeU64(bytes, OFFSET.backupTimeMs, summary.lastBackup?.timeMs ?? 0);
  writeU64(bytes, OFFSET.clientBytes, summary.clientBytes);
  writeU64(bytes, OFFSET.trimLastClientIndex, trim.lastClientIndex);
  writeU64(bytes, OFFSET.cleaningIndex, cleaning.index);
  writeU64(bytes, OFFSET.cleaningFirstEntry, cleaning.firstEntry);
  writeU64(bytes, OFFSET.cleaningBefore, cleaning.before);
  writeU64(bytes, OFFSET.cleaningBytes, cleaning.bytes);
}

function readSummary(
  bytes: Uint8Array,
  store: StoreState,
  revocations: RevocationList,
): LogSummary {
  const readLimit = (offset: number): number | null => {
    const limit = readU64(bytes, offset);
    return limit === NO_LIMIT ? null : limit;
  };
  const lastBackup = {
    index: readU64(bytes, OFFSET.backupIndex),
    timeMs: readU64(bytes, OFFSET.backupTimeMs),
  };
  return {
    lastClientIndex: readU64(bytes, OFFSET.lastClientIndex),
    evictedUpTo: readU64(bytes, OFFSET.evictedUpTo),
    trim: {
      index: readU64(bytes, OFFSET.trimIndex),
      firstEntry: readU64(bytes, OFFSET.trimFirstEntry),
      lastClientIndex: readU64(bytes, OFFSET.trimLastClientIndex),
    },
    cleaning: {
      index: readU64(bytes, OFFSET.cleaningIndex),
      firstEntry: readU64(bytes, OFFSET.cleaningFirstEntry),
      before: readU64(bytes, OFFSET.cleaningBefore),
      bytes: readU64(bytes, OFFSET.cleaningBytes),
    },
    retention: {
      index: readU64(bytes, OFFSET.retentionIndex),
      policy: { bytes: readLimit(OFFSET.retentionBytes), ageMs: readLimit(OFFSET.retentionAgeMs) },
    },
    recordBytes: readU64(bytes, OFFSET.recordBytes),
    clientBytes: readU64(bytes, OFFSET.clientBytes),
    newestTimeMs: readU64(bytes, OFFSET.newestTimeMs),
    format: readU32(bytes, OFFSET.format),
    store,
    lastBackup: lastBackup.index === 0 ? null : lastBackup,
    revocations,
  };
}

/**
 * Returns the length that a segment header declares in its first 16 bytes, or 0 if those bytes are
 * invalid.
 */
export function segmentHeaderBytes(bytes: Uint8Array): number {
  if (bytes.length < 16 || Buffer.compare(bytes.subarray(0, 8), MAGIC) !== 0) return 0;
  const size = readU32(bytes, OFFSET.headerBytes);
  return size < MIN_HEADER_BYTES || size > MAX_HEADER_BYTES ? 0 : size;
}

/**
 * Verifies and decodes a complete segment header, from a file or from another member's snapshot.
 *
 * @returns The header, or a message that explains why the bytes are invalid.
 */
export function decodeSegmentHeader(bytes: Uint8Array): SegmentHeader | string {
  const size = segmentHeaderBytes(bytes);
  if (size === 0) return "invalid segment header";
  if (size > bytes.length) return "truncated segment header";
  if (readU32(bytes, size - 4) !== crc32(bytes.subarray(0, size - 4), 0)) return BAD_CHECKSUM;
  const brief = decodeFields(bytes, size);
  if (typeof brief === "string") return brief;
  if (brief.snapshot === null) return { ...brief, snapshot: null };
  const sessions = bytes.slice(sessionsOffset(bytes, size), size - 4);
  return { ...brief, snapshot: { ...brief.snapshot, sessions } };
}

/** Reports whether `bytes` are a complete, intact header in an unsupported format. */
export function isUnsupportedHeader(bytes: Uint8Array): boolean {
  const size = segmentHeaderBytes(bytes);
  return (
    size > 0 &&
    size <= bytes.length &&
    !isSupportedFormat(readU32(bytes, OFFSET.format)) &&
    readU32(bytes, size - 4) === crc32(bytes.subarray(0, size - 4), 0)
  );
}

/** Checks that `bytes` are the complete, intact header from which `header` was decoded. */
export function isHeaderOf(bytes: Uint8Array, header: BriefHeader): boolean {
  const size = header.headerBytes;
  return (
    bytes.length === size &&
    segmentHeaderBytes(bytes) === size &&
    readU64(bytes, OFFSET.segmentNumber) === header.segmentNumber &&
    readU64(bytes, OFFSET.firstIndex) === header.firstIndex &&
    readU32(bytes, size - 4) === crc32(bytes.subarray(0, size - 4), 0)
  );
}

/**
 * Returns the number of bytes that `decodeBriefHeader` needs.
 *
 * @param start - At least the first 252 bytes of the header.
 */
export function briefHeaderBytes(start: Uint8Array): number {
  const size = segmentHeaderBytes(start);
  const briefEnd = sessionsOffset(start, size);
  const isBrief =
    isSupportedFormat(readU32(start, OFFSET.format)) && readU32(start, OFFSET.briefChecksum) !== 0;
  return isBrief && briefEnd >= FIXED_BYTES ? briefEnd : size;
}

/**
 * Verifies and decodes a segment header without its sessions.
 *
 * @param bytes - At least the first `briefHeaderBytes` bytes of the header.
 * @returns The header, or a message that explains why the bytes are invalid.
 */
export function decodeBriefHeader(bytes: Uint8Array): BriefHeader | string {
  const size = segmentHeaderBytes(bytes);
  const briefEnd = briefHeaderBytes(bytes);
  if (size === briefEnd) return decodeSegmentHeader(bytes);
  if (briefEnd > bytes.length) return "truncated segment header";
  if (readU32(bytes, OFFSET.briefChecksum) !== briefChecksum(bytes, briefEnd)) return BAD_CHECKSUM;
  return decodeFields(bytes, size);
}

/**
 * Computes the CRC of the bytes before `end`, skipping its own field. Never returns 0, which means
 * "no snapshot".
 */
function briefChecksum(bytes: Uint8Array, end: number): number {
  const prefixChecksum = crc32(bytes.subarray(0, OFFSET.briefChecksum), 0);
  return Math.max(crc32(bytes.subarray(OFFSET.briefChecksum + 4, end), prefixChecksum), 1);
}

function sessionsOffset(bytes: Uint8Array, size: number): number {
  return size - 4 - readU32(bytes, OFFSET.sessionCount) * SESSION_ROW_BYTES;
}

function decodeFields(bytes: Uint8Array, size: number): BriefHeader | string {
  const format = readU32(bytes, OFFSET.format);
  if (!isSupportedFormat(format)) return unsupportedFormatReason(format);
  const header = {
    segmentBytes: readU64(bytes, OFFSET.segmentBytes),
    segmentNumber: readU64(bytes, OFFSET.segmentNumber),
    logId: readId(bytes, OFFSET.logId),
    firstIndex: readU64(bytes, OFFSET.firstIndex),
    termBefore: readU64(bytes, OFFSET.termBefore),
    checksumBefore: readU32(bytes, OFFSET.checksumBefore),
    firstBatch: readU64(bytes, OFFSET.firstBatch),
    firstStoredIndex: readU64(bytes, OFFSET.firstStoredIndex),
    previousSegment: readU64(bytes, OFFSET.previousSegment),
    firstReadableIndex: readU64(bytes, OFFSET.firstReadableIndex),
    headerBytes: size,
  };
  const numbers = Object.values(header).filter((value) => typeof value === "number");
  if (!numbers.every(Number.isSafeInteger) || header.firstIndex < 1)
    return "invalid values in the segment header";
  if (readU32(bytes, OFFSET.briefChecksum) === 0) return { ...header, snapshot: null };
  const snapshot = decodeBriefSnapshot(bytes, size);
  return typeof snapshot === "string" ? snapshot : { ...header, snapshot };
}

function decodeBriefSnapshot(bytes: Uint8Array, size: number): BriefHeader["snapshot"] | string {
  const termRuns: TermRun[] = [];
  const configurations: Configuration[] = [];
  const end = sessionsOffset(bytes, size);
  let offset = FIXED_BYTES;
  for (let remaining = readU32(bytes, OFFSET.termCount); remaining > 0; remaining -= 1) {
    if (offset + 16 > end) return "truncated list of terms in the segment header";
    termRuns.push({ firstIndex: readU64(bytes, offset), term: readU64(bytes, offset + 8) });
    offset += 16;
  }
  for (let remaining = readU32(bytes, OFFSET.configurationCount); remaining > 0; remaining -= 1) {
    if (offset + 12 > end) return "truncated list of configurations in the segment header";
    const length = readU32(bytes, offset + 8);
    if (offset + 12 + length > end) return "truncated list of configurations in the segment header";
    const members = decodeMembers(bytes.subarray(offset + 12, offset + 12 + length));
    if (members === null) return "malformed configuration in the segment header";
    configurations.push({ index: readU64(bytes, offset), members });
    offset += 12 + length;
  }
  let revocations: RevocationList | string = NO_REVOCATIONS;
  if (offset + 8 <= end && readU32(bytes, offset) === REVOCATIONS_TAG) {
    const start = offset + 8;
    offset = start + readU32(bytes, offset + 4);
    revocations = decodeRevocations(bytes.subarray(start, Math.min(offset, end)));
  }
  if (typeof revocations === "string") return "malformed revocation in the segment header";
  if (offset >= end || readU32(bytes, OFFSET.sessionCount) > MAX_SESSIONS)
    return "inconsistent lengths in the segment header";
  const store = decode(storeState, bytes.subarray(offset, end));
  if (typeof store === "string") return "malformed state of the store in the segment header";
  if (configurations.length === 0) return "no configuration in the segment header";
  return { summary: readSummary(bytes, store, revocations), termRuns, configurations };
}
