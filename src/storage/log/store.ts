/** The replicated log of one node on its disk. Appending is at once, in memory; `flush` makes it
 *  durable, one batch and one sync at a time while the next batch collects. */

import { assert } from "../../base/assert.ts";
import { buggify } from "../../base/buggify.ts";
import type { Histogram } from "../../base/histogram.ts";
import type { ClusterId, LogIndex, MonotonicMs, Term } from "../../base/types.ts";
import { toDiskError } from "../../os/disk.ts";
import {
  recordHeadersOf,
  NO_COMMAND,
  readRecordHeader,
  type RecordFields,
} from "../../protocol/record.ts";
import type { WriteId } from "../../raft/types.ts";
import type { LeaseTable } from "../../state/lease-table.ts";
import {
  advance,
  decodeCommand,
  ReplicatedState,
  type StateSnapshot,
} from "../../state/replicated-state.ts";
import type { ClientSession } from "../../state/session-table.ts";
import type { LogSummary } from "../../state/summary.ts";
import { termAtIndex } from "../../state/terms.ts";
import type { ClosedSegment, CorruptRange, LogLimits, LogRead } from "../types.ts";
import { LogCache } from "./cache.ts";
import { HeaderScrubber } from "./header-scrubber.ts";
import { ReadBufferPool } from "./read-buffers.ts";
import { SegmentRepair } from "./repair.ts";
import type { SegmentFile } from "./segment-file.ts";
import { decodeSegmentHeader } from "./segment-header.ts";
import { SegmentList } from "./segment-list.ts";
import { STEP_BYTES, type Steps } from "./steps.ts";
import { LogWriter, type WriterStart } from "./writer.ts";

const NO_DAMAGE: readonly CorruptRange[] = [];
/** Between two steps of what takes several turns. */
const STEP_PAUSE_MS = 1;

interface Search {
  readonly segment: SegmentFile;
  readonly steps: Steps<unknown>;
  readonly done: () => void;
}

/** The durable marker that this node may have lost entries that it acknowledged. */
interface LostEntries {
  /** The last index that the log had when corruption was found, or 0 if there is no marker. */
  readonly index: LogIndex;
  raise(index: LogIndex): void;
  clear(): void;
}

/** What recovery (or a fresh log) hands over. */
export interface LogStart extends WriterStart {
  /** Oldest first, the last one in use; never empty. */
  readonly segments: readonly SegmentFile[];
  readonly state: ReplicatedState;
  /** False while damage lies between the last head with derived values and the end. */
  readonly isStateKnown: boolean;
  /** Where the entries end of the cluster on whose log this one was founded; 0: there is none. */
  readonly predecessorIndex: LogIndex;
  readonly lostEntries: LostEntries;
}

export class LogStore {
  readonly clusterId: ClusterId;
  /** Entries below are gone, for every reader; 1: none is. It rises when that is durable, and never
   *  falls, not at a restart either. Some of these entries are still here, for other members. */
  firstEntry: LogIndex;
  /** The entry before the first retained one. */
  baseIndex: LogIndex;
  baseTerm: Term;
  lastIndex: LogIndex;
  lastChecksum: number;
  cache: LogCache;
  /** The scrubber of the segment headers. Its owner calls `tick`. */
  readonly headerScrubber: HeaderScrubber;
  private readonly limits: LogLimits;
  private readonly writer: LogWriter;
  private readonly repair: SegmentRepair;
  private readonly segments: SegmentList;
  private readonly readMemory = new ReadBufferPool();
  /** Looks for an old record, or around damage, a step a turn. */
  private search: Search | null = null;
  /** Reads again what is derived, a step a turn, while that is not known. */
  private replay: Steps<void> | null = null;
  /** False: no segment has gaps. New ones are found by a search. */
  private mayHaveGaps = true;
  private nextStepMs: MonotonicMs = 0;
  /** What was acknowledged of this log when a truncation made it unknown what is derived. */
  private heldTo: LogIndex = 0;
  private state: ReplicatedState;
  /** False while damage hides entries that no later head tells of: sessions, terms and
   *  configurations are then a guess. */
  isStateKnown: boolean;
  private baseChain: number;
  private syncedIndex: LogIndex;
  /** What is known to be committed, the base at least. */
  commitIndex: LogIndex;
  private appendedBytes = 0;
  private readonly predecessorIndex: LogIndex;
  private readonly lostEntries: LostEntries;

