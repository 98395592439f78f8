/** The segments on disk: each, open or not, knows where its batches go and has a sparse index to
 *  find old records again; those that make up the log now are a list. */

import { assert } from "../../base/assert.ts";
import { buggify } from "../../base/buggify.ts";
import { placeIn } from "../../base/lists.ts";
import type { LogIndex } from "../../base/types.ts";
import { type Disk, type DiskFile, StorageDamage, toDiskError } from "../../os/disk.ts";
import {
  chainOf,
  readHead,
  RECORD_BYTES_MAX,
  recordBytesAt,
  type RecordHead,
} from "../../protocol/record.ts";
import type { LogRead } from "../types.ts";
import {
  BATCH_HEAD_BYTES,
  type BriefHead,
  briefHeadBytes,
  creationOf,
  decodeBriefHead,
  decodeSegmentHead,
  isHeaderOf,
  readBatchHead,
  type SegmentHead,
  segmentHeadBytes,
  segmentName,
} from "./segment-header.ts";
import {
  finish,
  type Gap,
  type Scan,
  scanSegment,
  STEP_BYTES,
  type Steps,
} from "./segment-scan.ts";

/** About this many bytes lie between two places that the index knows. */
const INDEX_EVERY_BYTES = 32_768;
/** The same, while the file is closed. */
const CLOSED_INDEX_EVERY_BYTES = 1_048_576;
const WINDOW_BYTES = 65_536;
/** What is read of a head at first; hardly ever is more in front of the sessions. */
const HEAD_START_BYTES = 4_096;
/** Read from the file in one step, where all of it is looked at. */
const PIECE_BYTES = 524_288;
/** What a disk loses at once. */
export const BLOCK_BYTES = 4_096;

interface Place {
  readonly firstIndex: LogIndex;
  readonly offset: number;
  readonly chainBefore: number;
  readonly batchEnd: number;
}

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
    if (typeof head === "string") throw new StorageDamage(head, this.name, 0);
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
    this.opened().cutSoon(this.endOffset);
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
      const next = walk.next(found.length === 0 ? RECORD_BYTES_MAX : bytesMax - size);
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
    return placeIn(this.places, (place) => place.firstIndex <= index);
  }

  /** Right behind the head, in front of the first batch. */
  private firstPlace(): Place {
    const { firstIndex, headBytes, chainBefore } = this.head;
    return { firstIndex, offset: headBytes, chainBefore, batchEnd: headBytes };
  }
}

/** As `DiskFile.readSync` does. */
type ReadAt = (position: number, length: number, into: Uint8Array) => Uint8Array;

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

interface WalkedRecord {
  readonly bytes: Uint8Array;
  readonly head: RecordHead;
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

/** Steps from record to record through the batches of a segment, reading the file in windows. */
class Walk {
  chain: number;
  private readonly readAt: ReadAt;
  private readonly seed: number;
  private readonly memory: ReadMemory;
  private offset: number;
  private batchEnd: number;
  private windowAt = 0;
  private window: Uint8Array = new Uint8Array(0);

  constructor(readAt: ReadAt, start: Place, seed: number, memory: ReadMemory) {
    this.readAt = readAt;
    this.seed = seed;
    this.memory = memory;
    this.offset = start.offset;
    this.batchEnd = start.batchEnd;
    this.chain = start.chainBefore;
  }

  /** The next record if it verifies and has at most `bytesMax` bytes, else null. */
  next(bytesMax: number): WalkedRecord | null {
    while (this.offset >= this.batchEnd) {
      const head = readBatchHead(
        this.load(BATCH_HEAD_BYTES),
        this.offset - this.windowAt,
        this.seed,
      );
      if (head === null || head.chainBefore !== this.chain) return null;
      this.offset += BATCH_HEAD_BYTES;
      this.batchEnd = this.offset + head.length;
    }
    let window = this.load(8);
    const size = recordBytesAt(window, this.offset - this.windowAt);
    if (size === 0 || size > Math.min(bytesMax, RECORD_BYTES_MAX)) return null;
    window = this.load(size);
    const at = this.offset - this.windowAt;
    const head = readHead(window, at);
    if (typeof head === "string" || chainOf(window, at, head.bytes, this.chain) !== head.chain)
      return null;
    this.chain = head.chain;
    this.offset += head.bytes;
    return { bytes: window.subarray(at, at + head.bytes), head };
  }

  /** Where the walk is, in front of the record with `firstIndex`. */
  place(firstIndex: LogIndex): Place {
    const { offset, chain, batchEnd } = this;
    return { firstIndex, offset, chainBefore: chain, batchEnd };
  }

