/** Makes the log durable: one job at a time in as many batches as segments ask for, one write and
 *  one sync in flight, a seal when nothing follows, and new segments. */

import { buggify } from "../../base/buggify.ts";
import { Histogram, LATENCY_BOUNDS_MS } from "../../base/histogram.ts";
import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import { type DiskError, type DiskFile, toDiskError } from "../../os/disk.ts";
import type { WriteId } from "../../raft/types.ts";
import type { LogOptions, SpacePurpose } from "../types.ts";
import { BATCH_HEADER_BYTES, batchSeed, encodeBatchHeader } from "./batch-header.ts";
import type { CachedRecords, LogCache } from "./cache.ts";
import { removeHeaderCopy } from "./header-copies.ts";
import { Preallocator, type PreparedSegment } from "./preallocation.ts";
import { SegmentFile } from "./segment-file.ts";
import { encodeSegmentHeader, type SegmentHeader } from "./segment-header.ts";
import { type SegmentList, historyStart } from "./segment-list.ts";

/** A batch without records follows the last one after this time. */
const SYNC_MARKER_DELAY_MS = 100;

/** Written in the loop at once. What has collected behind a slow sync goes in several batches. */
const MAX_BATCH_BYTES = 4_194_304;
/** A batch up to this size is copied behind its header and written at once. */
const MAX_COALESCED_BYTES = 16_384;

/** The next segment is this part of the log, so that room written ahead stays small beside it. */
const LOG_TO_SEGMENT_RATIO = 8;
/** A segment is so many times its head at least. */
const SEGMENT_TO_HEADER_RATIO = 8;

/** And where writing goes on. */
export interface WriterStart extends LogOptions {
  /** A ready segment left by the process before. */
  readonly prepared: PreparedSegment | null;
  readonly nextSegmentNumber: number;
  readonly nextBatch: number;
  /** The last batch on the disk is a seal. */
  readonly endsWithSyncMarker: boolean;
  readonly lastIndex: LogIndex;
  readonly lastChecksum: number;
}

/** What the writer needs from the log that it writes. */
export interface WriterSource {
  cache(): LogCache;
  baseIndex(): LogIndex;
  lastInternalIndex(): LogIndex;
  stateBefore(firstIndex: LogIndex, from: LogIndex): Pick<SegmentHeader, "snapshot" | "termBefore">;
  onSegmentDurable(): void;
  onSynced(index: LogIndex): void;
}

interface FlushJob {
  lastIndex: LogIndex;
  /** It began after a snapshot was installed and is not done before that is on the disk. */
  includesSnapshot: boolean;
  readonly id: WriteId;
  readonly onDurable: (id: WriteId) => void;
}

/** One write on its way to the disk. */
interface InflightWrite {
  lastIndex: LogIndex;
  readonly isSyncMarker: boolean;
  readonly startsSegment: boolean;
}

export class LogWriter {
  /** How long they took, ms. */
  readonly syncLatency = new Histogram(LATENCY_BOUNDS_MS);
  /** The last entry given to the disk. */
  writtenIndex: LogIndex;
  writtenBytes = 0;
  /** A snapshot was installed and is not on the disk yet. */
  isInstalling = false;
  /** It replaced one that a job waits to write: that job will not tell of it. */
  private needsExtraFlush = false;
  /** The log was closed, or the disk has failed. */
  isStopped = false;
  private readonly options: WriterStart;
  private readonly source: WriterSource;
  private readonly segments: SegmentList;
  private readonly preallocator: Preallocator;
  /** Deleted once the segment that replaced them is durable. */
  private replaced: SegmentFile[] = [];
  private writtenChecksum: number;
  /** The next batch begins a new segment. */
  private mustStartSegment = false;
  /** Entries below are to go. */
  private firstEntry: LogIndex;
  /** A new segment is to say so, though nobody may write. */
  private isLogStartPending = false;
  private job: FlushJob | null = null;
  private inflight: InflightWrite | null = null;
  private isStepping = false;
  private nextBatch: number;
  private nextSegmentBytes: number;
  /** Nothing follows the last seal. */
  private endsWithSyncMarker: boolean;
  private syncMarkerDueMs: MonotonicMs;
  private lastTickMs: MonotonicMs;

  constructor(options: WriterStart, segments: SegmentList, source: WriterSource) {
    this.options = options;
    this.source = source;
    this.segments = segments;
    this.writtenIndex = options.lastIndex;
    this.writtenChecksum = options.lastChecksum;
    this.firstEntry = segments.active.header.firstEntry;
    this.nextBatch = options.nextBatch;
    this.nextSegmentBytes = this.computeNextSegmentBytes();
    this.lastTickMs = options.nowMs;
    this.endsWithSyncMarker = options.endsWithSyncMarker;
    this.syncMarkerDueMs = options.endsWithSyncMarker
      ? Number.POSITIVE_INFINITY
      : options.nowMs + SYNC_MARKER_DELAY_MS;
    const events = {
      canAllocate: (bytes: number) => options.canAllocate?.(bytes, this.spacePurpose) ?? true,
      onChange: () => this.step(),
      onFatal: (error: DiskError) => this.fail(error),
    };
    const { disk, nextSegmentNumber: nextSegmentNumber, prepared } = options;
    this.preallocator = new Preallocator(disk, nextSegmentNumber, prepared, events);
    this.preallocator.request(this.nextSegmentBytes, 0);
  }

