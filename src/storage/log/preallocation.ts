/** Keeps the next segment ready: zero-filled, synced and named in the directory before it is
 *  needed, so that changing to it costs nothing. A full disk shows here, long before an entry is at
 *  risk, and one that would leave too little for others counts as full. */

import type { MonotonicMs } from "../../base/types.ts";
import {
  type Disk,
  type DiskError,
  type DiskFile,
  isDiskFull,
  toDiskError,
} from "../../os/disk.ts";
import { preparingName, segmentName } from "./file-names.ts";

const CHUNK_BYTES = 262_144;
/** The same where writing has overtaken filling, and the room cannot be had without zeros: each
 *  chunk costs a sync. */
const LATE_CHUNK_BYTES = 2_097_152;
const ZEROS = new Uint8Array(LATE_CHUNK_BYTES);
/** Between two chunks, while there is time: the log's flushes wait for the disk behind each. */
const CHUNK_PAUSE_MS = 4;
/** Of a segment: so far filling stays ahead of what is used of the one before. */
const LEAD_FRACTION = 0.25;
/** How long to wait before trying again on a full disk. */
const DISK_FULL_RETRY_MS = 1_000;

export interface PreparedSegment {
  readonly segmentNumber: number;
  readonly bytes: number;
  readonly file: DiskFile;
}

interface PreallocatorEvents {
  /** Whether so many bytes may be taken from the disk now. */
  readonly canAllocate: (bytes: number) => boolean;
  /** A segment is ready, or the disk is full: look again. */
  readonly onChange: () => void;
  readonly onFatal: (error: DiskError) => void;
}

export class Preallocator {
  /** True while the disk is full. */
  isDiskFull = false;
  private readonly disk: Disk;
  private readonly events: PreallocatorEvents;
  private nextSegmentNumber: number;
  private ready: PreparedSegment | null;
  private preparing: PreparedSegment | null = null;
  private filledBytes = 0;
  /** Before filling goes on, or a full disk is tried again; `untilMs` is null until the next tick
   *  has said what time it is. */
  private pause: { readonly ms: number; untilMs: MonotonicMs | null } | null = null;
  /** How much of the segment in use is used, 0 to 1. */
  private usedFraction = 0;
  private wantedBytes = 0;
  private isClosed = false;

  /** `ready`: one left by the process before; `nextSegmentNumber`: the number after every one in use or
   *  ready. */
  constructor(
    disk: Disk,
    nextSegmentNumber: number,
    ready: PreparedSegment | null,
    events: PreallocatorEvents,
  ) {
    this.disk = disk;
    this.nextSegmentNumber = nextSegmentNumber;
    this.ready = ready;
    this.events = events;
  }

  get isReady(): boolean {
    return this.ready !== null;
  }

  /** Starts preparing one of at least `bytes`, unless one is ready or under way. `usedFraction`: of
   *  the segment in use, 0 to 1; what is prepared is kept ahead of it. */
  request(bytes: number, usedFraction: number): void {
    this.wantedBytes = bytes;
    this.usedFraction = usedFraction;
    if (this.pause !== null && this.preparing !== null && this.isLate(this.preparing))
      this.resume();
    if (this.ready !== null || this.preparing !== null || this.isDiskFull || this.isClosed) return;
    this.begin();
  }

  /** The ready segment if it has room for `bytes`; one that is too small is replaced by a larger
   *  one under the same number: a gap in front of a ready segment would mean that a used one was
   *  lost. */
  take(bytes: number): PreparedSegment | null {
    const ready = this.ready;
    if (ready === null) return null;
    this.ready = null;
    if (ready.bytes >= bytes) return ready;
    ready.file.close();
    this.disk.remove(segmentName(ready.segmentNumber));
    this.nextSegmentNumber = ready.segmentNumber;
    return null;
  }

  tick(nowMs: MonotonicMs): void {
    if (this.pause === null || this.isClosed) return;
    this.pause.untilMs ??= nowMs + this.pause.ms;
    if (nowMs >= this.pause.untilMs) this.resume();
  }

  nextDeadlineMs(): MonotonicMs {
    return this.pause === null ? Number.POSITIVE_INFINITY : (this.pause.untilMs ?? 0);
  }