  /** A window that holds the next `bytes` bytes, if the file does. What the one before holds of
   *  them is not read again. */
  private load(bytes: number): Uint8Array {
    const from = this.offset - this.windowAt;
    if (from >= 0 && from + bytes <= this.window.length) return this.window;
    const length = buggify("short read") ? bytes : Math.max(bytes, WINDOW_BYTES);
    const memory = this.memory.take(length);
    const here = from < 0 ? this.window.subarray(0, 0) : this.window.subarray(from);
    memory.set(here);
    const missing = memory.subarray(here.length, length);
    const more = this.readAt(this.offset + here.length, missing.length, missing);
    this.windowAt = this.offset;
    this.window = memory.subarray(0, here.length + more.length);
    return this.window;
  }
}

/** Kept for later, of all sizes together. */
const KEPT_BYTES_MAX = 4 << 20;

/** Memory that old records are read into, used again when the turn in which they were read is over.
 *  A follower that catches up makes its leader read the whole log, and fresh memory costs several
 *  times what reading from the page cache does: the kernel clears every page that is touched for
 *  the first time. */
export class ReadMemory {
  /** By size, a power of two. */
  readonly #free = new Map<number, Uint8Array[]>();
  #freeBytes = 0;
  /** What of this turn is kept for later. */
  #lent: Uint8Array[] = [];
  #lentBytes = 0;

  /** At least `bytes` bytes of any content, until the turn ends. */
  take(bytes: number): Uint8Array {
    let size = WINDOW_BYTES;
    while (size < bytes) size *= 2;
    const used = this.#free.get(size)?.pop();
    if (used !== undefined) this.#freeBytes -= size;
    // Not zeroed first.
    const memory = used ?? new Uint8Array(Buffer.allocUnsafeSlow(size).buffer);
    if (this.#freeBytes + this.#lentBytes + size <= KEPT_BYTES_MAX) {
      this.#lentBytes += size;
      this.#lent.push(memory);
    }
    return memory;
  }

  /** Nobody looks any more at what was read. */
  endTurn(): void {
    if (this.#lent.length === 0) return;
    for (const memory of this.#lent) {
      const alike = this.#free.get(memory.length);
      if (alike === undefined) this.#free.set(memory.length, [memory]);
      else alike.push(memory);
    }
    this.#freeBytes += this.#lentBytes;
    this.#lentBytes = 0;
    this.#lent = [];
  }
}

// ---------------------------------------------------------------------------------------------
// All of them.

/** The files of a directory that are segments by their names, oldest first. */
export function segmentNames(disk: Disk): readonly string[] {
  return disk.list().filter((name) => creationOf(name) !== null);
}

/** Files of old segments that stay open. */
const OPEN_FILES_MAX = 8;

/** Where the terms and configurations begin that the head of a segment behind `held` has to tell: a
 *  head that was written while damage hid them tells none, so the next one tells its share too. */
export function toldFrom(held: readonly SegmentFile[]): LogIndex {
  return held.findLast(({ head }) => head.derived !== null)?.firstIndex ?? 0;
}

/** The segments that make up the log now, oldest first; the last one is written to. */
export class SegmentList {
  private items: SegmentFile[];
  /** Least recently read first. */
  private readonly openOld: SegmentFile[] = [];

  constructor(segments: readonly SegmentFile[]) {
    this.items = [...segments];
  }

  get all(): readonly SegmentFile[] {
    return this.items;
  }

  get first(): SegmentFile {
    const first = this.items[0];
    assert(first !== undefined, "the log has no segments");
    return first;
  }

  get current(): SegmentFile {
    const current = this.items.at(-1);
    assert(current !== undefined, "the log has no segments");
    return current;
  }

  /** The one that holds `index`, if the log does. */
  of(index: LogIndex): SegmentFile | undefined {
    return this.items[placeIn(this.items, ({ firstIndex }) => firstIndex <= index) - 1];
  }

  /** Makes `segment` the one in use; gives back those that it replaces, to be deleted once it is
   *  durable. */
  enter(segment: SegmentFile): readonly SegmentFile[] {
    const isGone = (old: SegmentFile): boolean => {
      return old.firstIndex >= segment.firstIndex || segment.head.previous === 0;
    };
    const gone = this.items.filter(isGone);
    this.items = this.items.filter((old) => !isGone(old));
    const last = this.items.at(-1);
    last?.endBefore(segment.firstIndex, segment.head.chainBefore);
    if (last !== undefined) this.read(last);
    this.items.push(segment);
    return gone;
  }

  /** One is written anew, under its name. */
  renew(old: SegmentFile, head: BriefHead, bytes: number): SegmentFile {
    old.close();
    const renewed = old.renewed(head, bytes);
    this.items = this.items.map((segment) => (segment === old ? renewed : segment));
    return renewed;
  }

  /** Takes out those in front of the one that the log begins with, to be deleted. */
  trim(logStart: LogIndex): readonly SegmentFile[] {
    return this.items.splice(
      0,
      placeIn(this.items, ({ firstIndex }) => firstIndex < logStart),
    );
  }

  /** Notes that a segment was read: few files stay open, the others are opened again when somebody
   *  reads them. */
  read(segment: SegmentFile): void {
    const at = this.openOld.indexOf(segment);
    if (at >= 0) this.openOld.splice(at, 1);
    this.openOld.push(segment);
    if (this.openOld.length <= OPEN_FILES_MAX) return;
    const oldest = this.openOld.shift();
    if (oldest !== this.current) oldest?.close();
  }

  close(): void {
    for (const segment of this.items) segment.close();
  }
}
