/**
 * Writes appended records to the segment files and syncs them.
 *
 * One flush runs at a time. It writes one batch, waits for the sync, and repeats this until all its
 * records are durable. The writer never overwrites records. To truncate the log, trim it or install
 * a snapshot, the writer starts a new segment whose header describes the change.
 *
 * When the log becomes idle, the writer appends a sync marker, which is an empty batch. The marker
 * proves to recovery that the previous batch was synced.
 */

import { assert } from "../../base/assert.ts";
import { buggify } from "../../base/buggify.ts";
import { Histogram, LATENCY_BOUNDS_MS } from "../../base/histogram.ts";
import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import { type DiskError, type DiskFile, toDiskError } from "../../base/os/disk.ts";
import type { WriteId } from "../../raft/types.ts";
import type { DiskLogOptions, SpacePurpose } from "../types.ts";
import { BATCH_HEADER_BYTES, batchSeed, encodeBatchHeader } from "./batch-header.ts";
import type { CachedRecords, LogCache } from "./cache.ts";
import { removeHeaderCopy } from "./header-copies.ts";
import { Preallocator, type PreparedSegment } from "./preallocation.ts";
import { SegmentFile } from "./segment-file.ts";
import { encodeSegmentHeader, type SegmentHeader } from "./segment-header.ts";
import { type SegmentList, historyStart } from "./segment-list.ts";

/**
 * The idle time after which the writer appends an empty batch as proof that the last batch was
 * synced.
 */
const SYNC_MARKER_DELAY_MS = 100;

/**
 * The size limit of a batch, because writing a batch blocks the event loop. A larger backlog is
 * split into several batches.
 */
const MAX_BATCH_BYTES = 4_194_304;
/**
 * The size up to which a batch's header and records are copied into one buffer to save system
 * calls.
 */
const MAX_COALESCED_BYTES = 16_384;

/**
 * The ratio of the log's size to the next segment's size. It keeps the preallocated space small
 * relative to the log.
 */
const LOG_TO_SEGMENT_RATIO = 8;
/** The desired minimum ratio of a segment's size to the size of its header. */
const SEGMENT_TO_HEADER_RATIO = 8;

/** The options of a log, together with the position at which the writer continues. */
export interface WriterStart extends DiskLogOptions {
  /** An unused, preallocated segment file from before the restart, if there is one. */
  readonly prepared: PreparedSegment | null;
  readonly nextSegmentNumber: number;
  readonly nextBatch: number;
  /** Whether the last batch on disk is a sync marker (an empty batch). */
  readonly endsWithSyncMarker: boolean;
  readonly lastIndex: LogIndex;
  readonly lastChecksum: number;
}

/**
 * The callbacks through which the writer reads the log's records and state, and reports its
 * progress.
 */
export interface WriterSource {
  /** Returns the cache, which holds every record that is not durable yet. */
  cache(): LogCache;
  baseIndex(): LogIndex;
  commitIndex(): LogIndex;
  /** See `ReplicatedState.lastEssentialIndex`. */
  lastEssentialIndex(): LogIndex;
  /** Returns the snapshot and the preceding term for a new segment that starts at `firstIndex`. */
  stateBefore(firstIndex: LogIndex, from: LogIndex): Pick<SegmentHeader, "snapshot" | "termBefore">;
  /**
   * Called when the header of a new active segment is durable and the obsolete segments are
   * deleted.
   */
  onSegmentDurable(): void;
  /** Called when the entries up to `index` are durable. */
  onSynced(index: LogIndex): void;
}

/** One call of `flush` that has not completed yet. */
interface FlushJob {
  lastIndex: LogIndex;
  /** Whether this flush must write an installed snapshot before it can complete. */
  includesSnapshot: boolean;
  readonly id: WriteId;
  readonly onDurable: (id: WriteId) => void;
}

/** A batch that has been written and whose sync has not returned yet. */
interface InflightWrite {
  lastIndex: LogIndex;
  readonly isSyncMarker: boolean;
  readonly startsSegment: boolean;
}

