/** Makes the log durable: one job at a time in as many batches as segments ask for, one write and
 *  one sync in flight, a seal when nothing follows, and new segments. */

import { buggify } from "../../base/buggify.ts";
import { Histogram, LATENCY_BOUNDS_MS } from "../../base/histogram.ts";
import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import { type DiskError, type DiskFile, toDiskError } from "../../os/disk.ts";
import type { WriteId } from "../../raft/types.ts";
import type { LogOptions, Need } from "../types.ts";
import { BATCH_HEAD_BYTES, batchSeed, encodeBatchHead } from "./batch-header.ts";
import type { CachedRun, LogCache } from "./cache.ts";
import { removeHeaderCopy } from "./header-copies.ts";
import { Preallocator, type PreparedSegment } from "./preallocation.ts";
import { SegmentFile } from "./segment-file.ts";
import { encodeSegmentHead, type SegmentHead } from "./segment-header.ts";
import { type SegmentList, toldFrom } from "./segment-list.ts";

/** A batch without records follows the last one after this time. */
const SEAL_AFTER_MS = 100;

/** Written in the loop at once. What has collected behind a slow sync goes in several batches. */
const BATCH_BYTES_MAX = 4_194_304;
/** A batch up to this size is copied behind its header and written at once. */
const TOGETHER_BYTES_MAX = 16_384;

/** The next segment is this part of the log, so that room written ahead stays small beside it. */
const SEGMENTS_OF_A_LOG = 8;
/** A segment is so many times its head at least. */
const HEADS_IN_A_SEGMENT = 8;

/** And where writing goes on. */
export interface WriterStart extends LogOptions {
  /** A ready segment left by the process before. */
  readonly prepared: PreparedSegment | null;
  readonly nextCreation: number;
  readonly nextBatch: number;
  /** The last batch on the disk is a seal. */
  readonly sealed: boolean;
  readonly lastIndex: LogIndex;
  readonly lastChain: number;
}

/** What the writer needs from the log that it writes. */
export interface WriterSource {
  cache(): LogCache;
  baseIndex(): LogIndex;
  lastOwnIndex(): LogIndex;
  headAt(firstIndex: LogIndex, from: LogIndex): Pick<SegmentHead, "derived" | "termBefore">;
  begun(): void;
  synced(index: LogIndex): void;
}

interface Job {
  lastIndex: LogIndex;
  /** It began after a snapshot was installed and is not done before that is on the disk. */
  installs: boolean;
  readonly id: WriteId;
  readonly done: (id: WriteId) => void;
}

/** One write on its way to the disk. */
interface InflightWrite {
  lastIndex: LogIndex;
  readonly seal: boolean;
  readonly begun: boolean;
}

export class LogWriter {
  /** How long they took, ms. */
  readonly syncs = new Histogram(LATENCY_BOUNDS_MS);
  /** The last entry given to the disk. */
  writtenIndex: LogIndex;
  writtenBytes = 0;
  /** A snapshot was installed and is not on the disk yet. */
  installing = false;
  /** It replaced one that a job waits to write: that job will not tell of it. */
  private untold = false;
  /** The log was closed, or the disk has failed. */
  stopped = false;
  private readonly options: WriterStart;
  private readonly source: WriterSource;
  private readonly segments: SegmentList;
  private readonly preallocator: Preallocator;
  /** Deleted once the segment that replaced them is durable. */
  private replaced: SegmentFile[] = [];
  private writtenChain: number;
  /** The next batch begins a new segment. */
  private beginNext = false;
  /** Entries below are to go. */
  private firstEntry: LogIndex;
  /** A new segment is to say so, though nobody may write. */
  private trimDue = false;
  private job: Job | null = null;
  private inflight: InflightWrite | null = null;
  private stepping = false;
  private nextBatch: number;
  private nextBytes: number;
  /** Nothing follows the last seal. */
  private sealed: boolean;
  private sealAtMs: MonotonicMs;
  private lastTickMs: MonotonicMs;

