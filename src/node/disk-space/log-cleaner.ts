/**
 * Carries out a cleaning on the leader (formats/cleaning.ts): it copies the user entries
 * of the old part of the log to the end, and then appends the cleaning record that deletes that
 * part. cleaning-plan.ts decides when.
 *
 * The work runs in small steps between the appends of clients. It ends with the leader's term, and
 * the next leader starts again. The copies of an abandoned cleaning are deleted by a later one.
 */

import type { Steps } from "../../base/steps.ts";
import { buggify } from "../../base/buggify.ts";
import type { Clock } from "../../base/os/clock.ts";
import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import {
  type CopyLocation,
  encodeCopy,
  encodeCopyList,
  MAX_COPIES,
  pieceBytesFor,
  RangeCleaner,
} from "../../formats/cleaning.ts";
import { encodeCleaning } from "../../formats/control-command.ts";
import { RECORD_KIND, type RecordKind } from "../../formats/record.ts";
import type { Core } from "../../raft/core.ts";
import { STEP_BYTES } from "../../storage/log/steps.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";
import type { Emit } from "../events.ts";
import type { DiskQuorum } from "./disk-quorum.ts";
import type { AppendInternal } from "../replica/internal-entries.ts";

/** The number of copies that may be uncommitted or unwritten, so that clients need not wait. */
const MAX_COPIES_IN_FLIGHT = 4;
/** The number of reads, of `STEP_BYTES` each, in one step. */
const READS_PER_STEP = 4;
/**
 * The size up to which copies may use the space that a node reserves for a trim. A log with few
 * user entries can therefore be cleaned even if the disks are full.
 */
export const MAX_RESERVED_BYTES = 64 << 10;
/**
 * The time without progress after which a cleaning no longer promises free space. It also covers
 * the end of a cleaning: the node then creates a file, measures the disk and creates another file,
 * and each of those steps can wait for a second.
 */
const PROGRESS_TIMEOUT_MS = 5_000;

/** The dependencies of `LogCleaner`. */
export interface LogCleanerDependencies {
  readonly core: Pick<Core, "role" | "term" | "commitIndex" | "termAt">;
  readonly log: DiskLog;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly diskQuorum: Pick<DiskQuorum, "availableBytes">;
  readonly append: AppendInternal;
  readonly emit: Emit;
}

/** Runs one cleaning at a time. Only the leader uses it. */
export class LogCleaner {
  readonly #deps: LogCleanerDependencies;
  /** The cleaning in progress, and a test of whether it is still possible and needed. */
  #running: { readonly steps: Steps<boolean>; readonly isCurrent: () => boolean } | null = null;
  /** The index at which a cleaning last had to give up because of a corrupt record, or 0. */
  #corruptIndex: LogIndex = 0;
  /** The time at which the latest cleaning last made progress, or -Infinity if it was abandoned. */
  #progressMs: MonotonicMs = -Infinity;

  constructor(deps: LogCleanerDependencies) {
    this.#deps = deps;
  }

  /** Whether a cleaning is in progress, so that `step` has work to do. */
  get isBusy(): boolean {
    return this.#running !== null;
  }

  /**
   * Whether a cleaning is advancing, or has ended so recently that the disk may still look full.
   */
  get isFreeingSpace(): boolean {
    return this.#deps.clock.monotonicMs() - this.#progressMs < PROGRESS_TIMEOUT_MS;
  }

  /** Reports whether a quorum of the voters has space for copies of the given total size. */
  hasSpaceFor(copyBytes: number): boolean {
    const { log, diskQuorum } = this.#deps;
    if (copyBytes <= MAX_RESERVED_BYTES) return true;
    return log.acceptsEntries && copyBytes < diskQuorum.availableBytes();
  }

  /**
   * Starts to clean the log before an index, unless a cleaning is in progress, or its
   * record is not yet committed and durable. Until then, this node may not see the copies.
   *
   * @param before - The first index of a committed record. The store must need no earlier one.
   * @param copyBytes - The estimated size of the user entries before that index.
   */
  maybeStart(before: LogIndex, copyBytes: number): void {
    const { core, log } = this.#deps;
    const { term } = core;
    const { cleaning, trim } = log.state.summary;
    const isSettled = cleaning.index <= Math.min(core.commitIndex, log.durableIndex);
    if (this.isBusy || !isSettled || !this.hasSpaceFor(copyBytes)) return;
    if (before <= Math.max(cleaning.before, trim.firstEntry, log.firstReadableIndex)) return;
    // Each attempt would append the copies before the corrupt record again, and fill the disk.
    const corrupt = this.#corruptIndex;
    if (corrupt >= log.firstRetainedIndex && log.readRetained(corrupt, 0) === null) return;
    this.#corruptIndex = 0;
    // A trim within the old part does no harm, unless it overtakes the copying.
    const isCurrent = (): boolean =>
      core.role === "leader" && core.term === term && log.state.summary.trim.firstEntry < before;
    this.#running = { steps: this.#clean(before, copyBytes), isCurrent };
    this.#recordProgress();
    this.step();
  }