  get isFlushing(): boolean {
    return this.job !== null;
  }

  /** Whether the header of the active segment is not durable yet. */
  get isWritingHeader(): boolean {
    return this.inflight?.startsSegment === true;
  }

  get acceptsEntries(): boolean {
    return !this.preallocator.isDiskFull && !this.isStopped;
  }

  private get spacePurpose(): SpacePurpose {
    if (this.isInstalling || this.isLogStartPending) return "deletion";
    return this.source.lastInternalIndex() > this.writtenIndex ? "own" : "entries";
  }

  /** Begins a job for everything up to `lastIndex`; false when there is nothing to do or one is
   *  under way. */
  flush(lastIndex: LogIndex, onStart: () => WriteId, onDurable: (id: WriteId) => void): boolean {
    if (this.isStopped || this.job !== null) return false;
    if (this.writtenIndex >= lastIndex && !this.isInstalling && !this.needsExtraFlush) return false;
    this.needsExtraFlush = false;
    this.job = { lastIndex, includesSnapshot: this.isInstalling, id: onStart(), onDurable };
    this.step();
    return true;
  }

  /** Entries from `index` on are gone from the log. What is on the disk is replaced by the next
   *  segment. */
  truncate(index: LogIndex, lastChecksum: number): void {
    this.limitPendingWrites(index - 1);
    if (index > this.writtenIndex) return;
    if (index - 1 > this.source.baseIndex())
      this.segments.containing(index - 1)?.endBefore(index, lastChecksum);
    this.writtenIndex = index - 1;
    this.writtenChecksum = lastChecksum;
    this.mustStartSegment = true;
  }

  /** Entries below `firstEntry`, which are committed and durable, go: once a new segment says so,
   *  which begins with the next batch, or at once where nothing is to be written. */
  trim(firstEntry: LogIndex): void {
    if (firstEntry <= this.firstEntry) return;
    this.firstEntry = firstEntry;
    this.persistLogStart();
  }

  /** Whether no start goes on in that segment any more, nor behind it with entries that are gone.
   *  Where one would, the next segment begins. */
  ensureClosed(segment: SegmentFile): boolean {
    const isLast = (): boolean => segment === this.segments.active || this.mustStartSegment;
    if (isLast()) this.persistLogStart();
    return !isLast() && this.inflight?.startsSegment !== true;
  }

  /** Whether a damaged segment can be written anew beside the old one, which then goes. */
  hasSpaceToRepair({ endOffset }: SegmentFile): boolean {
    return this.options.canAllocate?.(endOffset, "own") ?? true;
  }

  /** The log can begin later than the head of the segment in use says. */
  persistLogStart(): void {
    this.isLogStartPending = true;
    this.step();
  }

  /** The log is empty behind `baseIndex`; the next segment replaces everything. */
  install(baseIndex: LogIndex, baseChecksum: number): void {
    this.needsExtraFlush ||= this.job?.includesSnapshot === true;
    this.limitPendingWrites(baseIndex);
    this.firstEntry = Math.max(this.firstEntry, baseIndex + 1);
    this.writtenIndex = baseIndex;
    this.writtenChecksum = baseChecksum;
    this.mustStartSegment = true;
    this.isInstalling = true;
  }

  private limitPendingWrites(lastIndex: LogIndex): void {
    if (this.job !== null) this.job.lastIndex = Math.min(this.job.lastIndex, lastIndex);
    if (this.inflight !== null)
      this.inflight.lastIndex = Math.min(this.inflight.lastIndex, lastIndex);
  }

