/** The segments on disk: each, open or not, knows where its batches go and has a sparse index to
 *  find old records again; those that make up the log now are a list. */

import { buggify } from "../../base/buggify.ts";
import { partitionPoint } from "../../base/lists.ts";
import type { LogIndex } from "../../base/types.ts";
import { type Disk, type DiskFile, CorruptionError, toDiskError } from "../../os/disk.ts";
import { MAX_RECORD_BYTES } from "../../protocol/record.ts";
import type { LogRead } from "../types.ts";
import { BATCH_HEAD_BYTES } from "./batch-header.ts";
import { segmentName } from "./file-names.ts";
import type { ReadMemory } from "./read-buffers.ts";
import { type Place, type ReadAt, Walk, type WalkedRecord } from "./record-cursor.ts";
import {
  type BriefHead,
  briefHeadBytes,
  decodeBriefHead,
  decodeSegmentHead,
  isHeaderOf,
  type SegmentHead,
  segmentHeadBytes,
} from "./segment-header.ts";
import { type Gap, type Scan, scanSegment } from "./segment-scan.ts";
import { finish, STEP_BYTES, type Steps } from "./steps.ts";

/** About this many bytes lie between two places that the index knows. */
const INDEX_EVERY_BYTES = 32_768;
/** The same, while the file is closed. */
const CLOSED_INDEX_EVERY_BYTES = 1_048_576;
/** What is read of a head at first; hardly ever is more in front of the sessions. */
const HEAD_START_BYTES = 4_096;
/** Read from the file in one step, where all of it is looked at. */
const PIECE_BYTES = 524_288;
/** What a disk loses at once. */
export const BLOCK_BYTES = 4_096;

/** Reads a segment's head. A string is the reason why it cannot be read. Only the newest file may
 *  lack a part of it, its first write having been cut off: that one's is read whole. */
export function readSegmentHead(file: DiskFile, isNewest: boolean): BriefHead | string {
  const start = file.readSync(0, HEAD_START_BYTES);
  const size = segmentHeadBytes(start);
  if (size === 0) return "invalid segment header";
  const needed = isNewest ? size : briefHeadBytes(start);
  const bytes = needed <= start.length ? start : file.readSync(0, needed);
  return isNewest ? decodeSegmentHead(bytes) : decodeBriefHead(bytes);
}

export class SegmentFile {
  readonly head: BriefHead;
  readonly name: string;
  /** Where the next batch goes, while this is the segment in use; else where the last one ended, or
   *  the file. */
  endOffset: number;
  /** The first index that a later segment holds: from there on this one does not count. */
  untilIndex: LogIndex = Number.MAX_SAFE_INTEGER;
  untilChain = 0;
  /** Damage known here; empty when none, or not looked at yet. */
  gaps: readonly Gap[] = [];
  readonly seed: number;
  private readonly disk: Disk;
  private file: DiskFile | null;
  /** The sparse index: where records begin, sorted. It is in memory only. What an earlier process
   *  wrote becomes known as it is read. */
  private places: Place[] = [];
  /** Where the last read ended: the next one often goes on there. */
  private readOn: Place | null = null;

  constructor(disk: Disk, head: BriefHead, seed: number, file: DiskFile | null) {
    this.disk = disk;
    this.head = withoutSessions(head);
    this.name = segmentName(head.creation);
    this.seed = seed;
    this.file = file;
    this.endOffset = head.headBytes;
  }

  get firstIndex(): LogIndex {
    return this.head.firstIndex;
  }

  headOnDisk(): Uint8Array {
    const { headBytes } = this.head;
    return this.readAt(0, headBytes, new Uint8Array(headBytes));
  }

  /** Verifies the whole header on disk, including the sessions and locks. */
  isHeaderIntact(): boolean {
    return isHeaderOf(this.headOnDisk(), this.head);
  }

  /** The head with its sessions, from the disk. Throws StorageDamage, or DiskError. */
  wholeHead(): SegmentHead {
    const head = decodeSegmentHead(this.headOnDisk());
    if (typeof head === "string") throw new CorruptionError(head, this.name, 0);
    return head;
  }

  opened(): DiskFile {
    this.file ??= this.disk.open(this.name, false);
    return this.file;
  }

  /** What the disk refuses of a segment that is written to no more is damage, and no reason to end:
   *  others have copies. So it is given as zeros. */
  private readonly readAt: ReadAt = (position, length, into) => {
    const file = this.opened();
    try {
      return file.readSync(position, length, into);
    } catch (thrown) {
      const isClosed = this.untilIndex < Number.MAX_SAFE_INTEGER;
      if (!isClosed || toDiskError(thrown, this.name).code !== "EIO") throw thrown;
      return readBlocks(file, position, into.subarray(0, length));
    }
  };