  constructor(start: LogStart) {
    this.limits = start.limits;
    this.clusterId = start.clusterId;
    this.segments = new SegmentList(start.segments);
    this.state = start.state;
    this.isStateKnown = start.isStateKnown;
    this.predecessorIndex = start.predecessorIndex;
    this.lostEntries = start.lostEntries;
    this.lastIndex = start.lastIndex;
    this.lastChecksum = start.lastChecksum;
    this.syncedIndex = start.lastIndex;
    this.cache = new LogCache(start.lastIndex, start.lastChecksum, start.limits);
    const base = this.segments.first.header;
    this.firstEntry = Math.max(this.segments.active.header.firstEntry, base.firstIndex);
    this.baseIndex = base.firstIndex - 1;
    this.baseTerm = base.termBefore;
    this.baseChain = base.checksumBefore;
    this.commitIndex = this.baseIndex;
    this.writer = new LogWriter(start, this.segments, {
      cache: () => this.cache,
      baseIndex: () => this.baseIndex,
      lastInternalIndex: () => this.lastOwnIndex,
      stateBefore: (firstIndex, from) => this.headAt(firstIndex, from),
      onSegmentDurable: () => this.begun(),
      onSynced: (index) => this.synced(index),
    });
    this.headerScrubber = new HeaderScrubber(start, this.segments, this.writer);
    this.repair = new SegmentRepair(start.disk, this, this.writer, this.segments);
  }

  // -------------------------------------------------------------------------------------------
  // Appending and rolling back, in memory.

  /** Appends one or more whole records that follow lastIndex; the chain has been verified by the
   *  caller against lastChecksum. The bytes are copied: their memory may be written to again on
   *  return. `heads`: theirs, where the caller has read them already. */
  append(records: Uint8Array, heads = recordHeadersOf(records)): void {
    let offset = 0;
    for (const head of heads) {
      assert(
        head.firstIndex === this.lastIndex + 1,
        () => `cannot append index ${head.firstIndex} after index ${this.lastIndex}`,
      );
      this.state.apply(head, decodeCommand(records, offset, head));
      this.lastIndex = head.lastIndex;
      this.lastChecksum = head.chain;
      offset += head.bytes;
    }
    assert(offset === records.length, "cannot append a partial record");
    this.cache.append(records, heads);
    this.appendedBytes += records.length;
  }

  /** Makes and appends the record of a user's entries that follows lastIndex; `payloads` as
   *  encodePayloads gave them, checked, and copied here. */
  appendNew(fields: RecordFields, payloads: Uint8Array): void {
    const { firstIndex } = fields;
    assert(
      firstIndex === this.lastIndex + 1,
      () => `cannot append index ${firstIndex} after index ${this.lastIndex}`,
    );
    const head = this.cache.appendNew(fields, payloads);
    this.state.apply(head, NO_COMMAND);
    this.lastIndex = head.lastIndex;
    this.lastChecksum = head.chain;
    this.appendedBytes += head.bytes;
  }

