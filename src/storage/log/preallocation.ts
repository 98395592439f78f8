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
const PAUSE_MS = 4;
/** Of a segment: so far filling stays ahead of what is used of the one before. */
const AHEAD_SHARE = 0.25;
/** How long to wait before trying again on a full disk. */
const FULL_RETRY_MS = 1_000;

export interface PreparedSegment {
  readonly creation: number;
  readonly bytes: number;
  readonly file: DiskFile;
}

interface PreallocatorEvents {
  /** Whether so many bytes may be taken from the disk now. */
  readonly mayTake: (bytes: number) => boolean;
  /** A segment is ready, or the disk is full: look again. */
  readonly changed: () => void;
  readonly fatal: (error: DiskError) => void;
}

export class Preallocator {
  /** True while the disk is full. */
  full = false;
  private readonly disk: Disk;
  private readonly events: PreallocatorEvents;
  private nextCreation: number;
  private ready: PreparedSegment | null;
  private preparing: PreparedSegment | null = null;
  private filledTo = 0;
  /** Before filling goes on, or a full disk is tried again; `untilMs` is null until the next tick
   *  has said what time it is. */
  private rest: { readonly ms: number; untilMs: MonotonicMs | null } | null = null;
  /** How much of the segment in use is used, 0 to 1. */
  private usedShare = 0;
  private wantedBytes = 0;
  private closed = false;

  /** `ready`: one left by the process before; `nextCreation`: the number after every one in use or
   *  ready. */
  constructor(
    disk: Disk,
    nextCreation: number,
    ready: PreparedSegment | null,
    events: PreallocatorEvents,
  ) {
    this.disk = disk;
    this.nextCreation = nextCreation;
    this.ready = ready;
    this.events = events;
  }

  get isReady(): boolean {
    return this.ready !== null;
  }

  /** Starts preparing one of at least `bytes`, unless one is ready or under way. `usedShare`: of
   *  the segment in use, 0 to 1; what is prepared is kept ahead of it. */
  want(bytes: number, usedShare: number): void {
    this.wantedBytes = bytes;
    this.usedShare = usedShare;
    if (this.rest !== null && this.preparing !== null && this.isLate(this.preparing)) this.goOn();
    if (this.ready !== null || this.preparing !== null || this.full || this.closed) return;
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
    this.disk.remove(segmentName(ready.creation));
    this.nextCreation = ready.creation;
    return null;
  }

  tick(nowMs: MonotonicMs): void {
    if (this.rest === null || this.closed) return;
    this.rest.untilMs ??= nowMs + this.rest.ms;
    if (nowMs >= this.rest.untilMs) this.goOn();
  }

  nextDeadlineMs(): MonotonicMs {
    return this.rest === null ? Number.POSITIVE_INFINITY : (this.rest.untilMs ?? 0);
  }

  close(): void {
    this.closed = true;
    this.ready?.file.close();
    this.preparing?.file.close();
  }

  private goOn(): void {
    const { preparing } = this;
    this.rest = null;
    if (preparing === null) this.begin();
    else this.guarded(null, () => this.fill(preparing));
  }

  private begin(): void {
    if (!this.events.mayTake(this.wantedBytes)) return this.waitForRoom();
    this.guarded(null, () => {
      const creation = this.nextCreation;
      const file = this.disk.open(preparingName(creation), true);
      this.preparing = { creation, bytes: this.wantedBytes, file };
      this.filledTo = 0;
      this.fill(this.preparing);
    });
  }

  /** Writes zeros a chunk at a time, off the loop: entries go on meanwhile. */
  private fill(segment: PreparedSegment): void {
    const isOvertaken = this.filledTo / segment.bytes < this.usedShare;
    // The disk need not write everything twice when it has the most to do. A sync takes longer
    // where no zeros were written, so only then.
    if (isOvertaken && this.usedShare > AHEAD_SHARE && segment.file.allocate(segment.bytes))
      this.filledTo = segment.bytes;
    const from = this.filledTo;
    const to = Math.min(from + (isOvertaken ? LATE_CHUNK_BYTES : CHUNK_BYTES), segment.bytes);
    segment.file.writeDurablyAsync(from, ZEROS.subarray(0, to - from), (error) => {
      this.guarded(error, () => {
        this.filledTo = to;
        if (to >= segment.bytes) this.publish(segment);
        else if (this.isLate(segment)) this.fill(segment);
        else this.rest = { ms: PAUSE_MS, untilMs: null };
      });
    });
  }

  /** True when the segment in use may be full before this one is ready. */
  private isLate({ bytes }: PreparedSegment): boolean {
    return this.filledTo / bytes < this.usedShare + AHEAD_SHARE;
  }

  private publish(segment: PreparedSegment): void {
    this.disk.rename(preparingName(segment.creation), segmentName(segment.creation));
    this.disk.syncDirectoryAsync((error) => {
      this.guarded(error, () => {
        this.nextCreation = segment.creation + 1;
        this.ready = segment;
        this.preparing = null;
        this.full = false;
        this.events.changed();
      });
    });
  }

  private guarded(error: DiskError | null, go: () => void): void {
    if (this.closed) return;
    try {
      if (error !== null) throw toDiskError(error, "segment");
      go();
    } catch (thrown) {
      this.failed(toDiskError(thrown, "segment"));
    }
  }

  private failed(error: DiskError): void {
    if (!isDiskFull(error)) {
      this.events.fatal(error);
      return;
    }
    this.preparing?.file.close();
    this.preparing = null;
    const name = preparingName(this.nextCreation);
    if (this.disk.exists(name)) this.disk.remove(name);
    this.waitForRoom();
  }

  private waitForRoom(): void {
    this.full = true;
    this.rest = { ms: FULL_RETRY_MS, untilMs: null };
    this.events.changed();
  }
}

/** A segment full of zeros that has no name yet, blocking: the first one of a directory and the one
 *  that recovery begins. Throws DiskError. */
export function fillNow(disk: Disk, creation: number, bytes: number): PreparedSegment {
  const file = disk.open(preparingName(creation), true);
  for (let from = 0; from < bytes; from += CHUNK_BYTES) {
    file.writeSync(from, ZEROS.subarray(0, Math.min(CHUNK_BYTES, bytes - from)));
  }
  return { creation, bytes, file };
}

/** Names what `fillNow` made, after its head and first batch were written and synced: a segment
 *  that is there and empty says that the one before it was begun for good. Throws DiskError. */
export function nameNow(disk: Disk, { creation, file }: PreparedSegment): DiskFile {
  file.close();
  disk.rename(preparingName(creation), segmentName(creation));
  disk.syncDirectory();
  return disk.open(segmentName(creation), false);
}