  constructor(options: WriterStart, segments: SegmentList, source: WriterSource) {
    this.options = options;
    this.source = source;
    this.segments = segments;
    this.writtenIndex = options.lastIndex;
    this.writtenChain = options.lastChain;
    this.firstEntry = segments.current.head.firstEntry;
    this.nextBatch = options.nextBatch;
    this.nextBytes = this.sizeOfNext();
    this.lastTickMs = options.nowMs;
    this.sealed = options.sealed;
    this.sealAtMs = options.sealed ? Number.POSITIVE_INFINITY : options.nowMs + SEAL_AFTER_MS;
    const events = {
      mayTake: (bytes: number) => options.mayTake?.(bytes, this.need) ?? true,
      changed: () => this.step(),
      fatal: (error: DiskError) => this.fail(error),
    };
    const { disk, nextCreation, prepared } = options;
    this.preallocator = new Preallocator(disk, nextCreation, prepared, events);
    this.preallocator.want(this.nextBytes, 0);
  }

  get writing(): boolean {
    return this.job !== null;
  }

  /** Whether the header of the active segment is not durable yet. */
  get isWritingHeader(): boolean {
    return this.inflight?.begun === true;
  }

  get acceptsEntries(): boolean {
    return !this.preallocator.full && !this.stopped;
  }

  private get need(): Need {
    if (this.installing || this.trimDue) return "deletion";
    return this.source.lastOwnIndex() > this.writtenIndex ? "own" : "entries";
  }

  /** Begins a job for everything up to `lastIndex`; false when there is nothing to do or one is
   *  under way. */
  flush(lastIndex: LogIndex, started: () => WriteId, done: (id: WriteId) => void): boolean {
    if (this.stopped || this.job !== null) return false;
    if (this.writtenIndex >= lastIndex && !this.installing && !this.untold) return false;
    this.untold = false;
    this.job = { lastIndex, installs: this.installing, id: started(), done };
    this.step();
    return true;
  }

  /** Entries from `index` on are gone from the log. What is on the disk is replaced by the next
   *  segment. */
  truncate(index: LogIndex, lastChain: number): void {
    this.clip(index - 1);
    if (index > this.writtenIndex) return;
    if (index - 1 > this.source.baseIndex())
      this.segments.of(index - 1)?.endBefore(index, lastChain);
    this.writtenIndex = index - 1;
    this.writtenChain = lastChain;
    this.beginNext = true;
  }

  /** Entries below `firstEntry`, which are committed and durable, go: once a new segment says so,
   *  which begins with the next batch, or at once where nothing is to be written. */
  trim(firstEntry: LogIndex): void {
    if (firstEntry <= this.firstEntry) return;
    this.firstEntry = firstEntry;
    this.tellStart();
  }

  /** Whether no start goes on in that segment any more, nor behind it with entries that are gone.
   *  Where one would, the next segment begins. */
  hasLeft(segment: SegmentFile): boolean {
    const isLast = (): boolean => segment === this.segments.current || this.beginNext;
    if (isLast()) this.tellStart();
    return !isLast() && this.inflight?.begun !== true;
  }

  /** Whether a damaged segment can be written anew beside the old one, which then goes. */
  hasRoomToRepair({ endOffset }: SegmentFile): boolean {
    return this.options.mayTake?.(endOffset, "own") ?? true;
  }

  /** The log can begin later than the head of the segment in use says. */
  tellStart(): void {
    this.trimDue = true;
    this.step();
  }

  /** The log is empty behind `baseIndex`; the next segment replaces everything. */
  install(baseIndex: LogIndex, baseChain: number): void {
    this.untold ||= this.job?.installs === true;
    this.clip(baseIndex);
    this.firstEntry = Math.max(this.firstEntry, baseIndex + 1);
    this.writtenIndex = baseIndex;
    this.writtenChain = baseChain;
    this.beginNext = true;
    this.installing = true;
  }

  private clip(lastIndex: LogIndex): void {
    if (this.job !== null) this.job.lastIndex = Math.min(this.job.lastIndex, lastIndex);
    if (this.inflight !== null)
      this.inflight.lastIndex = Math.min(this.inflight.lastIndex, lastIndex);
  }

  /** Does what can be done now: the next batch of the job, or its end. Called again by every
   *  completion. */
  private step(): void {
    if (this.stepping) return;
    this.stepping = true;
    try {
      while (this.inflight === null && !this.stopped) {
        const { job } = this;
        // A snapshot waits for a job, which says when it is durable.
        if (job === null && (!this.trimDue || this.installing)) break;
        if (job !== null && this.writtenIndex >= job.lastIndex && !job.installs)
          this.finishJob(job);
        else if (!this.writeBatch(job?.lastIndex ?? this.writtenIndex)) break;
      }
    } catch (thrown) {
      this.fail(toDiskError(thrown, "log"));
    } finally {
      this.stepping = false;
    }
  }

