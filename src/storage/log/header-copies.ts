/**
 * Stores a second copy of every segment header, and repairs either copy from the other.
 *
 * Other members cannot supply a lost header, because their segments begin at other indexes and
 * because a node must read its headers before it can talk to them. The header of `0000000003.log`
 * is therefore repeated in `.0000000003.header`:
 *
 *     [the bytes of the header][CRC-32 of those bytes, seeded like the segment's batches]
 *
 * The seed ties a copy to one segment of one data directory. The leading dot makes older releases
 * ignore the file.
 *
 * Crash safety. A copy is written only after its header is durable, and nothing waits for it: a
 * missing or torn copy is written again. A header is repaired in place with the bytes that it had
 * before, so an interrupted repair changes no intact byte and is repeated at the next start.
 */

import type { MonotonicMs } from "../../base/types.ts";
import { type Disk, type DiskFile, isFull, orNull, toDiskError } from "../../os/disk.ts";
import { crc32, endOfBytes, readU32, writeU32 } from "../../protocol/bytes.ts";
import { isNeed } from "../../protocol/format.ts";
import { readSegmentHead, type SegmentFile, type SegmentList } from "./segment-file.ts";
import {
  batchSeed,
  creationOf,
  decodeSegmentHead,
  headerCopyName,
  isHeaderOf,
  segmentHeadBytes,
  segmentName,
} from "./segment-header.ts";
import type { LogOptions, LogWriter } from "./writer.ts";

const CHECKSUM_BYTES = 4;
/** The pause after a check if some headers have not been checked since the start. */
const FIRST_CHECK_INTERVAL_MS = 50;
/** The pause after any other check. */
const CHECK_INTERVAL_MS = 1_000;
/** Each pause is repeated for every this many bytes of the header, which can have 4 MiB. */
const BYTES_PER_INTERVAL = 65_536;

/** Checks the headers of an open log in rotation, and whenever one is needed. */
export class HeaderScrubber {
  /** The number of headers that were repaired since the log was opened. */
  repaired = 0;
  /** The number of headers that were found corrupt together with their copy since then. */
  unrepairable = 0;
  readonly #options: Pick<LogOptions, "disk" | "mayTake">;
  readonly #segments: SegmentList;
  readonly #writer: LogWriter;
  /** The segments whose header and copy are both unusable. */
  readonly #corrupt = new Set<SegmentFile>();
  /** The segments that may have no copy yet, the most urgent one last. */
  #unchecked: SegmentFile[];
  #rotation = 0;
  #nextCheckMs: MonotonicMs = 0;

  constructor(
    options: Pick<LogOptions, "disk" | "mayTake">,
    segments: SegmentList,
    writer: LogWriter,
  ) {
    this.#options = options;
    this.#segments = segments;
    this.#writer = writer;
    this.#unchecked = [...segments.all];
  }