  /** Until it is read again. Few places are remembered: they would grow with the log. */
  close(): void {
    this.file?.close();
    this.file = null;
    const known = this.places;
    this.places = [];
    for (const place of known) this.note(place, CLOSED_INDEX_EVERY_BYTES);
  }

  /** The same with another file, of which nothing is known yet. */
  renewed(head: BriefHead, bytes: number): SegmentFile {
    const renewed = new SegmentFile(this.disk, head, this.seed, null);
    renewed.endOffset = bytes;
    const { firstIndex: from, chainBefore } = head;
    // It may begin later now.
    renewed.gaps = this.gaps
      .filter((gap) => gap.to >= from)
      .map((gap) => (gap.from < from ? { ...gap, from, chainBefore } : gap));
    renewed.endBefore(this.untilIndex, this.untilChain);
    return renewed;
  }

  /** Gives the room behind the last batch back to the disk, once the next segment is durable. */
  giveBackRest(): void {
    this.opened().truncateAsync(this.endOffset);
  }

  /** Notes where a record begins, unless the index knows a place close before it. */
  note(place: Place, everyBytes = INDEX_EVERY_BYTES): void {
    const at = this.placesUpTo(place.firstIndex);
    const before = this.places[at - 1];
    if (before === undefined || place.offset - before.offset >= everyBytes)
      this.places.splice(at, 0, place);
  }

  /** A later segment has replaced the entries from `index` on: nobody asks for them here again. */
  endBefore(index: LogIndex, chainBefore: number): void {
    this.untilIndex = index;
    this.untilChain = chainBefore;
    this.gaps = this.gaps
      .filter((gap) => gap.from < index)
      .map((gap) => (gap.to < index ? gap : { ...gap, to: index - 1, chainAfter: chainBefore }));
  }

  /** Reads and verifies everything; afterwards the index, the gaps and the end are known. */
  scan(): Scan {
    this.endOffset = this.opened().size();
    const scan = finish(this.look());
    this.endOffset = scan.endOffset;
    return scan;
  }

  /** The same, while a node goes on reading and writing here. */
  *look(): Steps<Scan> {
    const isLast = this.untilIndex === Number.MAX_SAFE_INTEGER;
    const size = isLast ? this.endOffset : this.opened().size();
    // Not zeroed first.
    const memory = new Uint8Array(Buffer.allocUnsafeSlow(size).buffer);
    let end = 0;
    for (let from = 0; from < size; from += PIECE_BYTES) {
      if (from > 0) yield;
      const piece = memory.subarray(from, from + PIECE_BYTES);
      end += this.readAt(from, piece.length, piece).length;
    }
    const bytes = memory.subarray(0, end);
    const scan = yield* scanSegment({
      ...this.head,
      name: this.name,
      bytes,
      seed: this.seed,
      until: isLast ? null : { index: this.untilIndex - 1, chain: this.untilChain },
    });
    const written = this.places.filter((place) => place.offset >= size);
    this.places = [...placesOf(scan, this.firstIndex), ...written];
    this.readOn = null;
    this.gaps = scan.gaps;
    return scan;
  }

  /** Whole records from the one that contains `index`, verified, in `memory`; null when they cannot
   *  be read, or are too far from what the index knows: `find` changes that. */
  read(index: LogIndex, bytesMax: number, memory: ReadMemory): LogRead | null {
    if (this.inGap(index)) return null;
    const start = this.placeBefore(index);
    const walk = new Walk(this.readAt, start, this.seed, memory);
    const found: WalkedRecord[] = [];
    let size = 0;
    let skippedBytes = 0;
    let prevChain = start.chainBefore;
    for (;;) {
      const before = walk.chain;
      const next = walk.next(found.length === 0 ? MAX_RECORD_BYTES : bytesMax - size);
      if (next === null || next.head.firstIndex >= this.untilIndex) break;
      if (next.head.lastIndex < index) {
        skippedBytes += next.head.bytes;
        if (skippedBytes < STEP_BYTES && !buggify("short step")) continue;
        this.readOn = walk.place(next.head.lastIndex + 1);
        this.note(this.readOn);
        return null;
      }
      if (found.length === 0 && next.head.firstIndex > index) return null;
      if (found.length === 0) prevChain = before;
      found.push(next);
      size += next.head.bytes;
      this.readOn = walk.place(next.head.lastIndex + 1);
      if (next.head.lastIndex + 1 >= this.untilIndex || this.inGap(next.head.lastIndex + 1)) break;
    }
    const first = found[0];
    const last = found.at(-1);
    if (first === undefined || last === undefined) return null;
    if (this.readOn !== null) this.note(this.readOn);
    return {
      bytes: joined(found, size, memory),
      firstIndex: first.head.firstIndex,
      lastIndex: last.head.lastIndex,
      prevChain,
    };
  }