  /** Drops everything from `index` on (a record's first index). Begins a new segment before
   *  anything later depends on it. `checksumBefore`: the chain at `index` - 1 as the leader has it,
   *  used where damage hides this log's own. */
  truncate(index: LogIndex, checksumBefore?: number): void {
    if (index > this.lastIndex) return;
    assert(
      index > this.commitIndex,
      `cannot truncate at index ${index}, which is not above the commit index ${this.commitIndex}`,
    );
    const before = this.checksumAt(index - 1);
    // In a gap nothing here says where a record begins: the leader's chain does, and closes it.
    const chain = before?.checksum ?? checksumBefore;
    assert(
      chain !== undefined && (before?.lastIndex ?? index - 1) === index - 1,
      `cannot truncate at index ${index}, because no record starts there`,
    );
    if (this.state.canRollback(index)) this.state.rollback(index);
    else {
      // Below the last head of a process before: no undo is in memory.
      if (this.isStateKnown) this.heldTo = index - 1;
      this.state = this.derivedBefore(index)?.derived ?? this.state;
      this.isStateKnown = false;
    }
    this.search = null;
    this.lastIndex = index - 1;
    this.lastChecksum = chain;
    this.cache.truncate(index, chain);
    this.syncedIndex = Math.min(this.syncedIndex, index - 1);
    this.writer.truncate(index, chain);
    this.appendedBytes = this.writer.writtenBytes + this.pendingBytes();
    if (!this.isStateKnown) this.beginReplay();
  }

  /** Replaces everything by a snapshot head (bytes as given by `readSnapshot` elsewhere). */
  installSnapshot(bytes: Uint8Array): void {
    const head = decodeSegmentHeader(bytes);
    assert(typeof head !== "string", "cannot install a malformed snapshot");
    assert(head.snapshot !== null, "cannot install a snapshot that has no state");
    assert(head.clusterId === this.clusterId, "cannot install a snapshot of another cluster");
    assert(
      head.firstIndex > this.commitIndex,
      `the snapshot before index ${head.firstIndex} must be newer than the log`,
    );
    const before = head.snapshot.configurations.at(-1);
    const configurations = before === undefined ? [] : [before];
    this.state = new ReplicatedState(
      { ...head.snapshot, termRuns: [], configurations },
      this.limits.maxSessions,
    );
    this.isStateKnown = true;
    this.replay = null;
    this.baseIndex = head.firstIndex - 1;
    this.baseTerm = head.termBefore;
    this.baseChain = head.checksumBefore;
    this.lastIndex = this.baseIndex;
    this.lastChecksum = this.baseChain;
    this.commitIndex = this.baseIndex;
    this.syncedIndex = this.baseIndex;
    this.cache = new LogCache(this.lastIndex, this.lastChecksum, this.limits);
    this.writer.install(this.baseIndex, this.baseChain);
    this.appendedBytes = this.writer.writtenBytes;
  }

  /** Tells how far rollback is impossible: undo information below is dropped. */
  markCommitted(index: LogIndex): void {
    this.commitIndex = Math.max(this.commitIndex, Math.min(index, this.lastIndex));
    this.settle();
  }

  /** Lets entries before `firstEntry` go that were committed everywhere, before this log has the
   *  record that says so. */
  trimBefore(firstEntry: LogIndex): void {
    this.writer.trim(Math.min(firstEntry, this.commitIndex, this.syncedIndex));
  }

  /** Only what is committed and durable can no longer be rolled back, nor be missing from a
   *  head. */
  private settle(): void {
    const settled = Math.min(this.commitIndex, this.syncedIndex);
    const { trim } = this.state.settle(settled);
    // After a start the last head may tell of a newer one. What a parent let go may be here.
    if (trim.index <= settled && trim.index > this.predecessorIndex)
      this.writer.trim(trim.firstEntry);
    if (this.lostUpTo > 0) this.maybeForgetDamage();
  }

  /** Whatever this node ever acknowledged is durable here again, and whole or known committed.
   *  Known committed is not enough: this node's lost copy may be one of those that were counted. */
  private maybeForgetDamage(): void {
    if (this.writer.isInstalling || this.syncedIndex < this.lostUpTo) return;
    const isWhole = this.isStateKnown && this.corruptRanges.length === 0;
    if (isWhole || this.commitIndex >= this.lostUpTo) this.lostEntries.clear();
  }