  private finishJob(job: Job): void {
    this.job = null;
    this.stepping = false;
    job.done(job.id);
    this.stepping = true;
  }

  /** Writes one batch of the records up to `lastIndex`; false when it has to wait for a segment. */
  private writeBatch(lastIndex: LogIndex): boolean {
    const { current } = this.segments;
    const free = current.head.segmentBytes - current.endOffset - 2 * BATCH_HEAD_BYTES;
    const isSmall = buggify("small batch");
    const most = isSmall ? this.source.cache().recordBytes(this.writtenIndex + 1) : BATCH_BYTES_MAX;
    const room = Math.min(free, most);
    // On a full disk the next segment may not come for long: what fits goes on here.
    const isTrimmed = this.trimDue && this.preallocator.isReady;
    const run =
      this.beginNext || isTrimmed || buggify("early segment")
        ? null
        : this.source.cache().take(this.writtenIndex + 1, lastIndex, room);
    if (run !== null) {
      this.put(current, run, null);
      return true;
    }
    return this.beginSegment(lastIndex);
  }

  private beginSegment(lastIndex: LogIndex): boolean {
    const { source, options } = this;
    const firstIndex = this.writtenIndex + 1;
    const held = this.installing
      ? []
      : this.segments.all.filter((old) => old.firstIndex < firstIndex);
    // Whoever begins with a segment goes by what its head says of those in front of it: of entries
    // that are committed, as all below the first one are.
    const start = held.findLast(
      ({ head }) => head.derived !== null && head.firstIndex <= this.firstEntry,
    );
    const fields = {
      segmentBytes: 0,
      creation: 0,
      clusterId: options.clusterId,
      firstIndex,
      chainBefore: this.writtenChain,
      firstBatch: this.nextBatch,
      logStart: start?.firstIndex ?? source.baseIndex() + 1,
      firstEntry: this.firstEntry,
      previous: held.at(-1)?.head.creation ?? 0,
      ...source.headAt(firstIndex, toldFrom(held)),
    };
    const headBytes = encodeSegmentHead(fields).length;
    const least = headBytes + 2 * BATCH_HEAD_BYTES + source.cache().recordBytes(firstIndex);
    const prepared = this.preallocator.take(least);
    if (prepared === null) {
      const bytes = this.need === "entries" ? this.nextBytes : options.limits.segmentBytesMin;
      this.preallocator.want(Math.max(bytes, least), 1);
      return false;
    }
    const { creation, bytes: segmentBytes } = prepared;
    const head: SegmentHead = { ...fields, segmentBytes, creation, headBytes };
    const seed = batchSeed(options.clusterId, options.incarnation, creation);
    const segment = new SegmentFile(options.disk, head, seed, prepared.file);
    this.beginNext = false;
    this.trimDue = false;
    this.replaced.push(...this.segments.enter(segment));
    this.nextBytes = this.sizeOfNext();
    const room = Math.min(segmentBytes - headBytes - 2 * BATCH_HEAD_BYTES, BATCH_BYTES_MAX);
    this.put(segment, source.cache().take(firstIndex, lastIndex, room), encodeSegmentHead(head));
    return true;
  }

  private sizeOfNext(): number {
    const { segmentBytesMin, segmentBytesMax } = this.options.limits;
    const { all, current } = this.segments;
    const logBytes = all.reduce((sum, { endOffset }) => sum + endOffset, 0);
    const wanted = Math.max(
      logBytes / SEGMENTS_OF_A_LOG,
      current.head.headBytes * HEADS_IN_A_SEGMENT,
    );
    const rounded = Math.floor(wanted / segmentBytesMin) * segmentBytesMin;
    return Math.min(Math.max(rounded, segmentBytesMin), segmentBytesMax);
  }

  private put(segment: SegmentFile, run: CachedRun | null, head: Uint8Array | null): void {
    this.write(segment, run, head);
    const inflight = { lastIndex: this.writtenIndex, seal: this.sealed, begun: head !== null };
    this.inflight = inflight;
    const startedMs = this.options.clock?.() ?? 0;
    const file = segment.opened();
    file.fsyncAsync((error) => {
      if (error === null) this.synced(inflight, startedMs);
      else this.fail(error);
    });
  }

