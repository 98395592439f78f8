/**
 * Verifies the segment headers of a running node in the background. Writes the spare copy of each
 * header (header-copies.ts), and repairs a corrupt header from that copy.
 */

import type { MonotonicMs } from "../../base/types.ts";
import { toDiskError } from "../../base/os/disk.ts";
import type { DiskLogOptions } from "../types.ts";
import { maybeWriteHeaderCopy, restoreHeader } from "./header-copies.ts";
import type { SegmentFile } from "./segment-file.ts";
import { isHeaderOf } from "./segment-header.ts";
import type { SegmentList } from "./segment-list.ts";
import type { LogWriter } from "./writer.ts";

/** The pause between two header checks while some headers have never been checked. */
const FIRST_CHECK_INTERVAL_MS = 50;
/** The pause between two header checks once every header has been checked. */
const CHECK_INTERVAL_MS = 1_000;
/**
 * The number of bytes of a segment header that the background corruption check may read per
 * interval. A larger header, up to 4 MiB, is followed by a proportionally longer pause.
 */
const BYTES_PER_INTERVAL = 65_536;

/** Checks the segment headers of an open log in rotation, and also before the log uses a header. */
export class HeaderScrubber {
  /** The number of headers that were repaired since the log was opened. */
  repaired = 0;
  /**
   * The number of times since the log was opened that both a header and its copy were found
   * corrupt.
   */
  unrepairable = 0;
  readonly #options: Pick<DiskLogOptions, "disk" | "canAllocate">;
  readonly #segments: SegmentList;
  readonly #writer: LogWriter;
  /** The segments whose header and copy are both unusable. */
  readonly #corrupt = new Set<SegmentFile>();
  /** The segments whose header may have no copy yet. `tick` checks the last element first. */
  #unchecked: SegmentFile[];
  #rotation = 0;
  #nextCheckMs: MonotonicMs = 0;

  constructor(
    options: Pick<DiskLogOptions, "disk" | "canAllocate">,
    segments: SegmentList,
    writer: LogWriter,
  ) {
    this.#options = options;
    this.#segments = segments;
    this.#writer = writer;
    this.#unchecked = [...segments.all];
  }

  /** The segments of the log whose header cannot be repaired. */
  get corrupt(): readonly SegmentFile[] {
    for (const segment of this.#corrupt)
      if (!this.#segments.all.includes(segment)) this.#corrupt.delete(segment);
    return [...this.#corrupt];
  }

  /** Schedules the copy of a header that has just become durable. */
  handleDurable(segment: SegmentFile): void {
    this.#unchecked = this.#unchecked.filter(
      (old) => this.#segments.containing(old.firstIndex) === old,
    );
    this.#unchecked.push(segment);
    this.#nextCheckMs = 0;
  }

  /** Returns the time at which `tick` must be called next. */
  nextDeadlineMs(): MonotonicMs {
    return this.#writer.isStopped ? Infinity : this.#nextCheckMs;
  }

  /** Checks one header and its copy, and repairs whichever is corrupt. */
  tick(nowMs: MonotonicMs): void {
    const { all, active } = this.#segments;
    const segment = this.#unchecked.pop() ?? all[this.#rotation++ % all.length]!;
    const intervalMs = this.#unchecked.length > 0 ? FIRST_CHECK_INTERVAL_MS : CHECK_INTERVAL_MS;
    this.#nextCheckMs =
      nowMs + intervalMs * Math.ceil(segment.header.headerBytes / BYTES_PER_INTERVAL);
    if (!all.includes(segment) || (segment === active && this.#writer.isWritingHeader)) return;
    const header = this.read(segment);
    if (header !== null)
      this.#catchDiskError(segment, () => maybeWriteHeaderCopy(this.#options, segment, header));
  }

  /**
   * Returns the verified header of a segment, after repairing it if necessary. Returns null if it
   * cannot be repaired or the disk has failed.
   */
  read(segment: SegmentFile): Uint8Array | null {
    return this.#catchDiskError(segment, () => {
      let header: Uint8Array | null = segment.readHeaderBytes();
      if (!isHeaderOf(header, segment.header)) {
        header = restoreHeader(this.#options.disk, segment);
        if (header !== null) this.repaired += 1;
      }
      if (header === null && !this.#corrupt.has(segment)) this.unrepairable += 1;
      if (header === null) this.#corrupt.add(segment);
      else this.#corrupt.delete(segment);
      return header;
    });
  }

  #catchDiskError<T>(segment: SegmentFile, action: () => T): T | null {
    if (this.#writer.isStopped) return null;
    try {
      return action();
    } catch (thrown) {
      this.#writer.fail(toDiskError(thrown, segment.name));
      return null;
    } finally {
      this.#segments.markRead(segment);
    }
  }
}
