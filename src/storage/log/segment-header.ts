/** The bytes of a segment: its head, and the heads of the batches behind it.
 *
 *  The head of a segment is also the snapshot record: everything that is derived from the log
 *  before it.
 *
 *       0  magic 8            8  format 4         12  head bytes 4 (all of this)
 *      16  segment bytes 8   24  segmentNumber 8       32  cluster id 16
 *      48  first index 8     56  term before 8    64  chain before 4
 *      68  derived 4 (0: nothing is; else the CRC of all in front of the sessions but these 4 bytes)
 *      72  first batch 8     80  log start 8      88  last user index 8  96  forgotten at 8
 *     104  runs 4           108  configurations 4    112  sessions 4
 *     116  previous 8 (segmentNumber number of the segment before; 0: none)
 *     124  first entry 8    132  newest trim: index 8, first entry 8
 *     148  newest keep: index 8, bytes 8, age 8 (2^53 - 1: no bound)
 *     172  record bytes 8   180  newest time 8
 *     188  names' bytes 4   192  highest token that was given up 8
 *     200  runs: (first index 8, term 8)*
 *          configurations: (index 8, length 4, members)*      the first: in force before these
 *          sessions: (client id 16, last sequence 8, last index 8)*
 *          names: (length 2, row)*                            protocol/leases.ts
 *          crc 4 over everything before it
 *
 *  Runs and configurations are those that began in the segment before this one, so a restart reads
 *  all heads and only the records behind the last. Of the older heads it reads what is in front of
 *  the sessions: these and the names may be 4 MiB. A head without derived values (0) is written
 *  while damage hides what would be in it; a restart then replays from an earlier head.
 *
 *  Log start is the first index of the oldest segment that is kept, first entry the first that
 *  anybody may read: it lies in that segment. A trim that is not known to be committed has raised
 *  neither. The format (format.ts) is that of the log in front: what no executable can go on behind
 *  shows in the newest head, and where the first 20 bytes and the last 4 stand never changes. */

import { readId, writeId } from "../../base/ids.ts";
import type { ClusterId, LogIndex, Term } from "../../base/types.ts";
import { crc32, readU32, readU64, writeU32, writeU64 } from "../../protocol/bytes.ts";
import { FIRST_FORMAT, isSupportedFormat, unsupportedFormatReason } from "../../protocol/format.ts";
import { decodeLeases, encodeLeases } from "../../protocol/leases.ts";
import { decodeMembers, encodeMembers } from "../../protocol/record.ts";
import type { Configuration, TermRun } from "../../raft/types.ts";
import type { StateSnapshot } from "../../state/replicated-state.ts";
import { MAX_SESSIONS, SESSION_ROW_BYTES } from "../../state/session-table.ts";
import type { LogSummary } from "../../state/summary.ts";

const MAGIC = new TextEncoder().encode("RAFTSEG1");
const FIXED_BYTES = 200;
const BRIEF_CHECKSUM_OFFSET = 68;
const NO_LIMIT = Number.MAX_SAFE_INTEGER;
/** Magic, format, length and checksum: they stand where they are in the heads of all releases. */
const MIN_HEADER_BYTES = 20;
const BAD_CHECKSUM = "checksum mismatch in the segment header";
/** No head is larger, and a frame has room for it. */
const MAX_HEADER_BYTES = 4_194_304;

export interface SegmentHeader {
  readonly segmentBytes: number;
  readonly segmentNumber: number;
  readonly clusterId: ClusterId;
  readonly firstIndex: LogIndex;
  readonly termBefore: Term;
  readonly checksumBefore: number;
  readonly firstBatch: number;
  /** The first index of the retained log once this head is durable. */
  readonly logStart: LogIndex;
  /** Entries below are gone, by committed records; in a log that began late, where it did. */
  readonly firstEntry: LogIndex;
  /** The segmentNumber number of the segment that holds the entries before; 0 for none. The log is what
   *  the last segment reaches by these, so a file that was given up can never come back between
   *  them. */
  readonly previousSegment: number;
  readonly snapshot: StateSnapshot | null;
  /** Length of the head itself. */
  readonly headerBytes: number;
}

/** What stays in memory of a head: sessions and names of one are as large as those of the whole
 *  log. */
export type BriefHeader = Omit<SegmentHeader, "snapshot"> & {
  readonly snapshot: Omit<StateSnapshot, "sessions" | "leases"> | null;
};