  /** [Head,] batch header and records. `run` null: a seal, or a head with nothing behind it yet. */
  private write(segment: SegmentFile, run: CachedRun | null, head: Uint8Array | null): void {
    const firstIndex = this.writtenIndex + 1;
    const length = run?.bytes ?? 0;
    const batch = {
      first: head !== null,
      length,
      number: this.nextBatch,
      firstIndex,
      chainBefore: this.writtenChain,
    };
    const file = segment.opened();
    if (head !== null) file.writeSync(0, head);
    const offset = segment.endOffset + BATCH_HEAD_BYTES;
    const batchEnd = offset + length;
    const parts = [encodeBatchHead(batch, segment.seed), ...(run?.views ?? [])];
    writeParts(file, segment.endOffset, parts, BATCH_HEAD_BYTES + length);
    if (run !== null)
      segment.note({ firstIndex, offset, chainBefore: this.writtenChain, batchEnd });
    segment.endOffset = batchEnd;
    this.nextBatch += 1;
    this.writtenIndex = run?.lastIndex ?? this.writtenIndex;
    this.writtenChain = run?.lastChain ?? this.writtenChain;
    this.writtenBytes += length;
    if (head !== null) {
      this.installing = false;
      if (this.job !== null) this.job.installs = false;
    }
    this.sealed = run === null && head === null;
  }

  private synced(inflight: InflightWrite, startedMs: MonotonicMs): void {
    if (this.stopped) return;
    this.inflight = null;
    const { clock } = this.options;
    if (clock !== undefined && !inflight.seal) this.syncs.add(clock() - startedMs);
    this.sealAtMs = this.sealed ? Number.POSITIVE_INFINITY : this.lastTickMs + SEAL_AFTER_MS;
    try {
      if (inflight.begun) this.tidyUp();
    } catch (thrown) {
      this.fail(toDiskError(thrown, "log"));
    }
    const { current } = this.segments;
    // Only now: a start takes a later file for proof that this one's first write was synced
    // (checkBehind in recovery.ts).
    this.preallocator.want(this.nextBytes, current.endOffset / current.head.segmentBytes);
    this.source.synced(inflight.lastIndex);
    this.step();
  }

  /** What the segment in use has replaced goes, what its head lets go, and what the one before it
   *  left free. */
  private tidyUp(): void {
    this.segments.all.at(-2)?.giveBackRest();
    this.replaced.push(...this.segments.trim(this.segments.current.head.logStart));
    for (const segment of this.replaced) {
      segment.close();
      this.options.disk.remove(segment.name);
      removeHeaderCopy(this.options.disk, segment.head.creation);
    }
    this.replaced = [];
    this.source.begun();
  }

  // -------------------------------------------------------------------------------------------
  // Time.

  tick(nowMs: MonotonicMs): void {
    this.lastTickMs = nowMs;
    if (this.stopped) return;
    this.preallocator.tick(nowMs);
    // A job without a write in flight waits for a segment. On a full disk that may last, and a
    // start finds no room to copy what is not sealed.
    if (nowMs < this.sealAtMs || this.inflight !== null || this.beginNext) return;
    this.sealAtMs = Number.POSITIVE_INFINITY;
    try {
      this.put(this.segments.current, null, null);
    } catch (thrown) {
      this.fail(toDiskError(thrown, "log"));
    }
  }

  nextDeadlineMs(): MonotonicMs {
    if (this.stopped) return Number.POSITIVE_INFINITY;
    const waiting = this.inflight !== null || this.beginNext;
    return Math.min(
      this.preallocator.nextDeadlineMs(),
      waiting ? Number.POSITIVE_INFINITY : this.sealAtMs,
    );
  }

  // -------------------------------------------------------------------------------------------
  // The end.

  /** A failed write or sync is never tried again: what is in the page cache may be gone from the
   *  disk. */
  fail(error: DiskError): void {
    if (this.stopped) return;
    this.stopped = true;
    this.preallocator.close();
    this.options.onFatal(error);
  }

  close(): void {
    if (!this.stopped && this.inflight === null && !this.beginNext && !this.sealed) this.sealNow();
    this.stopped = true;
    this.preallocator.close();
    this.segments.close();
    for (const segment of this.replaced) segment.close();
  }

  /** The last seal of an orderly stop, so that the next start has nothing to copy. */
  private sealNow(): void {
    const { current } = this.segments;
    try {
      this.write(current, null, null);
      current.opened().fsyncSync();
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
  if (bytes <= TOGETHER_BYTES_MAX) return file.writeSync(position, Buffer.concat(parts, bytes));
  let offset = position;
  for (const part of parts) {
    file.writeSync(offset, part);
    offset += part.length;
  }
}