  /** Continues the cleaning in progress, if any. */
  step(): void {
    for (let reads = 0; reads < READS_PER_STEP && this.#running !== null; reads += 1) {
      const { steps, isCurrent } = this.#running;
      const result = isCurrent() ? steps.next() : null;
      if (result?.done === false) continue;
      this.#running = null;
      if (result?.value === true) this.#recordProgress();
      else this.#progressMs = -Infinity;
    }
  }

  #recordProgress(): void {
    this.#progressMs = this.#deps.clock.monotonicMs();
  }

  /**
   * Gives up and returns false if a user entry cannot be read or the disks fill up. The trimmer
   * then tries again.
   */
  *#clean(before: LogIndex, copyBytes: number): Steps<boolean> {
    const { core, log } = this.#deps;
    const firstEntry = log.firstRetainedIndex;
    const pieceBytes = buggify("small append") ? 1 : pieceBytesFor(copyBytes);
    const cleaner = yield* this.#createCleaner(firstEntry, pieceBytes);
    if (cleaner === null) return false;
    const copies: CopyLocation[] = [];
    let bytes = 0;
    while (cleaner.nextIndex < before) {
      if (!(yield* this.#advance(cleaner, firstEntry, before))) return false;
      this.#recordProgress();
      if (cleaner.nextIndex >= before) cleaner.finish();
      for (const piece of cleaner.takePieces()) {
        const awaitedIndex = copies.at(-MAX_COPIES_IN_FLIGHT)?.copyIndex ?? 0;
        while (Math.min(core.commitIndex, log.durableIndex) < awaitedIndex) yield;
        bytes += piece.bytes.length;
        const isSmall = bytes <= MAX_RESERVED_BYTES;
        if (!isSmall && (!log.acceptsEntries || this.#deps.diskQuorum.availableBytes() <= 0))
          return false;
        if (copies.length === MAX_COPIES) return false;
        const copyIndex = yield* this.#append(RECORD_KIND.copy, encodeCopy(piece));
        copies.push({ firstIndex: piece.firstIndex, copyIndex });
      }
    }
    const cleaning = { firstEntry, before, bytes, copies: encodeCopyList(copies) };
    const index = yield* this.#append(RECORD_KIND.cleaning, encodeCleaning(cleaning));
    while (core.commitIndex < index) yield;
    this.#deps.emit({ type: "cleaned", before });
    return true;
  }

  /** Returns a cleaner for the range that starts with the record that contains `firstEntry`. */
  *#createCleaner(firstEntry: LogIndex, pieceBytes: number): Steps<RangeCleaner | null> {
    const { log } = this.#deps;
    for (;;) {
      const read = log.readRetained(firstEntry, 0);
      if (read !== null) return new RangeCleaner(read.firstIndex, read.prevChecksum, pieceBytes);
      if (!log.isRetainedReadPending(firstEntry)) return null;
      yield;
    }
  }

  /**
   * Passes the next records to `cleaner`. Does not read a segment that has no user entries, so that
   * cleaning a log of commands is cheap. Returns false if the records are unreadable.
   */
  *#advance(cleaner: RangeCleaner, firstEntry: LogIndex, before: LogIndex): Steps<boolean> {
    const { core, log } = this.#deps;
    // The first record may begin with entries that have been trimmed.
    const nextIndex = Math.max(cleaner.nextIndex, firstEntry);
    const segment = log.closedSegments.find(({ lastIndex }) => lastIndex >= nextIndex);
    const isSkippable =
      segment !== undefined &&
      segment.lastIndex < before &&
      segment.lastClientIndex < cleaner.nextIndex;
    if (isSkippable) {
      const { lastIndex, lastChecksum: checksum } = segment;
      cleaner.skip({ lastIndex, checksum, term: core.termAt(lastIndex)! });
      return true;
    }
    const read = log.readRetained(nextIndex, STEP_BYTES);
    if (read === null && !log.isRetainedReadPending(nextIndex)) {
      this.#corruptIndex = nextIndex;
      return false;
    }
    if (read !== null) cleaner.add(read.bytes, before);
    yield;
    return true;
  }

  *#append(kind: RecordKind, payload: Uint8Array): Steps<LogIndex> {
    for (;;) {
      const index = this.#deps.append(kind, payload);
      if (index !== null) return index;
      yield;
    }
  }
}