/** Makes a head's bytes; `headerBytes` is computed. */
export function encodeSegmentHeader(header: Omit<SegmentHeader, "headerBytes">): Uint8Array {
  const snapshot = header.snapshot;
  const members = (snapshot?.configurations ?? []).map((entry) => encodeMembers(entry.members));
  const termRuns = snapshot?.termRuns ?? [];
  const sessions = snapshot?.sessions ?? new Uint8Array(0);
  const leases = encodeLeases(snapshot?.leases.rows ?? []);
  let size = FIXED_BYTES + termRuns.length * 16 + sessions.length + leases.length + 4;
  for (const payload of members) size += 12 + payload.length;
  const bytes = new Uint8Array(size);
  bytes.set(MAGIC);
  writeU32(bytes, 8, snapshot?.summary.format ?? FIRST_FORMAT);
  writeU32(bytes, 12, size);
  writeU64(bytes, 16, header.segmentBytes);
  writeU64(bytes, 24, header.segmentNumber);
  writeId(bytes, 32, header.clusterId);
  writeU64(bytes, 48, header.firstIndex);
  writeU64(bytes, 56, header.termBefore);
  writeU32(bytes, 64, header.checksumBefore);
  writeU64(bytes, 72, header.firstBatch);
  writeU64(bytes, 80, header.logStart);
  writeU32(bytes, 104, termRuns.length);
  writeU32(bytes, 108, members.length);
  writeU32(bytes, 112, sessions.length / SESSION_ROW_BYTES);
  writeU64(bytes, 116, header.previousSegment);
  writeU64(bytes, 124, header.firstEntry);
  writeU32(bytes, 188, leases.length);
  writeU64(bytes, 192, snapshot?.leases.maxReleasedToken ?? 0);
  if (snapshot !== null) writeSummary(bytes, snapshot.summary);
  let offset = FIXED_BYTES;
  for (const run of termRuns) {
    writeU64(bytes, offset, run.firstIndex);
    writeU64(bytes, offset + 8, run.term);
    offset += 16;
  }
  for (const [at, payload] of members.entries()) {
    writeU64(bytes, offset, snapshot?.configurations[at]?.index ?? 0);
    writeU32(bytes, offset + 8, payload.length);
    bytes.set(payload, offset + 12);
    offset += 12 + payload.length;
  }
  if (snapshot !== null) writeU32(bytes, BRIEF_CHECKSUM_OFFSET, briefChecksum(bytes, offset));
  bytes.set(sessions, offset);
  bytes.set(leases, offset + sessions.length);
  writeU32(bytes, size - 4, crc32(bytes.subarray(0, size - 4), 0));
  return bytes;
}

function writeSummary(bytes: Uint8Array, { trim, retention: keep, ...summary }: LogSummary): void {
  writeU64(bytes, 88, summary.lastClientIndex);
  writeU64(bytes, 96, summary.evictedUpTo);
  writeU64(bytes, 132, trim.index);
  writeU64(bytes, 140, trim.firstEntry);
  writeU64(bytes, 148, keep.index);
  writeU64(bytes, 156, keep.policy.bytes ?? NO_LIMIT);
  writeU64(bytes, 164, keep.policy.ageMs ?? NO_LIMIT);
  writeU64(bytes, 172, summary.recordBytes);
  writeU64(bytes, 180, summary.newestTimeMs);
}

function readSummary(bytes: Uint8Array): LogSummary {
  const readLimit = (offset: number): number | null => {
    const limit = readU64(bytes, offset);
    return limit === NO_LIMIT ? null : limit;
  };
  return {
    lastClientIndex: readU64(bytes, 88),
    evictedUpTo: readU64(bytes, 96),
    trim: { index: readU64(bytes, 132), firstEntry: readU64(bytes, 140) },
    retention: {
      index: readU64(bytes, 148),
      policy: { bytes: readLimit(156), ageMs: readLimit(164) },
    },
    recordBytes: readU64(bytes, 172),
    newestTimeMs: readU64(bytes, 180),
    format: readU32(bytes, 8),
  };
}

/** The length that a head's first 16 bytes announce; 0 when they are no head's. */
export function segmentHeaderBytes(bytes: Uint8Array): number {
  if (bytes.length < 16 || Buffer.compare(bytes.subarray(0, 8), MAGIC) !== 0) return 0;
  const size = readU32(bytes, 12);
  return size < MIN_HEADER_BYTES || size > MAX_HEADER_BYTES ? 0 : size;
}

/** Reads a head, on disk or from another member; a string is the reason why it is none. */
export function decodeSegmentHeader(bytes: Uint8Array): SegmentHeader | string {
  const size = segmentHeaderBytes(bytes);
  if (size === 0) return "invalid segment header";
  if (size > bytes.length) return "truncated segment header";
  if (readU32(bytes, size - 4) !== crc32(bytes.subarray(0, size - 4), 0)) return BAD_CHECKSUM;
  const brief = decodeFields(bytes, size);
  if (typeof brief === "string") return brief;
  if (brief.snapshot === null) return { ...brief, snapshot: null };
  const sessions = bytes.slice(sessionsOffset(bytes, size), leasesOffset(bytes, size));
  const rows = decodeLeases(bytes.subarray(leasesOffset(bytes, size), size - 4));
  if (rows === undefined) return "malformed lease in the segment header";
  const leases = { rows, maxReleasedToken: readU64(bytes, 192) };
  return { ...brief, snapshot: { ...brief.snapshot, sessions, leases } };
}

