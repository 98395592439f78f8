/** Finds in the index when a range of keys has changed, so that a watch can skip other history. */

import type { Revision } from "../../formats/kv/messages.ts";
import type { Leaf } from "./leaf.ts";
import type { RecordReader } from "./records.ts";

/** The number of index entries that cost about as much to examine as one event. */
const ENTRIES_PER_EVENT = 8;

/** The entries of a leaf from position `from` up to, but not including, `to`. */
export interface LeafPart {
  readonly leaf: Leaf;
  readonly from: number;
  readonly to: number;
}

/** The revisions that have changed a range of keys. Any change to the index invalidates it. */
export class RangeChanges {
  /** The cost of the first call of `next`, as a number of examined events. */
  readonly costEvents: number;
  readonly #records: RecordReader;
  readonly #parts: readonly LeafPart[];
  readonly #since: Revision;
  /** The revisions that `next` has not passed, latest first. Null before its first call. */
  #revisions: Revision[] | null = null;

  /** @param parts - The entries of the range, in each leaf that may have changed since `since`. */
  constructor(records: RecordReader, parts: readonly LeafPart[], since: Revision) {
    this.#records = records;
    this.#parts = parts;
    this.#since = since;
    this.costEvents = parts.reduce((sum, { from, to }) => sum + to - from, 0) / ENTRIES_PER_EVENT;
  }

  /** Returns the first change at `revision` or later, or Infinity. `revision` must not decrease. */
  next(revision: Revision): Revision {
    const revisions = (this.#revisions ??= this.#search());
    while ((revisions.at(-1) ?? Infinity) < revision) revisions.pop();
    return revisions.at(-1) ?? Infinity;
  }

  /** A put is the start of a version, and a deletion is the end of one. */
  #search(): Revision[] {
    const revisions: Revision[] = [];
    for (const { leaf, from, to } of this.#parts) {
      this.#records.prefetch(leaf.addresses, from, to);
      for (let position = from; position < to; position++) {
        const start = this.#records.modRevision(leaf.addresses[position]!);
        const end = leaf.ends[position]!;
        if (start >= this.#since) revisions.push(start);
        if (end >= this.#since && end !== Infinity) revisions.push(end);
      }
    }
    return revisions.toSorted((a, b) => b - a);
  }
}