  /** Removes the note of how far the corrupt log reached. The caller must know that this log now
   *  holds, durably, every lost entry that was or may still be committed. */
  clearLostEntries(): void {
    this.heldTo = 0;
    this.lostEntries.clear();
  }

  private pendingBytes(): number {
    const { writtenIndex } = this.writer;
    if (writtenIndex >= this.lastIndex) return 0;
    return (
      this.cache.collect(writtenIndex + 1, this.lastIndex, Number.MAX_SAFE_INTEGER)?.bytes ?? 0
    );
  }

  // -------------------------------------------------------------------------------------------
  // Reading.

  /** What the whole log says, committed or not. */
  get summary(): LogSummary {
    return this.state.summary;
  }

  /** The last record by which the cluster looks after itself, such as one that cures a full
   *  disk. */
  get lastOwnIndex(): LogIndex {
    const { runs, configurations } = this;
    const { retention: keep, trim } = this.summary;
    const members = configurations.at(-1)?.index ?? 0;
    return Math.max(runs.at(-1)?.firstIndex ?? 0, members, keep.index, trim.index);
  }

  /** Of all records that ever were: the same at every node with the same log. */
  get grownBytes(): number {
    return this.state.summary.recordBytes;
  }

  /** Of those that are still here. */
  get recordBytes(): number {
    return this.grownBytes - (this.segments.first.header.snapshot?.summary.recordBytes ?? 0);
  }

  /** Oldest first, for whoever decides what to let go. */
  get closedSegments(): readonly ClosedSegment[] {
    const places = this.segments.all.flatMap(({ header: { firstIndex, snapshot: derived } }) => {
      return derived === null ? [] : [{ firstIndex, ...derived.summary }];
    });
    return places.slice(1).map((next, at) => ({
      firstIndex: places[at]!.firstIndex,
      lastIndex: next.firstIndex - 1,
      lastClientIndex: next.lastClientIndex,
      recordBytes: next.recordBytes - places[at]!.recordBytes,
      newestTimeMs: next.newestTimeMs,
    }));
  }

  /** The term of the last entry. */
  get lastTerm(): Term {
    return this.state.termRuns.at(-1)?.term ?? this.baseTerm;
  }

  get runs(): ReplicatedState["termRuns"] {
    return this.state.termRuns;
  }

  get configurations(): ReplicatedState["configurations"] {
    return this.state.configurations;
  }

  /** The last entry of a user at or below `index`, which is not below what was given to
   *  `markCommitted`. */
  lastUserIndexAt(index: LogIndex): LogIndex {
    return this.state.summaryAt(index).lastClientIndex;
  }

  session(clientId: string): ClientSession | undefined {
    return this.state.sessions.get(clientId);
  }

  /** Returns a copy of the session table, encoded as in a segment header; at most 2 MiB. */
  encodeSessions(): Uint8Array {
    return this.state.sessions.encode(new Map());
  }

  /** Who holds what, by this log. */
  get names(): LeaseTable {
    return this.state.leases;
  }

  /** Records held in memory, bytes, and clients remembered. */
  get sizes(): { readonly cacheBytes: number; readonly sessions: number } {
    return { cacheBytes: this.cache.bytes, sessions: this.state.sessions.size };
  }

  /** An installed snapshot is not on the disk yet, and is not handed on before. */
  get isInstalling(): boolean {
    return this.writer.isInstalling;
  }

  /** Returns the first segment's header, which is the snapshot, or null if it is corrupt. */
  readSnapshot(): Uint8Array | null {
    assert(!this.isInstalling, "cannot send a snapshot that is still being installed");
    return this.headerScrubber.read(this.segments.first);
  }

  /** Whether the snapshot is known to be corrupt beyond repair. */
  get isSnapshotCorrupt(): boolean {
    return this.headerScrubber.corrupt.includes(this.segments.first);
  }