/** Makes the records of one log durable, with at most one sync in flight. */
export class LogWriter {
  /** The durations of the syncs, in milliseconds. */
  readonly syncLatency = new Histogram(LATENCY_BOUNDS_MS);
  /** The last index that has been written to a file, though not necessarily synced. */
  writtenIndex: LogIndex;
  /** The total size of the records that have been written since the log was opened. */
  writtenBytes = 0;
  /** Whether a snapshot has been installed in memory but not yet written. */
  isInstalling = false;
  /**
   * Whether a second snapshot replaced the one that the current flush was to write. That flush does
   * not report the second snapshot as durable, so another flush must follow even if it has nothing
   * to write.
   */
  private needsExtraFlush = false;
  /** Whether the log has been closed or the disk has failed. */
  isStopped = false;
  private readonly options: WriterStart;
  private readonly source: WriterSource;
  private readonly segments: SegmentList;
  private readonly preallocator: Preallocator;
  /** The obsolete segments, which are deleted once the new active segment is durable. */
  private replaced: SegmentFile[] = [];
  private writtenChecksum: number;
  /** Whether the next batch must start a new segment, because of a truncation or a snapshot. */
  private mustStartSegment = false;
  /** The first readable index that the next segment header will record. */
  private firstReadableIndex: LogIndex;
  /**
   * Whether a new segment must be started to record a trim, even if there are no records to write.
   */
  private isLogStartPending = false;
  /** The first index that stays on disk even if it is trimmed, or Infinity. */
  private pinnedIndex: LogIndex = Infinity;
  /** The last index of the segments that a pin has kept before the restart, or Infinity. */
  private leftoverIndex: LogIndex;
  private job: FlushJob | null = null;
  private inflight: InflightWrite | null = null;
  private isStepping = false;
  private nextBatch: number;
  private nextSegmentBytes: number;
  /** Whether the last written batch is a sync marker (an empty batch). */
  private endsWithSyncMarker: boolean;
  private syncMarkerDueMs: MonotonicMs;
  private lastTickMs: MonotonicMs;

  constructor(options: WriterStart, segments: SegmentList, source: WriterSource) {
    this.options = options;
    this.source = source;
    this.segments = segments;
    this.writtenIndex = options.lastIndex;
    this.writtenChecksum = options.lastChecksum;
    this.firstReadableIndex = segments.active.header.firstReadableIndex;
    const start = lastPossibleStart(segments.all.slice(1), this.firstReadableIndex);
    this.leftoverIndex = start === undefined ? Infinity : start.firstIndex - 1;
    this.nextBatch = options.nextBatch;
    this.nextSegmentBytes = this.computeNextSegmentBytes();
    this.lastTickMs = options.nowMs;
    this.endsWithSyncMarker = options.endsWithSyncMarker;
    this.syncMarkerDueMs = options.endsWithSyncMarker
      ? Number.POSITIVE_INFINITY
      : options.nowMs + SYNC_MARKER_DELAY_MS;
    const events = {
      canAllocate: (bytes: number) => {
        assert(
          !this.isWritingHeader,
          "a segment file was prepared before the previous one was durable",
        );
        return options.canAllocate?.(bytes, this.spacePurpose) ?? true;
      },
      onChange: () => this.step(),
      onFatal: (error: DiskError) => this.fail(error),
    };
    const { disk, nextSegmentNumber, prepared } = options;
    this.preallocator = new Preallocator(disk, nextSegmentNumber, prepared, events);
    this.preallocator.request(this.nextSegmentBytes, 0);
  }

  /** Whether a flush is in progress. */
  get isFlushing(): boolean {
    return this.job !== null;
  }

  /** Whether the header of the active segment is not durable yet. */
  get isWritingHeader(): boolean {
    return this.inflight?.startsSegment === true;
  }

  /**
   * Whether the log can take new client entries. False if the disk is full or the writer has
   * stopped.
   */
  get acceptsEntries(): boolean {
    return !this.preallocator.isDiskFull && !this.isStopped;
  }

  private get spacePurpose(): SpacePurpose {
    if (this.isInstalling || this.isLogStartPending) return "deletion";
    return this.source.lastEssentialIndex() > this.writtenIndex ? "internal" : "entries";
  }

