/**
 * Remembers roughly where compactions have discarded deletions, in bounded memory. With that, the
 * store can prove that a watch from a compacted revision has missed no deletion.
 */

import { partitionPoint, partitionRange } from "../../base/lists.ts";
import {
  AFTER_ALL_KEYS,
  commonPrefixLength,
  type KeyInterval,
  type KeyString,
  toKeyString,
} from "../../formats/kv/keys.ts";
import type { Revision } from "../../formats/kv/messages.ts";
import type { RecordAddress, RecordReader } from "./records.ts";

/**
 * The limit on the key ranges that record where compacted deletions happened. At the limit,
 * neighboring ranges are merged until half as many remain, which saves memory but loses precision.
 */
export const MAX_DELETED_RANGES = 1_024;
/** The number of keys above which the deletions of one revision are recorded as one range. */
const MAX_SEPARATE_KEYS = 128;
/**
 * The number of ranges after which a compaction records all its remaining deletions as one range.
 * This bounds the duration of the compaction.
 */
export const MAX_ADDED_RANGES = 20_000;
/**
 * The longest prefix of a deleted key that is remembered, to bound the memory. A longer key is
 * recorded as if all keys with that prefix may have been deleted.
 */
const MAX_KEY_LENGTH = 128;

/** Keys of which some may have been deleted, at `revision` or earlier. */
interface DeletedRange extends KeyInterval {
  readonly revision: Revision;
}

/** Everything that is needed to rebuild a `DeletedRanges`. Snapshots store the fields by name. */
export interface DeletedRangesContents {
  /** The revision before which any key may have been deleted. */
  readonly since: Revision;
  /** The later deletions, in key order. The ranges do not overlap. */
  readonly ranges: readonly DeletedRange[];
}

/**
 * Remembers roughly which keys were deleted in revisions that have been compacted, so that a watch
 * from such a revision can continue if it has missed nothing. It may report a deletion that never
 * happened, but it omits none.
 */
export class DeletedRanges {
  readonly #since: Revision;
  #ranges: DeletedRange[];

  constructor({ since, ranges }: DeletedRangesContents) {
    this.#since = since;
    this.#ranges = [...ranges];
  }

  /** The first revision that the summary covers. */
  get since(): Revision {
    return this.#since;
  }

  /** Records some deletions, which are in the order of their revisions. */
  addTombstones(records: RecordReader, tombstones: readonly RecordAddress[]): void {
    const revisionAt = (position: number) => records.modRevision(tombstones[position]!);
    for (let first = 0, added = 0; first < tombstones.length;) {
      if (added >= MAX_ADDED_RANGES) return this.#addSpan(records, tombstones.slice(first));
      const revision = revisionAt(first);
      const end = partitionRange(first, tombstones.length, (at) => revisionAt(at) <= revision);
      const group = tombstones.slice(first, end);
      if (group.length > MAX_SEPARATE_KEYS) this.#addSpan(records, group);
      else
        for (const address of group) {
          const name = toKeyString(records.key(address));
          this.#add(name, name, revision);
        }
      added += group.length > MAX_SEPARATE_KEYS ? 1 : group.length;
      first = end;
    }
  }

  /** Reports whether a key in an interval may have been deleted at revision `from` or later. */
  mayInclude({ start, end }: KeyInterval, from: Revision): boolean {
    const endPosition = partitionPoint(this.#ranges, (range) => range.start < end);
    const overlapping = this.#ranges.slice(this.#positionOf(start), endPosition);
    return from < this.#since || overlapping.some(({ revision }) => revision >= from);
  }

  /** Returns the contents as they are now. */
  contents(): DeletedRangesContents {
    return { since: this.#since, ranges: [...this.#ranges] };
  }

  /** Records one range that covers all keys of some deletions. */
  #addSpan(records: RecordReader, tombstones: readonly RecordAddress[]): void {
    let lowest = tombstones[0]!;
    let highest = lowest;
    for (const address of tombstones) {
      if (records.compareKeys(address, highest) > 0) highest = address;
      else if (records.compareKeys(address, lowest) < 0) lowest = address;
    }
    const revision = records.modRevision(tombstones.at(-1)!);
    this.#add(toKeyString(records.key(lowest)), toKeyString(records.key(highest)), revision);
  }

  /** Adds a range and merges it with those that it overlaps. `revision` must not decrease. */
  #add(lowest: KeyString, highest: KeyString, revision: Revision): void {
    const ranges = this.#ranges;
    let start = cut(lowest);
    let end = cut(highest) + (highest.length > MAX_KEY_LENGTH ? AFTER_ALL_KEYS : "\0");
    const first = this.#positionOf(start);
    let next = first;
    for (let other; (other = ranges[next]) !== undefined && other.start < end; next++) {
      if (other.start < start) start = other.start;
      if (other.end > end) end = other.end;
    }
    ranges.splice(first, next - first, { start, end, revision });
    if (ranges.length >= MAX_DELETED_RANGES) this.#ranges = mergeClosest(ranges);
  }

  /** Returns the position of the first range that ends after a key. */
  #positionOf(name: KeyString): number {
    return partitionPoint(this.#ranges, ({ end }) => end <= name);
  }
}

/**
 * Halves the number of ranges by closing the gaps whose two sides have the longest common prefix.
 * Many deletions under one prefix therefore do not affect a watch on another prefix.
 */
function mergeClosest(ranges: readonly DeletedRange[]): DeletedRange[] {
  const lengths = ranges.map(({ start }, position) =>
    position === 0 ? -1 : commonPrefixLength(ranges[position - 1]!.end, start),
  );
  const closestFirst = [...ranges.keys()].sort((a, b) => lengths[b]! - lengths[a]!);
  const joinsPrevious = new Set(closestFirst.slice(0, ranges.length / 2));
  const merged: DeletedRange[] = [];
  for (const [position, range] of ranges.entries()) {
    const { start, revision } = joinsPrevious.has(position) ? merged.pop()! : range;
    merged.push({ start, end: range.end, revision: Math.max(revision, range.revision) });
  }
  return merged;
}

/** Shortens a long key. It returns a copy, because a slice would retain the whole key. */
function cut(name: KeyString): KeyString {
  return name.length <= MAX_KEY_LENGTH ? name : name.split("", MAX_KEY_LENGTH).join("");
}