  /** Afterwards `read` gives the record that contains `index`, or damage is known to hide it. */
  *find(index: LogIndex, memory: ReadMemory): Steps<void> {
    for (let nearest = -1; this.placeBefore(index).offset > nearest;) {
      if (nearest >= 0) yield;
      nearest = this.placeBefore(index).offset;
      if (this.read(index, 0, memory) !== null) return;
    }
    // Damage is in the way. Only the whole segment tells its bounds.
    yield* this.look();
  }

  gapAt(index: LogIndex): Gap | undefined {
    return this.gaps.find((gap) => index >= gap.from && index <= gap.to);
  }

  inGap(index: LogIndex): boolean {
    return this.gapAt(index) !== undefined;
  }

  /** The nearest known place from which `index` can be reached. */
  private placeBefore(index: LogIndex): Place {
    const known = this.places[this.placesUpTo(index) - 1] ?? this.firstPlace();
    const { readOn } = this;
    const isNearer =
      readOn !== null && readOn.firstIndex <= index && readOn.firstIndex > known.firstIndex;
    return isNearer ? readOn : known;
  }

  /** How many places lie at or before `index`. */
  private placesUpTo(index: LogIndex): number {
    return partitionPoint(this.places, (place) => place.firstIndex <= index);
  }

  /** Right behind the head, in front of the first batch. */
  private firstPlace(): Place {
    const { firstIndex, headBytes, chainBefore } = this.head;
    return { firstIndex, offset: headBytes, chainBefore, batchEnd: headBytes };
  }
}

/** Those that the disk refuses are zeros. Throws where it refuses the head as well: it has
 *  failed. */
function readBlocks(file: DiskFile, position: number, into: Uint8Array): Uint8Array {
  const end = Math.min(position + into.length, file.size());
  let isRefused = true;
  for (let at = position; at < end;) {
    const next = Math.min(end, at - (at % BLOCK_BYTES) + BLOCK_BYTES);
    const block = into.subarray(at - position, next - position);
    try {
      file.readSync(at, block.length, block);
      isRefused = false;
    } catch {
      block.fill(0);
    }
    at = next;
  }
  if (isRefused) file.readSync(0, 1);
  return into.subarray(0, Math.max(0, end - position));
}

function withoutSessions(head: BriefHead): BriefHead {
  if (head.derived === null) return head;
  const { summary, runs, configurations } = head.derived;
  return { ...head, derived: { summary, runs, configurations } };
}

/** The index that a whole segment gives. A reader cannot walk over a gap or a lost seal: behind
 *  one there is a place of its own. What a repair wrote has no room for the gaps that it left. */
function placesOf(scan: Scan, firstIndex: LogIndex): Place[] {
  const places: Place[] = [];
  let end = 0;
  let nextIndex = firstIndex;
  for (const { head, offset, chainBefore, batchEnd } of scan.records) {
    const isBehind = offset > end + BATCH_HEAD_BYTES || head.firstIndex !== nextIndex;
    if (isBehind || offset - (places.at(-1)?.offset ?? 0) >= INDEX_EVERY_BYTES)
      places.push({ firstIndex: head.firstIndex, offset, chainBefore, batchEnd });
    end = offset + head.bytes;
    nextIndex = head.lastIndex + 1;
  }
  return places;
}

/** The records' bytes as one: a view where they lie side by side in one window, else a copy. */
function joined(found: readonly WalkedRecord[], size: number, memory: ReadMemory): Uint8Array {
  const first = found[0]?.bytes;
  const last = found.at(-1)?.bytes;
  if (first !== undefined && last?.buffer === first.buffer) {
    const bytes = last.byteOffset + last.length - first.byteOffset;
    if (bytes === size) return new Uint8Array(first.buffer, first.byteOffset, size);
  }
  const bytes = memory.take(size).subarray(0, size);
  let offset = 0;
  for (const record of found) {
    bytes.set(record.bytes, offset);
    offset += record.bytes.length;
  }
  return bytes;
}