  /**
   * Starts to write and sync the entries up to `lastIndex`. See `DiskLog.flush`.
   *
   * @returns False if there is nothing to write or another flush is in progress.
   */
  flush(lastIndex: LogIndex, onStart: () => WriteId, onDurable: (id: WriteId) => void): boolean {
    if (this.isStopped || this.job !== null) return false;
    if (this.writtenIndex >= lastIndex && !this.isInstalling && !this.needsExtraFlush) return false;
    this.needsExtraFlush = false;
    this.job = { lastIndex, includesSnapshot: this.isInstalling, id: onStart(), onDurable };
    this.step();
    return true;
  }

  /**
   * Discards the entries from `index` on. If any of them has been written, the next batch starts a
   * new segment that overrides them.
   */
  truncate(index: LogIndex, lastChecksum: number): void {
    this.limitPendingWrites(index - 1);
    if (index > this.writtenIndex) return;
    if (index - 1 > this.source.baseIndex())
      this.segments.containing(index - 1)?.endBefore(index, lastChecksum);
    this.writtenIndex = index - 1;
    this.writtenChecksum = lastChecksum;
    this.mustStartSegment = true;
  }

  /**
   * Trims the entries before `firstReadableIndex`, which must be committed and durable. The trim
   * takes effect when the header of the next segment is durable.
   */
  trim(firstReadableIndex: LogIndex): void {
    if (firstReadableIndex <= this.firstReadableIndex) return;
    this.firstReadableIndex = firstReadableIndex;
    this.persistLogStart();
  }

  /** Keeps the entries from `index` on stored, and deletes any that only an earlier pin kept. */
  pin(index: LogIndex): void {
    const hasKeptEntries = this.pinnedIndex < Math.min(index, this.firstReadableIndex);
    this.pinnedIndex = index;
    if (hasKeptEntries) this.persistLogStart();
  }

  /**
   * Deletes the segments that a pin has kept before the restart, once they are known to be
   * committed. That must not wait until the active segment fills up, because the disk may be full.
   */
  handleCommit(commitIndex: LogIndex): void {
    if (commitIndex < this.leftoverIndex) return;
    this.leftoverIndex = Infinity;
    this.persistLogStart();
  }

  /**
   * Reports whether a repair may replace the file of `segment`, and starts a new active segment if
   * that is needed first. A repair must wait while the segment is active or a truncation is not
   * durable, because recovery could otherwise continue the log in or after the wrong data.
   */
  ensureClosed(segment: SegmentFile): boolean {
    const isLast = (): boolean => segment === this.segments.active || this.mustStartSegment;
    if (isLast()) this.persistLogStart();
    return !isLast() && this.inflight?.startsSegment !== true;
  }

  /**
   * Reports whether the disk has space for a second copy of a segment, which a repair needs
   * temporarily.
   */
  hasSpaceToRepair({ endOffset }: SegmentFile): boolean {
    return this.options.canAllocate?.(endOffset, "internal") ?? true;
  }

  /**
   * Starts a new segment as soon as possible, so that its header records the current start of the
   * log.
   */
  persistLogStart(): void {
    this.isLogStartPending = true;
    this.step();
  }

  /**
   * Resets the writer after a snapshot up to `baseIndex` was installed. The next segment replaces
   * all others.
   */
  install(baseIndex: LogIndex, baseChecksum: number): void {
    this.needsExtraFlush ||= this.job?.includesSnapshot === true;
    this.limitPendingWrites(baseIndex);
    this.firstReadableIndex = Math.max(this.firstReadableIndex, baseIndex + 1);
    this.writtenIndex = baseIndex;
    this.writtenChecksum = baseChecksum;
    this.mustStartSegment = true;
    this.isInstalling = true;
  }

  /**
   * Keeps the current flush and the current sync from reporting entries after `lastIndex` as
   * durable.
   */
  private limitPendingWrites(lastIndex: LogIndex): void {
    if (this.job !== null) this.job.lastIndex = Math.min(this.job.lastIndex, lastIndex);
    if (this.inflight !== null)
      this.inflight.lastIndex = Math.min(this.inflight.lastIndex, lastIndex);
  }