  /** The last index that is durable here. */
  get durableIndex(): LogIndex {
    return this.syncedIndex;
  }

  /** Whole records starting with the one that contains `index`, at least one, at most `bytesMax`
   *  beyond the first. Null: beyond lastIndex, before the base, damaged, or still sought. The bytes
   *  do not change in this turn; who needs them longer copies them. */
  read(index: LogIndex, bytesMax: number): LogRead | null {
    if (index <= this.baseIndex || index > this.lastIndex) return null;
    return this.cache.read(index, bytesMax) ?? this.readFromDisk(index, bytesMax);
  }

  /** The same from the disk, which may have rotted, though memory holds it. */
  readFromDisk(index: LogIndex, bytesMax: number): LogRead | null {
    const segment = this.segments.containing(index);
    if (segment === undefined) return null;
    const most = Math.min(bytesMax, this.limits.maxCacheBytes);
    const read = (): LogRead | null => segment.read(index, most, this.readMemory);
    const found = this.guarded(segment, read);
    if (found !== null || segment.isCorruptAt(index)) return found;
    const isOther = this.search !== null;
    this.search ??= { segment, steps: segment.seek(index, this.readMemory), done: () => {} };
    this.searchOn();
    if (this.search !== null) return null;
    // The search for another record has just ended, so this one's can begin.
    return isOther ? this.readFromDisk(index, bytesMax) : this.guarded(segment, read);
  }

  /** What `read` or `checksumAt` did not give just now may be there in a later turn: to look for an
   *  old record takes several. Or it is gone, and that is not durable yet. Nor does a disk that has
   *  failed prove any damage. */
  isReadPending(index: LogIndex): boolean {
    if (this.writer.isStopped) return true;
    if (index <= this.baseIndex) return index >= this.firstEntry;
    return this.search !== null && this.segments.containing(index)?.isCorruptAt(index) === false;
  }

  private searchOn(): void {
    const { search } = this;
    if (search === null) return;
    // One that was replaced meanwhile has no file any more.
    const isHere = this.segments.all.includes(search.segment);
    const step = isHere ? this.guarded(search.segment, () => search.steps.next()) : null;
    if (step?.done === false) return;
    this.search = null;
    this.mayHaveGaps = true;
    if (step !== null) search.done();
  }

  /** Null when the disk refuses, which ends this log. */
  private guarded<T>(segment: SegmentFile, look: () => T): T | null {
    try {
      return look();
    } catch (thrown) {
      this.writer.fail(toDiskError(thrown, segment.name));
      return null;
    } finally {
      this.segments.markRead(segment);
    }
  }

  /** All that was read has been sent or copied: its memory may be used again. */
  releaseReadBuffers(): void {
    this.readMemory.releaseAll();
  }

  /** The chain of the record that contains `index` and the last index of that record; undefined
   *  when unknown. */
  checksumAt(
    index: LogIndex,
  ): { readonly checksum: number; readonly lastIndex: LogIndex } | undefined {
    if (index === this.lastIndex) return { checksum: this.lastChecksum, lastIndex: index };
    if (index === this.baseIndex) return { checksum: this.baseChain, lastIndex: index };
    if (index < this.baseIndex || index > this.lastIndex) return undefined;
    const recent = this.cache.checksumAt(index);
    if (recent !== undefined) return recent;
    const old = this.read(index, 1);
    if (old === null) return undefined;
    const head = readRecordHeader(old.bytes, 0);
    return typeof head === "string"
      ? undefined
      : { checksum: head.chain, lastIndex: head.lastIndex };
  }

  // -------------------------------------------------------------------------------------------
  // Making durable (writer.ts).

  get isFlushing(): boolean {
    return this.writer.isFlushing;
  }

  /** The name of the segment that is written to. */
  get activeSegmentName(): string {
    return this.segments.active.name;
  }

