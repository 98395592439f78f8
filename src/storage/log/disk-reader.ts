/**
 * Reads records from the segment files without blocking the event loop for long.
 *
 * A segment has only a sparse in-memory index, so the requested record can be megabytes away from
 * the nearest known position. In that case the read returns null and starts a seek, which advances
 * by one step per event loop iteration. The caller repeats the read later. If a seek runs into
 * corruption, it scans the whole segment to find the bounds of the corrupt range.
 */

import type { LogIndex } from "../../base/types.ts";
import { type DiskError, toDiskError } from "../../base/os/disk.ts";
import type { StateSnapshot } from "../state/replicated-state.ts";
import type { LogRead } from "../types.ts";
import { ReadBufferPool } from "./read-buffers.ts";
import type { SegmentFile } from "./segment-file.ts";
import type { SegmentList } from "./segment-list.ts";
import type { Steps } from "../../base/steps.ts";

interface Seek {
  readonly segment: SegmentFile;
  readonly steps: Steps<unknown>;
  readonly onDone: () => void;
}

/** Reads records from the segments of one log, with at most one seek in progress. */
export class DiskReader {
  /**
   * Whether any segment may have a corrupt range. The reader sets this flag after every seek,
   * because only a seek can discover corruption. `SegmentRepair` clears the flag.
   */
  mayHaveCorruption = true;
  private readonly segments: SegmentList;
  private readonly maxReadBytes: number;
  private readonly onFatal: (error: DiskError) => void;
  private readonly buffers = new ReadBufferPool();
  private seek: Seek | null = null;

  constructor(segments: SegmentList, maxReadBytes: number, onFatal: (error: DiskError) => void) {
    this.segments = segments;
    this.maxReadBytes = maxReadBytes;
    this.onFatal = onFatal;
  }

  /** Whether a seek or a scan is in progress, so that the owner must keep calling `step`. */
  get isSeeking(): boolean {
    return this.seek !== null;
  }

  /**
   * Reads and verifies complete records, starting with the record that contains `index`.
   *
   * @returns Null if the record is corrupt or not on disk, or if a seek must finish first.
   */
  read(index: LogIndex, maxBytes: number): LogRead | null {
    const segment = this.segments.containing(index);
    if (segment === undefined) return null;
    const limit = Math.min(maxBytes, this.maxReadBytes);
    const read = (): LogRead | null => segment.read(index, limit, this.buffers);
    const records = this.catchDiskError(segment, read);
    if (records !== null || segment.isCorruptAt(index)) return records;
    const wasSeeking = this.seek !== null;
    this.seek ??= { segment, steps: segment.seek(index, this.buffers), onDone: () => {} };
    this.step();
    if (this.seek !== null) return null;
    // If the seek that just finished was for another record, start over to seek this record.
    return wasSeeking ? this.read(index, maxBytes) : this.catchDiskError(segment, read);
  }

  /** Reads the state snapshot in a segment's header. Returns null if there is none to read. */
  readStateSnapshot(segment: SegmentFile): StateSnapshot | null {
    return this.catchDiskError(segment, () => segment.readFullHeader().snapshot);
  }

  /** Verifies a whole segment in the background and then calls `onDone`. Cancels any seek. */
  rescan(segment: SegmentFile, onDone: () => void): void {
    this.seek = { segment, steps: segment.scanInSteps(), onDone };
    this.step();
  }

  /** Abandons the seek or scan that is in progress, if any. */
  cancelSeek(): void {
    this.seek = null;
  }

  /** Advances the seek or scan that is in progress by one step. */
  step(): void {
    const { seek } = this;
    if (seek === null) return;
    // If the segment was replaced during the seek, its file no longer exists.
    const isInLog = this.segments.all.includes(seek.segment);
    const step = isInLog ? this.catchDiskError(seek.segment, () => seek.steps.next()) : null;
    if (step?.done === false) return;
    this.seek = null;
    this.mayHaveCorruption = true;
    if (step !== null) seek.onDone();
  }

  /** Makes the buffers of all earlier reads available for reuse. */
  releaseBuffers(): void {
    this.buffers.releaseAll();
  }

  /** Runs `action`. If the disk fails, reports a fatal error and returns null. */
  private catchDiskError<T>(segment: SegmentFile, action: () => T): T | null {
    try {
      return action();
    } catch (thrown) {
      this.onFatal(toDiskError(thrown, segment.name));
      return null;
    } finally {
      this.segments.markRead(segment);
    }
  }
}