  /**
   * Writes the next batch or completes the flush, unless a sync is in flight. Runs again whenever a
   * sync returns or a preallocated segment becomes ready.
   */
  private step(): void {
    if (this.isStepping) return;
    this.isStepping = true;
    try {
      while (this.inflight === null && !this.isStopped) {
        const { job } = this;
        // Write an installed snapshot only within a flush, because the flush reports that the
        // snapshot is durable.
        if (job === null && (!this.isLogStartPending || this.isInstalling)) break;
        if (job !== null && this.writtenIndex >= job.lastIndex && !job.includesSnapshot)
          this.finishJob(job);
        else if (!this.writeBatch(job?.lastIndex ?? this.writtenIndex)) break;
      }
    } catch (thrown) {
      this.fail(toDiskError(thrown, "log"));
    } finally {
      this.isStepping = false;
    }
  }

  private finishJob(job: FlushJob): void {
    this.job = null;
    this.isStepping = false;
    job.onDurable(job.id);
    this.isStepping = true;
  }

  /**
   * Writes one batch of the records up to `lastIndex`. Returns false if the writer must wait for a
   * new segment.
   */
  private writeBatch(lastIndex: LogIndex): boolean {
    const { active } = this.segments;
    const freeBytes = active.header.segmentBytes - active.endOffset - 2 * BATCH_HEADER_BYTES;
    const isSmall = buggify("small batch");
    const maxBytes = isSmall
      ? this.source.cache().recordBytes(this.writtenIndex + 1)
      : MAX_BATCH_BYTES;
    const capacity = Math.min(freeBytes, maxBytes);
    // Switch segments for a trim only if the next file is ready. On a full disk that can take long,
    // and the records that fit in the active segment should not wait.
    const canRecordTrim = this.isLogStartPending && this.preallocator.isReady;
    const records =
      this.mustStartSegment || canRecordTrim || buggify("early segment")
        ? null
        : this.source.cache().collect(this.writtenIndex + 1, lastIndex, capacity);
    if (records !== null) {
      this.writeAndSync(active, records, null);
      return true;
    }
    return this.startSegment(lastIndex);
  }

  /**
   * Writes the header and the first batch of a new segment. Returns false if no preallocated file
   * is ready.
   */
  private startSegment(lastIndex: LogIndex): boolean {
    const { source, options } = this;
    const firstIndex = this.writtenIndex + 1;
    const earlier = this.isInstalling
      ? []
      : this.segments.all.filter((old) => old.firstIndex < firstIndex);
    // The header of the first segment serves as the snapshot, so it must describe only committed
    // entries. That holds for any segment that starts at or before `firstReadableIndex`. After a
    // restart, the node must first learn again that the entries which a pin has kept are committed.
    const firstNeeded = Math.min(
      this.firstReadableIndex,
      this.pinnedIndex,
      source.commitIndex() + 1,
    );
    const oldestRetained = lastPossibleStart(earlier, firstNeeded);
    const fields = {
      segmentBytes: 0,
      segmentNumber: 0,
      logId: options.logId,
      firstIndex,
      checksumBefore: this.writtenChecksum,
      firstBatch: this.nextBatch,
      firstStoredIndex: oldestRetained?.firstIndex ?? source.baseIndex() + 1,
      firstReadableIndex: this.firstReadableIndex,
      previousSegment: earlier.at(-1)?.header.segmentNumber ?? 0,
      ...source.stateBefore(firstIndex, historyStart(earlier)),
    };
    const headerBytes = encodeSegmentHeader(fields).length;
    const minBytes = headerBytes + 2 * BATCH_HEADER_BYTES + source.cache().recordBytes(firstIndex);
    const prepared = this.preallocator.take(minBytes);
    if (prepared === null) {
      const bytes =
        this.spacePurpose === "entries" ? this.nextSegmentBytes : options.limits.minSegmentBytes;
      this.preallocator.request(Math.max(bytes, minBytes), 1);
      return false;
    }
    const { segmentNumber, bytes: segmentBytes } = prepared;
    const header: SegmentHeader = {
      ...fields,
      segmentBytes,
      segmentNumber,
      headerBytes,
    };
    const seed = batchSeed(options.logId, options.incarnation, segmentNumber);
    const segment = new SegmentFile(options.disk, header, seed, prepared.file);
    this.mustStartSegment = false;
    this.isLogStartPending = false;
    this.replaced.push(...this.segments.activate(segment));
    this.nextSegmentBytes = this.computeNextSegmentBytes();
    const capacity = Math.min(segmentBytes - headerBytes - 2 * BATCH_HEADER_BYTES, MAX_BATCH_BYTES);
    this.writeAndSync(
      segment,
      source.cache().collect(firstIndex, lastIndex, capacity),
      encodeSegmentHeader(header),
    );
    return true;
  }