  /** Does what can be done now: the next batch of the job, or its end. Called again by every
   *  completion. */
  private step(): void {
    if (this.isStepping) return;
    this.isStepping = true;
    try {
      while (this.inflight === null && !this.isStopped) {
        const { job } = this;
        // A snapshot waits for a job, which says when it is durable.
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

  /** Writes one batch of the records up to `lastIndex`; false when it has to wait for a segment. */
  private writeBatch(lastIndex: LogIndex): boolean {
    const { active: current } = this.segments;
    const free = current.header.segmentBytes - current.endOffset - 2 * BATCH_HEADER_BYTES;
    const isSmall = buggify("small batch");
    const maxBytes = isSmall
      ? this.source.cache().recordBytes(this.writtenIndex + 1)
      : MAX_BATCH_BYTES;
    const capacity = Math.min(free, maxBytes);
    // On a full disk the next segment may not come for long: what fits goes on here.
    const isTrimmed = this.isLogStartPending && this.preallocator.isReady;
    const records =
      this.mustStartSegment || isTrimmed || buggify("early segment")
        ? null
        : this.source.cache().collect(this.writtenIndex + 1, lastIndex, capacity);
    if (records !== null) {
      this.writeAndSync(current, records, null);
      return true;
    }
    return this.startSegment(lastIndex);
  }

  private startSegment(lastIndex: LogIndex): boolean {
    const { source, options } = this;
    const firstIndex = this.writtenIndex + 1;
    const earlier = this.isInstalling
      ? []
      : this.segments.all.filter((old) => old.firstIndex < firstIndex);
    // Whoever begins with a segment goes by what its head says of those in front of it: of entries
    // that are committed, as all below the first one are.
    const start = earlier.findLast(
      ({ header: head }) => head.snapshot !== null && head.firstIndex <= this.firstEntry,
    );
    const fields = {
      segmentBytes: 0,
      segmentNumber: 0,
      clusterId: options.clusterId,
      firstIndex,
      checksumBefore: this.writtenChecksum,
      firstBatch: this.nextBatch,
      logStart: start?.firstIndex ?? source.baseIndex() + 1,
      firstEntry: this.firstEntry,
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
    const { segmentNumber: segmentNumber, bytes: segmentBytes } = prepared;
    const header: SegmentHeader = {
      ...fields,
      segmentBytes,
      segmentNumber: segmentNumber,
      headerBytes: headerBytes,
    };
    const seed = batchSeed(options.clusterId, options.incarnation, segmentNumber);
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
    const { minSegmentBytes: minSegmentBytes, maxSegmentBytes: maxSegmentBytes } =
      this.options.limits;
    const { all, active: current } = this.segments;
    const logBytes = all.reduce((sum, { endOffset }) => sum + endOffset, 0);
    const wanted = Math.max(
      logBytes / LOG_TO_SEGMENT_RATIO,
      current.header.headerBytes * SEGMENT_TO_HEADER_RATIO,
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

  /** [Head,] batch header and records. `records` null: a seal, or a head with nothing behind it yet. */
  private write(
    segment: SegmentFile,
    records: CachedRecords | null,
    header: Uint8Array | null,
  ): void {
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
    if (clock !== undefined && !inflight.isSyncMarker) this.syncLatency.add(clock() - startedMs);
    this.syncMarkerDueMs = this.endsWithSyncMarker
      ? Number.POSITIVE_INFINITY
      : this.lastTickMs + SYNC_MARKER_DELAY_MS;
    try {
      if (inflight.startsSegment) this.deleteObsoleteSegments();
    } catch (thrown) {
      this.fail(toDiskError(thrown, "log"));
    }
    const { active: current } = this.segments;
    // Only now: a start takes a later file for proof that this one's first write was synced
    // (checkBehind in recovery.ts).
    this.preallocator.request(
      this.nextSegmentBytes,
      current.endOffset / current.header.segmentBytes,
    );
    this.source.onSynced(inflight.lastIndex);
    this.step();
  }

  /** What the segment in use has replaced goes, what its head lets go, and what the one before it
   *  left free. */
  private deleteObsoleteSegments(): void {
    this.segments.all.at(-2)?.releaseUnusedSpace();
    this.replaced.push(...this.segments.trim(this.segments.active.header.logStart));
    for (const segment of this.replaced) {
      segment.close();
      this.options.disk.remove(segment.name);
      removeHeaderCopy(this.options.disk, segment.header.segmentNumber);
    }
    this.replaced = [];
    this.source.onSegmentDurable();
  }

  // -------------------------------------------------------------------------------------------
  // Time.

  tick(nowMs: MonotonicMs): void {
    this.lastTickMs = nowMs;
    if (this.isStopped) return;
    this.preallocator.tick(nowMs);
    // A job without a write in flight waits for a segment. On a full disk that may last, and a
    // start finds no room to copy what is not sealed.
    if (nowMs < this.syncMarkerDueMs || this.inflight !== null || this.mustStartSegment) return;
    this.syncMarkerDueMs = Number.POSITIVE_INFINITY;
    try {
      this.writeAndSync(this.segments.active, null, null);
    } catch (thrown) {
      this.fail(toDiskError(thrown, "log"));
    }
  }

  nextDeadlineMs(): MonotonicMs {
    if (this.isStopped) return Number.POSITIVE_INFINITY;
    const waiting = this.inflight !== null || this.mustStartSegment;
    return Math.min(
      this.preallocator.nextDeadlineMs(),
      waiting ? Number.POSITIVE_INFINITY : this.syncMarkerDueMs,
    );
  }

  // -------------------------------------------------------------------------------------------
  // The end.

  /** A failed write or sync is never tried again: what is in the page cache may be gone from the
   *  disk. */
  fail(error: DiskError): void {
    if (this.isStopped) return;
    this.isStopped = true;
    this.preallocator.close();
    this.options.onFatal(error);
  }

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

  /** The last seal of an orderly stop, so that the next start has nothing to copy. */
  private writeSyncMarkerSync(): void {
    const { active: current } = this.segments;
    try {
      this.write(current, null, null);
      current.open().fsyncSync();
    } catch (thrown) {
      this.options.onFatal(toDiskError(thrown, current.name));
    }
  }
}

/** One after the other; what is small in one write, which costs less than a second one. */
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
