/** The segment list. */

import { assert } from "../../base/assert.ts";
import { partitionPoint } from "../../base/lists.ts";
import type { LogIndex } from "../../base/types.ts";
import type { SegmentFile } from "./segment-file.ts";
import type { BriefHeader } from "./segment-header.ts";

/** Files of old segments that stay open. */
const MAX_OPEN_FILES = 8;

/** Where the terms and configurations begin that the head of a segment behind `earlier` has to tell: a
 *  head that was written while damage hid them tells none, so the next one tells its share too. */
export function historyStart(earlier: readonly SegmentFile[]): LogIndex {
  return earlier.findLast(({ header: head }) => head.snapshot !== null)?.firstIndex ?? 0;
}

/** The segments that make up the log now, oldest first; the last one is written to. */
export class SegmentList {
  private segments: SegmentFile[];
  /** Least recently read first. */
  private readonly recentlyRead: SegmentFile[] = [];

  constructor(segments: readonly SegmentFile[]) {
    this.segments = [...segments];
  }

  get all(): readonly SegmentFile[] {
    return this.segments;
  }

  get first(): SegmentFile {
    const first = this.segments[0];
    assert(first !== undefined, "the log has no segments");
    return first;
  }

  get active(): SegmentFile {
    const active = this.segments.at(-1);
    assert(active !== undefined, "the log has no segments");
    return active;
  }

  /** The one that holds `index`, if the log does. */
  containing(index: LogIndex): SegmentFile | undefined {
    return this.segments[
      partitionPoint(this.segments, ({ firstIndex }) => firstIndex <= index) - 1
    ];
  }

  /** Makes `segment` the one in use; gives back those that it replaces, to be deleted once it is
   *  durable. */
  activate(segment: SegmentFile): readonly SegmentFile[] {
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

  /** One is written anew, under its name. */
  replaceRewritten(old: SegmentFile, header: BriefHeader, bytes: number): SegmentFile {
    old.close();
    const rewritten = old.afterRewrite(header, bytes);
    this.segments = this.segments.map((segment) => (segment === old ? rewritten : segment));
    return rewritten;
  }

  /** Takes out those in front of the one that the log begins with, to be deleted. */
  trim(logStart: LogIndex): readonly SegmentFile[] {
    return this.segments.splice(
      0,
      partitionPoint(this.segments, ({ firstIndex }) => firstIndex < logStart),
    );
  }

  /** Notes that a segment was read: few files stay open, the others are opened again when somebody
   *  reads them. */
  markRead(segment: SegmentFile): void {
    const at = this.recentlyRead.indexOf(segment);
    if (at >= 0) this.recentlyRead.splice(at, 1);
    this.recentlyRead.push(segment);
    if (this.recentlyRead.length <= MAX_OPEN_FILES) return;
    const oldest = this.recentlyRead.shift();
    if (oldest !== this.active) oldest?.close();
  }

  close(): void {
    for (const segment of this.segments) segment.close();
  }
}