  private computeNextSegmentBytes(): number {
    const { minSegmentBytes, maxSegmentBytes } = this.options.limits;
    const { all, active } = this.segments;
    const logBytes = all.reduce((sum, { endOffset }) => sum + endOffset, 0);
    const wanted = Math.max(
      logBytes / LOG_TO_SEGMENT_RATIO,
      active.header.headerBytes * SEGMENT_TO_HEADER_RATIO,
    );
    const rounded = Math.floor(wanted / minSegmentBytes) * minSegmentBytes;
    return Math.min(Math.max(rounded, minSegmentBytes), maxSegmentBytes);
  }

  private writeAndSync(
    segment: SegmentFile,
    records: CachedRecords | null,
    header: Uint8Array | null,
  ): void {
    this.write(segment, records, header);
    const inflight = {
      lastIndex: this.writtenIndex,
      isSyncMarker: this.endsWithSyncMarker,
      startsSegment: header !== null,
    };
    this.inflight = inflight;
    const startedMs = this.options.clock?.() ?? 0;
    const file = segment.open();
    file.fsyncAsync((error) => {
      if (error === null) this.handleSynced(inflight, startedMs);
      else this.fail(error);
    });
  }

  /**
   * Writes one batch without syncing it.
   *
   * @param records - The records, or null for an empty batch.
   * @param header - The encoded segment header if this is the segment's first batch, otherwise
   *   null.
   */
  private write(
    segment: SegmentFile,
    records: CachedRecords | null,
    header: Uint8Array | null,
  ): void {
    assert(!this.isStopped, "the log was written after it had failed or was closed");
    assert(this.inflight === null, "a batch was written before the previous batch was synced");
    assert(!this.mustStartSegment, "a batch was added to a segment that is truncated or replaced");
    assert(
      header === null || header.length === segment.endOffset,
      "the first batch of a segment does not directly follow its header",
    );
    const firstIndex = this.writtenIndex + 1;
    const length = records?.bytes ?? 0;
    const batch = {
      isFirst: header !== null,
      length,
      number: this.nextBatch,
      firstIndex,
      checksumBefore: this.writtenChecksum,
    };
    const file = segment.open();
    if (header !== null) file.writeSync(0, header);
    const offset = segment.endOffset + BATCH_HEADER_BYTES;
    const batchEnd = offset + length;
    assert(
      records === null || batchEnd + BATCH_HEADER_BYTES <= segment.header.segmentBytes,
      "a batch leaves no room for the sync marker in its segment",
    );
    const parts = [encodeBatchHeader(batch, segment.seed), ...(records?.views ?? [])];
    writeParts(file, segment.endOffset, parts, BATCH_HEADER_BYTES + length);
    if (records !== null)
      segment.addToIndex({ firstIndex, offset, checksumBefore: this.writtenChecksum, batchEnd });
    segment.endOffset = batchEnd;
    this.nextBatch += 1;
    this.writtenIndex = records?.lastIndex ?? this.writtenIndex;
    this.writtenChecksum = records?.lastChecksum ?? this.writtenChecksum;
    this.writtenBytes += length;
    if (header !== null) {
      this.isInstalling = false;
      if (this.job !== null) this.job.includesSnapshot = false;
    }
    this.endsWithSyncMarker = records === null && header === null;
  }

  private handleSynced(inflight: InflightWrite, startedMs: MonotonicMs): void {
    if (this.isStopped) return;
    this.inflight = null;
    const { clock } = this.options;
    // Prefer the clock, because `tick` runs only at deadlines and its time may be old.
    const nowMs = clock?.() ?? this.lastTickMs;
    if (clock !== undefined && !inflight.isSyncMarker) this.syncLatency.add(nowMs - startedMs);
    this.syncMarkerDueMs = this.endsWithSyncMarker
      ? Number.POSITIVE_INFINITY
      : nowMs + SYNC_MARKER_DELAY_MS;
    try {
      if (inflight.startsSegment) this.deleteObsoleteSegments();
    } catch (thrown) {
      this.fail(toDiskError(thrown, "log"));
    }
    const { active } = this.segments;
    // Preallocate the next file only after the sync, because recovery takes that file as proof that
    // the first write to the active segment was durable (`checkNoSegmentLost`).
    this.preallocator.request(this.nextSegmentBytes, active.endOffset / active.header.segmentBytes);
    this.source.onSynced(inflight.lastIndex);
    this.step();
  }