  get unflushedBytes(): number {
    return this.appendedBytes - this.writer.writtenBytes;
  }

  /** False while the disk is full: refuse new entries, stay readable. */
  get acceptsEntries(): boolean {
    return this.writer.acceptsEntries;
  }

  /** How long its disk took for each sync, ms. */
  get syncLatency(): Histogram {
    return this.writer.syncLatency;
  }

  /** Writes the batch that has collected, if none is in flight: calls `started` synchronously to
   *  get a write id, then `done(id)` when durable. False: there is nothing to write, or a write is
   *  in flight; flush again from `done`. */
  flush(started: () => WriteId, done: (id: WriteId) => void): boolean {
    return this.writer.flush(this.lastIndex, started, done);
  }

  /** One step of a search or a replay, the next segment's zeros, and the seal (an empty batch 100
   *  ms after the last one). Call at `nextDeadlineMs`. */
  tick(nowMs: MonotonicMs): void {
    this.searchOn();
    this.replayOn();
    this.nextStepMs = nowMs + STEP_PAUSE_MS;
    this.writer.tick(nowMs);
  }

  nextDeadlineMs(): MonotonicMs {
    const isIdle = this.search === null && this.replay === null;
    const stepMs = isIdle ? Number.POSITIVE_INFINITY : this.nextStepMs;
    return Math.min(stepMs, this.writer.nextDeadlineMs());
  }

  close(): void {
    this.writer.close();
  }

  /** What a segment beginning at `firstIndex` has in its head; `from`: see `historyStart`. */
  headAt(
    firstIndex: LogIndex,
    from: LogIndex,
  ): { readonly snapshot: StateSnapshot | null; readonly termBefore: Term } {
    const derived = this.isStateKnown ? this.state.snapshotBefore(firstIndex, from) : null;
    return {
      snapshot: derived,
      termBefore: termAtIndex(this.state.termRuns, firstIndex - 1, this.baseTerm),
    };
  }

  /** The head of the segment in use is durable, and so is what it says to be gone. */
  begun(): void {
    this.headerScrubber.handleDurable(this.segments.active);
    this.firstEntry = Math.max(this.firstEntry, this.segments.active.header.firstEntry);
    const { firstIndex, termBefore, checksumBefore: checksumBefore } = this.segments.first.header;
    if (this.writer.isInstalling || firstIndex - 1 <= this.baseIndex) return;
    this.baseIndex = firstIndex - 1;
    this.baseTerm = termBefore;
    this.baseChain = checksumBefore;
    this.state.trim(this.baseIndex);
    // What hid something may be gone.
    if (!this.isStateKnown) this.beginReplay();
  }

  /** Everything up to `index` is durable. */
  synced(index: LogIndex): void {
    this.syncedIndex = Math.max(this.syncedIndex, index);
    this.settle();
    this.cache.evict(this.syncedIndex);
  }

  // -------------------------------------------------------------------------------------------
  // Damage.

  /** Damage that is not repaired yet, oldest first. */
  get corruptRanges(): readonly CorruptRange[] {
    // Asked in every turn, and there is hardly ever any.
    if (!this.mayHaveGaps) return NO_DAMAGE;
    const corruptRanges = this.segments.all.flatMap((segment) => this.repair.damageOf(segment));
    this.mayHaveGaps = corruptRanges.length > 0;
    return corruptRanges;
  }

  /** Where the log has to begin to be rid of all damage, for only whole segments go. Null: there is
   *  none, or some in the segment that is written to. */
  get intactFrom(): LogIndex | null {
    const last = this.segments.all.findLast(({ corruptRanges: gaps }) => gaps.length > 0);
    return last === undefined || last === this.segments.active ? null : last.untilIndex;
  }

  /** How far the log reached in which damage was found, until all of that is durable here again;
   *  0: nothing of that kind. Kept on the disk. */
  get lostUpTo(): LogIndex {
    return this.lostEntries.index;
  }

