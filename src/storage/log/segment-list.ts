/**
 * Maintains the ordered list of the segments that make up a log, and limits how many of their files
 * are open.
 */

import { assert } from "../../base/assert.ts";
import { partitionPoint } from "../../base/lists.ts";
import type { LogIndex } from "../../base/types.ts";
import type { SegmentFile } from "./segment-file.ts";
import type { BriefHeader } from "./segment-header.ts";

/** The number of recently read segment files that stay open. */
const MAX_OPEN_FILES = 8;

/**
 * Returns the index from which the header of a new segment must list terms and configurations. That
 * is the start of the latest `earlier` segment with a snapshot, because a header without a snapshot
 * lists none.
 */
export function historyStart(earlier: readonly SegmentFile[]): LogIndex {
  return earlier.findLast(({ header }) => header.snapshot !== null)?.firstIndex ?? 0;
}

/** The segments of a log, oldest first. The last one, the active segment, receives new records. */
export class SegmentList {
  private segments: SegmentFile[];
  /** The segments whose files may be open, least recently read first. */
  private readonly recentlyRead: SegmentFile[] = [];

  constructor(segments: readonly SegmentFile[]) {
    this.segments = [...segments];
  }

  /** All segments, oldest first. */
  get all(): readonly SegmentFile[] {
    return this.segments;
  }

  /** The oldest segment. Its header is the snapshot that the leader sends to a lagging follower. */
  get first(): SegmentFile {
    const first = this.segments[0];
    assert(first !== undefined, "the log has no segments");
    return first;
  }

  /** The segment that receives new records. */
  get active(): SegmentFile {
    const active = this.segments.at(-1);
    assert(active !== undefined, "the log has no segments");
    return active;
  }

  /**
   * Returns the segment that covers `index`, or undefined if the index precedes the first segment.
   */
  containing(index: LogIndex): SegmentFile | undefined {
    return this.segments[
      partitionPoint(this.segments, ({ firstIndex }) => firstIndex <= index) - 1
    ];
  }

  /**
   * Makes `segment` the active segment.
   *
   * @returns The segments that it replaces completely. The caller deletes them once `segment` is
   *   durable.
   */
  activate(segment: SegmentFile): readonly SegmentFile[] {
    assert(
      segment.header.segmentNumber > this.active.header.segmentNumber,
      "the number of a segment was used again",
    );
    const isReplaced = (old: SegmentFile): boolean => {
      return old.firstIndex >= segment.firstIndex || segment.header.previousSegment === 0;
    };
    const replaced = this.segments.filter(isReplaced);
    this.segments = this.segments.filter((old) => !isReplaced(old));
    const last = this.segments.at(-1);
    last?.endBefore(segment.firstIndex, segment.header.checksumBefore);
    if (last !== undefined) this.markRead(last);
    this.segments.push(segment);
    return replaced;
  }

  /**
   * Replaces `old` in the list after a repair has rewritten its file, and returns the new segment.
   */
  replaceRewritten(old: SegmentFile, header: BriefHeader, bytes: number): SegmentFile {
    old.close();
    const rewritten = old.afterRewrite(header, bytes);
    this.segments = this.segments.map((segment) => (segment === old ? rewritten : segment));
    return rewritten;
  }

  /**
   * Removes and returns the segments that start before `firstStoredIndex`. The caller deletes their
   * files.
   */
  trim(firstStoredIndex: LogIndex): readonly SegmentFile[] {
    return this.segments.splice(
      0,
      partitionPoint(this.segments, ({ firstIndex }) => firstIndex < firstStoredIndex),
    );
  }

  /**
   * Marks a segment as recently read. If too many files are open, closes the least recently read
   * file.
   */
  markRead(segment: SegmentFile): void {
    const position = this.recentlyRead.indexOf(segment);
    if (position >= 0) this.recentlyRead.splice(position, 1);
    this.recentlyRead.push(segment);
    if (this.recentlyRead.length <= MAX_OPEN_FILES) return;
    const oldest = this.recentlyRead.shift();
    if (oldest !== this.active) oldest?.close();
  }

  /** Closes the files of all segments. */
  close(): void {
    for (const segment of this.segments) segment.close();
  }
}