  /**
   * Deletes the segments that the new active segment has replaced or trimmed, and shrinks the
   * previous segment's file.
   */
  private deleteObsoleteSegments(): void {
    this.segments.all.at(-2)?.releaseUnusedSpace();
    this.replaced.push(...this.segments.trim(this.segments.active.header.firstStoredIndex));
    for (const segment of this.replaced) {
      segment.close();
      this.options.disk.remove(segment.name);
      removeHeaderCopy(this.options.disk, segment.header.segmentNumber);
    }
    this.replaced = [];
    this.source.onSegmentDurable();
  }

  /** Continues the preallocation, and writes the sync marker if it is due. */
  tick(nowMs: MonotonicMs): void {
    this.lastTickMs = nowMs;
    if (this.isStopped) return;
    this.preallocator.tick(nowMs);
    // The preallocation may have failed just now.
    if (this.isStopped) return;
    // Write the marker even if a flush is waiting for a new segment. On a full disk that wait can
    // be long, and after a crash recovery would have no space to copy a batch that lacks a marker.
    if (nowMs < this.syncMarkerDueMs || this.inflight !== null || this.mustStartSegment) return;
    this.syncMarkerDueMs = Number.POSITIVE_INFINITY;
    try {
      this.writeAndSync(this.segments.active, null, null);
    } catch (thrown) {
      this.fail(toDiskError(thrown, "log"));
    }
  }

  /** Returns the time at which `tick` must be called next, or Infinity if nothing is scheduled. */
  nextDeadlineMs(): MonotonicMs {
    if (this.isStopped) return Number.POSITIVE_INFINITY;
    const waiting = this.inflight !== null || this.mustStartSegment;
    return Math.min(
      this.preallocator.nextDeadlineMs(),
      waiting ? Number.POSITIVE_INFINITY : this.syncMarkerDueMs,
    );
  }

  /**
   * Stops the writer and reports a fatal error. A failed write or sync is never retried, because
   * the kernel may already have dropped the unwritten data from the page cache.
   */
  fail(error: DiskError): void {
    if (this.isStopped) return;
    this.isStopped = true;
    this.preallocator.close();
    this.options.onFatal(error);
  }

  /** Writes a final sync marker if the writer is idle, and closes all files. */
  close(): void {
    if (
      !this.isStopped &&
      this.inflight === null &&
      !this.mustStartSegment &&
      !this.endsWithSyncMarker
    )
      this.writeSyncMarkerSync();
    this.isStopped = true;
    this.preallocator.close();
    this.segments.close();
    for (const segment of this.replaced) segment.close();
  }

  /**
   * Writes and syncs an empty batch at shutdown, so that the next start need not copy the last
   * batch.
   */
  private writeSyncMarkerSync(): void {
    const { active } = this.segments;
    try {
      this.write(active, null, null);
      active.open().fsyncSync();
    } catch (thrown) {
      this.options.onFatal(toDiskError(thrown, active.name));
    }
  }
}

/** Returns the last of `segments` with which a log that needs the entry at `index` can start. */
function lastPossibleStart(
  segments: readonly SegmentFile[],
  index: LogIndex,
): SegmentFile | undefined {
  return segments.findLast(({ header }) => header.snapshot !== null && header.firstIndex <= index);
}

/**
 * Writes `parts` consecutively at `position`. Small parts are joined first, because a copy is
 * cheaper than a second write.
 */
function writeParts(
  file: DiskFile,
  position: number,
  parts: readonly Uint8Array[],
  bytes: number,
): void {
  if (bytes <= MAX_COALESCED_BYTES) return file.writeSync(position, Buffer.concat(parts, bytes));
  let offset = position;
  for (const part of parts) {
    file.writeSync(offset, part);
    offset += part.length;
  }
}