  /** The segments of the log whose header cannot be repaired. */
  get corrupt(): readonly SegmentFile[] {
    for (const segment of this.#corrupt)
      if (!this.#segments.all.includes(segment)) this.#corrupt.delete(segment);
    return [...this.#corrupt];
  }

  /** Schedules the copy of a header that has just become durable. */
  handleDurable(segment: SegmentFile): void {
    this.#unchecked = this.#unchecked.filter((old) => this.#segments.of(old.firstIndex) === old);
    this.#unchecked.push(segment);
    this.#nextCheckMs = 0;
  }

  /** Returns when `tick` is due. */
  nextDeadlineMs(): MonotonicMs {
    return this.#writer.stopped ? Infinity : this.#nextCheckMs;
  }

  /** Checks one header and its copy, and repairs whichever is corrupt. */
  tick(nowMs: MonotonicMs): void {
    const { all, current } = this.#segments;
    const segment = this.#unchecked.pop() ?? all[this.#rotation++ % all.length]!;
    const intervalMs = this.#unchecked.length > 0 ? FIRST_CHECK_INTERVAL_MS : CHECK_INTERVAL_MS;
    this.#nextCheckMs = nowMs + intervalMs * Math.ceil(segment.head.headBytes / BYTES_PER_INTERVAL);
    if (!all.includes(segment) || (segment === current && this.#writer.isWritingHeader)) return;
    const header = this.read(segment);
    if (header !== null) this.#guarded(segment, () => this.#maybeWriteCopy(segment, header));
  }

  /** Returns the verified header of a segment, after repairing it if necessary. Returns null if it
   *  cannot be repaired or the disk has failed. */
  read(segment: SegmentFile): Uint8Array | null {
    return this.#guarded(segment, () => {
      let header: Uint8Array | null = segment.headOnDisk();
      if (!isHeaderOf(header, segment.head)) {
        header = restoreHeader(this.#options.disk, segment);
        if (header !== null) this.repaired += 1;
      }
      if (header === null && !this.#corrupt.has(segment)) this.unrepairable += 1;
      if (header === null) this.#corrupt.add(segment);
      else this.#corrupt.delete(segment);
      return header;
    });
  }

  #maybeWriteCopy({ head, seed }: SegmentFile, header: Uint8Array): void {
    const { disk, mayTake } = this.#options;
    const existing = readCopy(disk, head.creation, seed);
    if (existing !== null && Buffer.compare(existing, header) === 0) return;
    removeHeaderCopy(disk, head.creation);
    const bytes = new Uint8Array(header.length + CHECKSUM_BYTES);
    if (mayTake?.(bytes.length, "own") === false) return;
    bytes.set(header);
    writeU32(bytes, header.length, crc32(header, seed));
    const name = headerCopyName(head.creation);
    try {
      withFile(disk.open(name, true), (file) => file.writeSync(0, bytes));
    } catch (thrown) {
      // On a full disk, the next check of this segment tries again.
      if (!isFull(toDiskError(thrown, name))) throw thrown;
    }
  }

  #guarded<T>(segment: SegmentFile, action: () => T): T | null {
    if (this.#writer.stopped) return null;
    try {
      return action();
    } catch (thrown) {
      this.#writer.fail(toDiskError(thrown, segment.name));
      return null;
    } finally {
      this.#segments.read(segment);
    }
  }
}

/**
 * Repairs, before the log is opened, every header that cannot be decoded and has an intact copy.
 *
 * @returns The names of the repaired segments.
 * @throws {DiskFailure} If the disk fails.
 */
export function restoreUnreadableHeaders({
  disk,
  clusterId,
  incarnation,
}: Pick<LogOptions, "disk" | "clusterId" | "incarnation">): readonly string[] {
  const creations = disk.list().flatMap((name) => creationOf(name) ?? []);
  const restore = (creation: number): boolean =>
    withFile(disk.open(segmentName(creation), false), (file) => {
      const problem = readSegmentHead(file, creation === creations.at(-1));
      if (typeof problem !== "string" || isNeed(problem)) return false;
      const header = readCopy(disk, creation, batchSeed(clusterId, incarnation, creation));
      // A file that holds only zeros has lost more than its header.
      if (header === null || endOfBytes(file.readSync(0, file.size()), 0) === 0) return false;
      overwriteHeader(file, header);
      return true;
    });
  return creations
    .filter((creation) => disk.exists(headerCopyName(creation)) && restore(creation))
    .map(segmentName);
}

/**
 * Repairs the part of a header that `restoreUnreadableHeaders` does not read.
 *
 * @returns Whether the header was corrupt and has been repaired.
 * @throws {DiskFailure} If the disk fails.
 */
export function maybeRestoreHeader(disk: Disk, segment: SegmentFile): boolean {
  if (!disk.exists(headerCopyName(segment.head.creation))) return false;
  return !segment.isHeaderIntact() && restoreHeader(disk, segment) !== null;
}

/** Reports whether a segment's header differs from an intact copy, from which the node will repair
 *  it. Changes nothing. */
export function isHeaderRepairable(
  { disk, clusterId, incarnation }: Pick<LogOptions, "disk" | "clusterId" | "incarnation">,
  creation: number,
): boolean {
  const header = readCopy(disk, creation, batchSeed(clusterId, incarnation, creation));
  if (header === null || !disk.exists(segmentName(creation))) return false;
  return withFile(disk.open(segmentName(creation), false), (file) => {
    const bytes = file.readSync(0, file.size());
    if (typeof decodeSegmentHead(bytes) !== "string") return false;
    return bytes.length > header.length && endOfBytes(bytes, 0) > 0;
  });
}

/** Deletes the copy of a segment's header, if there is one. */
export function removeHeaderCopy(disk: Disk, creation: number): void {
  const name = headerCopyName(creation);
  if (disk.exists(name)) disk.remove(name);
}

function restoreHeader(disk: Disk, segment: SegmentFile): Uint8Array | null {
  const header = readCopy(disk, segment.head.creation, segment.seed);
  if (header === null || !isHeaderOf(header, segment.head)) return null;
  overwriteHeader(segment.opened(), header);
  return header;
}

function overwriteHeader(file: DiskFile, header: Uint8Array): void {
  file.writeSync(0, header);
  file.syncNow();
}

/** Returns the header in a copy, or null if the copy is missing, unreadable or corrupt. */
function readCopy(disk: Disk, creation: number, seed: number): Uint8Array | null {
  const name = headerCopyName(creation);
  if (!disk.exists(name)) return null;
  // A bad sector in a redundant file must not stop the node.
  const bytes = orNull(() =>
    withFile(disk.open(name, false), (file) => file.readSync(0, file.size())),
  );
  if (bytes === null) return null;
  const size = segmentHeadBytes(bytes);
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
