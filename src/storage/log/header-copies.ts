/**
 * Stores a second copy of every segment header, and repairs either copy from the other.
 *
 * Other members cannot supply a lost header, because their segments begin at other indexes and
 * because a node must read its headers before it can talk to them. The header of `0000000003.log`
 * is therefore repeated in `.0000000003.header`:
 *
 *     [the bytes of the header][CRC-32 of those bytes, seeded like the segment's batches]
 *
 * The seed ties a copy to one segment of one data directory.
 *
 * Crash safety. A copy is written only after its header is durable, and nothing waits for it: a
 * missing or torn copy is written again. A header is repaired in place with the bytes that it had
 * before, so an interrupted repair changes no intact byte and is repeated at the next start.
 */

import { type Disk, type DiskFile, isDiskFull, orNull, toDiskError } from "../../base/os/disk.ts";
import { crc32, endOfNonZeroBytes, readU32, writeU32 } from "../../formats/bytes.ts";
import type { DiskLogOptions } from "../types.ts";
import { batchSeed } from "./batch-header.ts";
import { parseSegmentName, headerCopyName, segmentName } from "./file-names.ts";
import { readSegmentHeader, type SegmentFile, hasUnsupportedHeader } from "./segment-file.ts";
import { decodeSegmentHeader, isHeaderOf, segmentHeaderBytes } from "./segment-header.ts";

const CHECKSUM_BYTES = 4;

/**
 * Repairs, before the log is opened, every header that cannot be decoded and has an intact copy.
 *
 * @returns The names of the repaired segments.
 * @throws {DiskFailure} If the disk fails.
 */
export function restoreUnreadableHeaders({
  disk,
  logId,
  incarnation,
}: Pick<DiskLogOptions, "disk" | "logId" | "incarnation">): readonly string[] {
  const segmentNumbers = disk.list().flatMap((name) => parseSegmentName(name) ?? []);
  const restore = (segmentNumber: number): boolean =>
    withFile(disk.open(segmentName(segmentNumber), false), (file) => {
      const problem = readSegmentHeader(file, segmentNumber === segmentNumbers.at(-1));
      if (typeof problem !== "string" || hasUnsupportedHeader(file)) return false;
      const header = readCopy(disk, segmentNumber, batchSeed(logId, incarnation, segmentNumber));
      // A file that holds only zeros has lost more than its header.
      if (header === null || endOfNonZeroBytes(file.readSync(0, file.size()), 0) === 0)
        return false;
      overwriteHeader(file, header);
      return true;
    });
  return segmentNumbers
    .filter((segmentNumber) => disk.exists(headerCopyName(segmentNumber)) && restore(segmentNumber))
    .map(segmentName);
}

/**
 * Verifies a whole segment header, including the sessions that
 * `restoreUnreadableHeaders` skips, and repairs it from its copy if necessary.
 *
 * @returns Whether the header was corrupt and has been repaired.
 * @throws {DiskFailure} If the disk fails.
 */
export function maybeRestoreHeader(disk: Disk, segment: SegmentFile): boolean {
  if (!disk.exists(headerCopyName(segment.header.segmentNumber))) return false;
  return !segment.isHeaderIntact() && restoreHeader(disk, segment) !== null;
}

/**
 * Reports whether a segment's header differs from an intact copy, from which the node will repair
 * it. Changes nothing.
 */
export function isHeaderRepairable(
  { disk, logId, incarnation }: Pick<DiskLogOptions, "disk" | "logId" | "incarnation">,
  segmentNumber: number,
): boolean {
  const header = readCopy(disk, segmentNumber, batchSeed(logId, incarnation, segmentNumber));
  if (header === null || !disk.exists(segmentName(segmentNumber))) return false;
  return withFile(disk.open(segmentName(segmentNumber), false), (file) => {
    const bytes = file.readSync(0, file.size());
    if (typeof decodeSegmentHeader(bytes) !== "string") return false;
    return bytes.length > header.length && endOfNonZeroBytes(bytes, 0) > 0;
  });
}

/** Writes the copy of a verified header, unless an identical copy exists or the disk is full. */
export function maybeWriteHeaderCopy(
  { disk, canAllocate }: Pick<DiskLogOptions, "disk" | "canAllocate">,
  { header: { segmentNumber }, seed }: SegmentFile,
  header: Uint8Array,
): void {
  const existing = readCopy(disk, segmentNumber, seed);
  if (existing !== null && Buffer.compare(existing, header) === 0) return;
  removeHeaderCopy(disk, segmentNumber);
  const bytes = new Uint8Array(header.length + CHECKSUM_BYTES);
  if (canAllocate?.(bytes.length, "internal") === false) return;
  bytes.set(header);
  writeU32(bytes, header.length, crc32(header, seed));
  const name = headerCopyName(segmentNumber);
  try {
    withFile(disk.open(name, true), (file) => file.writeSync(0, bytes));
  } catch (thrown) {
    // On a full disk, the next check of this segment tries again.
    if (!isDiskFull(toDiskError(thrown, name))) throw thrown;
  }
}

/** Deletes the copy of a segment's header, if there is one. */
export function removeHeaderCopy(disk: Disk, segmentNumber: number): void {
  const name = headerCopyName(segmentNumber);
  if (disk.exists(name)) disk.remove(name);
}

/**
 * Overwrites a segment's header with its copy. Returns the header, or null if there is no intact,
 * matching copy.
 */
export function restoreHeader(disk: Disk, segment: SegmentFile): Uint8Array | null {
  const header = readCopy(disk, segment.header.segmentNumber, segment.seed);
  if (header === null || !isHeaderOf(header, segment.header)) return null;
  overwriteHeader(segment.open(), header);
  return header;
}

function overwriteHeader(file: DiskFile, header: Uint8Array): void {
  file.writeSync(0, header);
  file.fsyncSync();
}

/** Returns the header in a copy, or null if the copy is missing, unreadable or corrupt. */
function readCopy(disk: Disk, segmentNumber: number, seed: number): Uint8Array | null {
  const name = headerCopyName(segmentNumber);
  if (!disk.exists(name)) return null;
  // A bad sector in a redundant file must not stop the node.
  const bytes = orNull(() =>
    withFile(disk.open(name, false), (file) => file.readSync(0, file.size())),
  );
  if (bytes === null) return null;
  const size = segmentHeaderBytes(bytes);
  if (size === 0 || bytes.length !== size + CHECKSUM_BYTES) return null;
  const header = bytes.subarray(0, size);
  return readU32(bytes, size) === crc32(header, seed) ? header : null;
}

function withFile<T>(file: DiskFile, action: (file: DiskFile) => T): T {
  try {
    return action(file);
  } finally {
    file.close();
  }
}
