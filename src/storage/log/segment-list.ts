/** The segment list. */

import { assert } from "../../base/assert.ts";
import { partitionPoint } from "../../base/lists.ts";
import type { LogIndex } from "../../base/types.ts";
import type { SegmentFile } from "./segment-file.ts";
import type { BriefHead } from "./segment-header.ts";

/** Files of old segments that stay open. */
const OPEN_FILES_MAX = 8;

/** Where the terms and configurations begin that the head of a segment behind `held` has to tell: a
 *  head that was written while damage hid them tells none, so the next one tells its share too. */
export function toldFrom(held: readonly SegmentFile[]): LogIndex {
  return held.findLast(({ head }) => head.derived !== null)?.firstIndex ?? 0;
}

/** The segments that make up the log now, oldest first; the last one is written to. */
export class SegmentList {
  private items: SegmentFile[];
  /** Least recently read first. */
  private readonly openOld: SegmentFile[] = [];

  constructor(segments: readonly SegmentFile[]) {
    this.items = [...segments];
  }

  get all(): readonly SegmentFile[] {
    return this.items;
  }

  get first(): SegmentFile {
    const first = this.items[0];
    assert(first !== undefined, "the log has no segments");
    return first;
  }

  get current(): SegmentFile {
    const current = this.items.at(-1);
    assert(current !== undefined, "the log has no segments");
    return current;
  }

  /** The one that holds `index`, if the log does. */
  of(index: LogIndex): SegmentFile | undefined {
    return this.items[partitionPoint(this.items, ({ firstIndex }) => firstIndex <= index) - 1];
  }

  /** Makes `segment` the one in use; gives back those that it replaces, to be deleted once it is
   *  durable. */
  enter(segment: SegmentFile): readonly SegmentFile[] {
    const isGone = (old: SegmentFile): boolean => {
      return old.firstIndex >= segment.firstIndex || segment.head.previous === 0;
    };
    const gone = this.items.filter(isGone);
    this.items = this.items.filter((old) => !isGone(old));
    const last = this.items.at(-1);
    last?.endBefore(segment.firstIndex, segment.head.chainBefore);
    if (last !== undefined) this.read(last);
    this.items.push(segment);
    return gone;
  }

  /** One is written anew, under its name. */
  renew(old: SegmentFile, head: BriefHead, bytes: number): SegmentFile {
    old.close();
    const renewed = old.renewed(head, bytes);
    this.items = this.items.map((segment) => (segment === old ? renewed : segment));
    return renewed;
  }

  /** Takes out those in front of the one that the log begins with, to be deleted. */
  trim(logStart: LogIndex): readonly SegmentFile[] {
    return this.items.splice(
      0,
      partitionPoint(this.items, ({ firstIndex }) => firstIndex < logStart),
    );
  }

  /** Notes that a segment was read: few files stay open, the others are opened again when somebody
   *  reads them. */
  read(segment: SegmentFile): void {
    const at = this.openOld.indexOf(segment);
    if (at >= 0) this.openOld.splice(at, 1);
    this.openOld.push(segment);
    if (this.openOld.length <= OPEN_FILES_MAX) return;
    const oldest = this.openOld.shift();
    if (oldest !== this.current) oldest?.close();
  }

  close(): void {
    for (const segment of this.items) segment.close();
  }
}