/** Reports whether `bytes` are a complete, intact header in an unsupported format. */
export function isUnsupportedHeader(bytes: Uint8Array): boolean {
  const size = segmentHeaderBytes(bytes);
  return (
    size > 0 &&
    size <= bytes.length &&
    !isSupportedFormat(readU32(bytes, 8)) &&
    readU32(bytes, size - 4) === crc32(bytes.subarray(0, size - 4), 0)
  );
}

/** Checks that `bytes` are the complete, intact header from which `header` was decoded. */
export function isHeaderOf(bytes: Uint8Array, header: BriefHeader): boolean {
  const size = header.headerBytes;
  return (
    bytes.length === size &&
    segmentHeaderBytes(bytes) === size &&
    readU64(bytes, 24) === header.segmentNumber &&
    readU64(bytes, 48) === header.firstIndex &&
    readU32(bytes, size - 4) === crc32(bytes.subarray(0, size - 4), 0)
  );
}

/** How many of a head's bytes `decodeBriefHeader` needs; `start`: the first 200 at least. */
export function briefHeaderBytes(start: Uint8Array): number {
  const size = segmentHeaderBytes(start);
  const at = sessionsOffset(start, size);
  const isBrief =
    isSupportedFormat(readU32(start, 8)) && readU32(start, BRIEF_CHECKSUM_OFFSET) !== 0;
  return isBrief && at >= FIXED_BYTES ? at : size;
}

/** Reads a head without sessions and names, from `briefHeaderBytes` of it. */
export function decodeBriefHeader(bytes: Uint8Array): BriefHeader | string {
  const size = segmentHeaderBytes(bytes);
  const at = briefHeaderBytes(bytes);
  if (size === at) return decodeSegmentHeader(bytes);
  if (at > bytes.length) return "truncated segment header";
  if (readU32(bytes, BRIEF_CHECKSUM_OFFSET) !== briefChecksum(bytes, at)) return BAD_CHECKSUM;
  return decodeFields(bytes, size);
}

function briefChecksum(bytes: Uint8Array, end: number): number {
  const prefixChecksum = crc32(bytes.subarray(0, BRIEF_CHECKSUM_OFFSET), 0);
  return Math.max(crc32(bytes.subarray(BRIEF_CHECKSUM_OFFSET + 4, end), prefixChecksum), 1);
}

function sessionsOffset(bytes: Uint8Array, size: number): number {
  return leasesOffset(bytes, size) - readU32(bytes, 112) * SESSION_ROW_BYTES;
}

function leasesOffset(bytes: Uint8Array, size: number): number {
  return size - 4 - readU32(bytes, 188);
}

function decodeFields(bytes: Uint8Array, size: number): BriefHeader | string {
  const format = readU32(bytes, 8);
  if (!isSupportedFormat(format)) return unsupportedFormatReason(format);
  const header = {
    segmentBytes: readU64(bytes, 16),
    segmentNumber: readU64(bytes, 24),
    clusterId: readId(bytes, 32),
    firstIndex: readU64(bytes, 48),
    termBefore: readU64(bytes, 56),
    checksumBefore: readU32(bytes, 64),
    firstBatch: readU64(bytes, 72),
    logStart: readU64(bytes, 80),
    previousSegment: readU64(bytes, 116),
    firstEntry: readU64(bytes, 124),
    headerBytes: size,
  };
  const numbers = Object.values(header).filter((value) => typeof value === "number");
  if (!numbers.every(Number.isSafeInteger) || header.firstIndex < 1)
    return "invalid values in the segment header";
  if (readU32(bytes, BRIEF_CHECKSUM_OFFSET) === 0) return { ...header, snapshot: null };
  const snapshot = decodeBriefSnapshot(bytes, size);
  return typeof snapshot === "string" ? snapshot : { ...header, snapshot };
}

function decodeBriefSnapshot(bytes: Uint8Array, size: number): BriefHeader["snapshot"] | string {
  const termRuns: TermRun[] = [];
  const configurations: Configuration[] = [];
  const end = sessionsOffset(bytes, size);
  let offset = FIXED_BYTES;
  for (let remaining = readU32(bytes, 104); remaining > 0; remaining -= 1) {
    if (offset + 16 > end) return "truncated list of terms in the segment header";
    termRuns.push({ firstIndex: readU64(bytes, offset), term: readU64(bytes, offset + 8) });
    offset += 16;
  }
  for (let left = readU32(bytes, 108); left > 0; left -= 1) {
    if (offset + 12 > end) return "truncated list of configurations in the segment header";
    const length = readU32(bytes, offset + 8);
    if (offset + 12 + length > end) return "truncated list of configurations in the segment header";
    const members = decodeMembers(bytes.subarray(offset + 12, offset + 12 + length));
    if (members === null) return "malformed configuration in the segment header";
    configurations.push({ index: readU64(bytes, offset), members });
    offset += 12 + length;
  }
  if (offset !== end || readU32(bytes, 112) > MAX_SESSIONS)
    return "inconsistent lengths in the segment header";
  if (configurations.length === 0) return "no configuration in the segment header";
  return { summary: readSummary(bytes), termRuns, configurations };
}