  close(): void {
    this.isClosed = true;
    this.ready?.file.close();
    this.preparing?.file.close();
  }

  private resume(): void {
    const { preparing } = this;
    this.pause = null;
    if (preparing === null) this.begin();
    else this.catchDiskError(null, () => this.fill(preparing));
  }

  private begin(): void {
    if (!this.events.canAllocate(this.wantedBytes)) return this.waitForSpace();
    this.catchDiskError(null, () => {
      const segmentNumber = this.nextSegmentNumber;
      const file = this.disk.open(preparingName(segmentNumber), true);
      this.preparing = { segmentNumber: segmentNumber, bytes: this.wantedBytes, file };
      this.filledBytes = 0;
      this.fill(this.preparing);
    });
  }

  /** Writes zeros a chunk at a time, off the loop: entries go on meanwhile. */
  private fill(segment: PreparedSegment): void {
    const isOvertaken = this.filledBytes / segment.bytes < this.usedFraction;
    // The disk need not write everything twice when it has the most to do. A sync takes longer
    // where no zeros were written, so only then.
    if (isOvertaken && this.usedFraction > LEAD_FRACTION && segment.file.allocate(segment.bytes))
      this.filledBytes = segment.bytes;
    const from = this.filledBytes;
    const to = Math.min(from + (isOvertaken ? LATE_CHUNK_BYTES : CHUNK_BYTES), segment.bytes);
    segment.file.writeDurablyAsync(from, ZEROS.subarray(0, to - from), (error) => {
      this.catchDiskError(error, () => {
        this.filledBytes = to;
        if (to >= segment.bytes) this.publish(segment);
        else if (this.isLate(segment)) this.fill(segment);
        else this.pause = { ms: CHUNK_PAUSE_MS, untilMs: null };
      });
    });
  }

  /** True when the segment in use may be full before this one is ready. */
  private isLate({ bytes }: PreparedSegment): boolean {
    return this.filledBytes / bytes < this.usedFraction + LEAD_FRACTION;
  }

  private publish(segment: PreparedSegment): void {
    this.disk.rename(preparingName(segment.segmentNumber), segmentName(segment.segmentNumber));
    this.disk.syncDirectoryAsync((error) => {
      this.catchDiskError(error, () => {
        this.nextSegmentNumber = segment.segmentNumber + 1;
        this.ready = segment;
        this.preparing = null;
        this.isDiskFull = false;
        this.events.onChange();
      });
    });
  }

  private catchDiskError(error: DiskError | null, action: () => void): void {
    if (this.isClosed) return;
    try {
      if (error !== null) throw toDiskError(error, "segment");
      action();
    } catch (thrown) {
      this.handleError(toDiskError(thrown, "segment"));
    }
  }

  private handleError(error: DiskError): void {
    if (!isDiskFull(error)) {
      this.events.onFatal(error);
      return;
    }
    this.preparing?.file.close();
    this.preparing = null;
    const name = preparingName(this.nextSegmentNumber);
    if (this.disk.exists(name)) this.disk.remove(name);
    this.waitForSpace();
  }

  private waitForSpace(): void {
    this.isDiskFull = true;
    this.pause = { ms: DISK_FULL_RETRY_MS, untilMs: null };
    this.events.onChange();
  }
}

/** A segment full of zeros that has no name yet, blocking: the first one of a directory and the one
 *  that recovery begins. Throws DiskError. */
export function preallocateSync(disk: Disk, segmentNumber: number, bytes: number): PreparedSegment {
  const file = disk.open(preparingName(segmentNumber), true);
  for (let from = 0; from < bytes; from += CHUNK_BYTES) {
    file.writeSync(from, ZEROS.subarray(0, Math.min(CHUNK_BYTES, bytes - from)));
  }
  return { segmentNumber: segmentNumber, bytes, file };
}

/** Names what `preallocateSync` made, after its head and first batch were written and synced: a segment
 *  that is there and empty says that the one before it was begun for good. Throws DiskError. */
export function publishSync(
  disk: Disk,
  { segmentNumber: segmentNumber, file }: PreparedSegment,
): DiskFile {
  file.close();
  disk.rename(preparingName(segmentNumber), segmentName(segmentNumber));
  disk.syncDirectory();
  return disk.open(segmentName(segmentNumber), false);
}
