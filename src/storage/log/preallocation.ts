/**
 * Prepares the next segment file in the background, so that the writer can switch to it without
 * delay.
 *
 * The file is filled with zeros, synced and given its final name before it is needed. A full disk
 * is therefore detected here, before any entry is at risk. The disk also counts as full if the new
 * file would leave too little free space.
 */

import type { MonotonicMs } from "../../base/types.ts";
import {
  type Disk,
  type DiskError,
  type DiskFile,
  isDiskFull,
  toDiskError,
} from "../../base/os/disk.ts";
import { preparingName, segmentName } from "./file-names.ts";

/** The number of zero bytes per write. Each write is followed by a sync. */
const CHUNK_BYTES = 262_144;
/**
 * The larger write size that is used if preallocation has fallen behind the log. It needs fewer
 * syncs.
 */
const LATE_CHUNK_BYTES = 2_097_152;
const ZEROS = new Uint8Array(LATE_CHUNK_BYTES);
/** The pause between two writes of zeros. It leaves the disk free for the log's own syncs. */
const CHUNK_PAUSE_MS = 4;
/**
 * The lead that the preparation of the next log file tries to keep over the use of the current one.
 * With 0.25, the next file should be 75% filled with zeros when the current one is half full.
 */
const LEAD_FRACTION = 0.25;
/** The delay before preallocation is tried again on a full disk. */
const DISK_FULL_RETRY_MS = 1_000;

/** A segment file that contains only zeros. */
export interface PreparedSegment {
  readonly segmentNumber: number;
  readonly bytes: number;
  readonly file: DiskFile;
}

interface PreallocatorEvents {
  /** Reports whether the log may use `bytes` more bytes of disk space. */
  readonly canAllocate: (bytes: number) => boolean;
  /** Called when a segment file becomes ready or the disk turns out to be full. */
  readonly onChange: () => void;
  readonly onFatal: (error: DiskError) => void;
}

/** Prepares at most one segment file ahead of the active segment. */
export class Preallocator {
  /** Whether preallocation has failed for lack of space and has not succeeded since. */
  isDiskFull = false;
  private readonly disk: Disk;
  private readonly events: PreallocatorEvents;
  private nextSegmentNumber: number;
  private ready: PreparedSegment | null;
  private preparing: PreparedSegment | null = null;
  private filledBytes = 0;
  /**
   * The current pause before the next write of zeros or the next attempt on a full disk. `untilMs`
   * is null until the next `tick` supplies the time.
   */
  private pause: { readonly ms: number; untilMs: MonotonicMs | null } | null = null;
  /** The fraction of the active segment that holds data, from 0 to 1. */
  private usedFraction = 0;
  private wantedBytes = 0;
  private isClosed = false;

  /**
   * Creates a preallocator, which is idle until `request` is called.
   *
   * @param nextSegmentNumber - A number higher than that of any segment in use, and of `ready`.
   * @param ready - An unused segment file from before the restart, if there is one.
   */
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

  /** Whether a prepared file is available to `take`. */
  get isReady(): boolean {
    return this.ready !== null;
  }

  /**
   * Starts to prepare a file of `bytes` bytes, unless a file is ready or in preparation.
   *
   * @param usedFraction - The fraction of the active segment that holds data. It determines the
   *   pace.
   */
  request(bytes: number, usedFraction: number): void {
    this.wantedBytes = bytes;
    this.usedFraction = usedFraction;
    if (this.pause !== null && this.preparing !== null && this.isLate(this.preparing))
      this.resume();
    if (this.ready !== null || this.preparing !== null || this.isDiskFull || this.isClosed) return;
    this.begin();
  }

  /**
   * Returns the prepared file, or null if none is ready or the file is smaller than `bytes`.
   *
   * A file that is too small is deleted, and its replacement reuses the segment number. Recovery
   * would take a skipped number as proof of a lost segment.
   */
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

  /** Continues the preallocation if the current pause has ended. */
  tick(nowMs: MonotonicMs): void {
    if (this.pause === null || this.isClosed) return;
    this.pause.untilMs ??= nowMs + this.pause.ms;
    if (nowMs >= this.pause.untilMs) this.resume();
  }

  /** Returns the time at which `tick` must be called next, or Infinity if nothing is scheduled. */
  nextDeadlineMs(): MonotonicMs {
    return this.pause === null ? Number.POSITIVE_INFINITY : (this.pause.untilMs ?? 0);
  }

  /** Stops the preallocation and closes the files. */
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
      this.preparing = { segmentNumber, bytes: this.wantedBytes, file };
      this.filledBytes = 0;
      this.fill(this.preparing);
    });
  }

  /**
   * Writes the next chunk of zeros asynchronously, so that the log can take entries in the
   * meantime.
   */
  private fill(segment: PreparedSegment): void {
    const isOvertaken = this.filledBytes / segment.bytes < this.usedFraction;
    // Under heavy load, reserve the space without writing zeros, so that the disk does not write
    // every block twice. Do this only when behind, because syncs are slower in space that was never
    // written.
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

  /** Reports whether the active segment may fill up before the new file is ready. */
  private isLate({ bytes }: PreparedSegment): boolean {
    return this.filledBytes / bytes < this.usedFraction + LEAD_FRACTION;
  }

  /**
   * Gives the zero-filled file its final name, and marks it as ready once the directory is synced.
   */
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

/**
 * Creates a zero-filled segment file under its temporary name, and blocks until the zeros are
 * written. Recovery and the creation of a log use this function.
 *
 * @throws {DiskFailure} If the disk is full or fails.
 */
export function preallocateSync(disk: Disk, segmentNumber: number, bytes: number): PreparedSegment {
  // An interrupted preallocation may have left a larger file.
  if (disk.exists(preparingName(segmentNumber))) disk.remove(preparingName(segmentNumber));
  const file = disk.open(preparingName(segmentNumber), true);
  for (let from = 0; from < bytes; from += CHUNK_BYTES) {
    file.writeSync(from, ZEROS.subarray(0, Math.min(CHUNK_BYTES, bytes - from)));
  }
  return { segmentNumber, bytes, file };
}

/**
 * Gives a file from `preallocateSync` its final name. The caller must first sync the header and the
 * first batch, because recovery takes a blank segment file as proof that the previous segment was
 * durable.
 *
 * @throws {DiskFailure} If the disk fails.
 */
export function publishSync(disk: Disk, { segmentNumber, file }: PreparedSegment): DiskFile {
  file.close();
  disk.rename(preparingName(segmentNumber), segmentName(segmentNumber));
  disk.syncDirectory();
  return disk.open(segmentName(segmentNumber), false);
}