  /** Takes what another member sends for the first gap: records, or the head that its log begins
   *  with. Calls `repaired` when the chain closed on both sides, and all is durable and was read
   *  again. */
  repairFrom(bytes: Uint8Array, repaired: () => void): void {
    if (this.replay !== null || this.writer.isStopped) return;
    this.replay = this.repair.take(bytes, (segment, gap) => {
      const done = (): void => {
        if (segment.isCorruptAt(gap.from)) return;
        if (!this.isStateKnown) this.beginReplay();
        this.settle();
        repaired();
      };
      // It counts as repaired when all of it was read again.
      this.search = { segment, steps: segment.scanInSteps(), done };
      this.searchOn();
    });
    this.replayOn();
  }

  /** After the last gap is filled, or after a truncation behind the last head. */
  private beginReplay(): void {
    this.replay = this.rederive();
    this.replayOn();
  }

  private replayOn(): void {
    const { replay } = this;
    try {
      if (replay?.next().done === true && this.replay === replay) this.replay = null;
    } catch (thrown) {
      this.writer.fail(toDiskError(thrown, "log"));
    }
  }

  /** Reads what the log says from the last head that tells it. Where a gap is in between nothing
   *  changes. */
  private *rederive(): Steps<void> {
    const before = this.derivedBefore(this.lastIndex + 1);
    if (before === null) return;
    const { derived } = before;
    let stepBytes = 0;
    let restedAt = this.appendedBytes;
    for (let index = before.firstIndex; index <= this.lastIndex;) {
      const found = this.read(index, STEP_BYTES);
      if (found === null && this.segments.containing(index)?.isCorruptAt(index) === true) {
        this.lostEntries.raise(this.heldTo);
        this.heldTo = 0;
        return;
      }
      stepBytes += found?.bytes.length ?? STEP_BYTES;
      if (found !== null) {
        advance(derived, found.bytes);
        index = found.lastIndex + 1;
      }
      // A busy leader's entries come faster than steps of one length would get through them.
      const cameBytes = this.appendedBytes - restedAt;
      if (stepBytes < STEP_BYTES + cameBytes && !buggify("short step")) continue;
      stepBytes = 0;
      restedAt = this.appendedBytes;
      yield;
    }
    derived.trim(this.baseIndex);
    // Another member's head tells no terms in front of it: `begun` comes when those entries are
    // gone.
    if ((derived.termRuns[0]?.firstIndex ?? this.lastIndex + 1) > this.baseIndex + 1) return;
    this.state = derived;
    this.isStateKnown = true;
    this.settle();
  }

  /** What the last head in front of `index` tells that has derived values, and where it stands;
   *  null when it cannot be read. */
  private derivedBefore(
    index: LogIndex,
  ): { firstIndex: LogIndex; derived: ReplicatedState } | null {
    // Segments behind a truncation are there until the next write, and tell of what is gone.
    const headMax = Math.min(index, this.writer.writtenIndex + 1);
    const from = this.segments.all.findLast((segment) => {
      return segment.header.snapshot !== null && segment.firstIndex <= headMax;
    });
    assert(from !== undefined, "the header of the first log segment has no snapshot");
    // Repairs the header if it is corrupt.
    this.headerScrubber.read(from);
    const head = this.guarded(from, () => from.readFullHeader().snapshot);
    if (head === null) return null;
    const { firstIndex } = from;
    // Where the log begins nothing counts that was held to be in front.
    const isBefore = (index: LogIndex): boolean =>
      from.header.previousSegment > 0 && index < firstIndex;
    const runs = this.state.termRuns.filter((run) => isBefore(run.firstIndex));
    const held = this.state.configurations.filter((entry) => isBefore(entry.index));
    const configurations = held.length > 0 ? held : head.configurations;
    const told = { ...head, termRuns: runs, configurations };
    return { firstIndex, derived: new ReplicatedState(told, this.limits.maxSessions) };
  }
}
