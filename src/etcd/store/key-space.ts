/** Holds the versions of all keys, ordered both by key and by revision. */

import { bulkLoad } from "sorted-btree/extended/bulkLoad.js";
import {
  EVENT_TYPE,
  type KeyRange,
  type KeyValue,
  type LeaseId,
  type Revision,
  type WatchEvent,
} from "../messages.ts";
import { type KeyString, NO_BYTES, rangeContains, toInterval, toKeyString } from "./keys.ts";
import { OVERHEAD_BYTES } from "./limits.ts";

/** The number of keys per tree node. Counting a range takes one step per node, so it is large. */
const TREE_NODE_SIZE = 256;

type Tree<Value> = ReturnType<typeof bulkLoad<KeyString, Value>>;

/** Everything that is needed to rebuild a `KeySpace`. */
export interface KeySpaceContents {
  readonly revision: Revision;
  readonly compactRevision: Revision;
  /**
   * The versions from before `compactRevision` that are still visible at it, followed by all later
   * versions and tombstones in the order in which they were written.
   */
  readonly versions: readonly KeyValue[];
}

/** As in etcd, an empty store has revision 1, and can be compacted at revision 0. */
const EMPTY: KeySpaceContents = { revision: 1, compactRevision: -1, versions: [] };

/** Returns the size that a version or a tombstone counts toward the limits, in bytes. */
export function sizeOf({ key, value }: Pick<KeyValue, "key" | "value">): number {
  return key.length + value.length + OVERHEAD_BYTES;
}

/**
 * A multi-version map from keys to values. It checks nothing, and knows leases only as IDs.
 *
 * Versions and events are immutable, so responses and snapshots can refer to them. A deletion is
 * stored as a tombstone, which is a `KeyValue` with version 0.
 */
export class KeySpace {
  #revision: Revision;
  #compactRevision: Revision;
  /** The current version of each key that exists. */
  readonly #current: Tree<KeyValue>;
  /** The retained versions and tombstones of each key, oldest first. */
  readonly #versions: Tree<KeyValue[]>;
  /** The events from the compaction revision on, oldest first. */
  readonly #events: WatchEvent[] = [];
  /** For each event, the bytes that it has added to `historyBytes`. */
  readonly #eventBytes: number[] = [];
  #currentBytes = 0;
  #historyBytes = 0;

  constructor({ revision, compactRevision, versions }: KeySpaceContents = EMPTY) {
    this.#revision = revision;
    this.#compactRevision = compactRevision;
    // Sorting the keys once is several times faster than inserting each into the trees.
    const byKey = new Map<KeyString, KeyValue[]>();
    for (const kv of versions) {
      const name = toKeyString(kv.key);
      const earlier = byKey.get(name);
      this.#record(kv, earlier ?? []);
      if (earlier === undefined) byKey.set(name, [kv]);
      else earlier.push(kv);
    }
    const names = [...byKey.keys()].sort();
    const lists = names.map((name) => byKey.get(name)!);
    this.#versions = createTree(names, lists);
    this.#current = createTree(
      names.filter((_, position) => !isTombstone(lists[position]!.at(-1)!)),
      lists.map((list) => list.at(-1)!).filter((kv) => !isTombstone(kv)),
    );
    this.compact(compactRevision);
  }

  /** The revision of the latest write. */
  get revision(): Revision {
    return this.#revision;
  }

  /** The oldest revision that can be read or watched, or -1 before the first compaction. */
  get compactRevision(): Revision {
    return this.#compactRevision;
  }

  /** The size of the current versions, in bytes. */
  get currentBytes(): number {
    return this.#currentBytes;
  }

  /** The size of what was superseded or deleted after the compaction revision, with tombstones. */
  get historyBytes(): number {
    return this.#historyBytes;
  }

  /** Returns the current version of a key, or null if the key does not exist. */
  get(name: KeyString): KeyValue | null {
    return this.#current.get(name) ?? null;
  }

  /** Iterates over the keys in a range as they were at a retained revision, in key order. */
  *scan(range: KeyRange, revision = this.#revision, isDescending = false): Generator<KeyValue> {
    const { start, end } = toInterval(range);
    const tree = revision === this.#revision ? this.#current : this.#versions;
    const entries = isDescending ? tree.entriesReversed(end, undefined, true) : tree.entries(start);
    for (const [name, found] of entries) {
      if (name < start || name >= end) return;
      const kv = Array.isArray(found) ? versionAt(found, revision) : found;
      if (kv !== null) yield kv;
    }
  }

  /** Counts the keys that were in a range at a retained revision. */
  count(range: KeyRange, revision: Revision): number {
    const { start, end } = toInterval(range);
    if (start >= end) return 0;
    const currentCount = this.#current.forRange(start, end, false);
    if (revision === this.#revision) return currentCount;
    // Either undo the later events or visit the keys, whichever takes fewer steps.
    const laterEventCount = this.#events.length - this.#positionOf(revision + 1);
    let count = 0;
    if (laterEventCount < currentCount) {
      for (const { kv } of this.eventsFrom(revision + 1))
        if (kv.version <= 1 && rangeContains(range, kv.key)) count += isTombstone(kv) ? 1 : -1;
      return currentCount + count;
    }
    this.#versions.forRange(start, end, false, (_, versions) => {
      if (versionAt(versions, revision) !== null) count++;
    });
    return count;
  }

  /** Iterates over the retained events from a revision on. A compaction invalidates the iterator. */
  *eventsFrom(revision: Revision): Generator<WatchEvent> {
    for (let position = this.#positionOf(revision); position < this.#events.length; position++)
      yield this.#events[position]!;
  }

  /** Writes a version of a key at `revision`, which is the current revision or the next one. */
  put(revision: Revision, key: Uint8Array, value: Uint8Array, lease: LeaseId): void {
    const name = toKeyString(key);
    const previous = this.get(name);
    const kv: KeyValue = {
      key: previous?.key ?? key,
      createRevision: previous?.createRevision ?? revision,
      modRevision: revision,
      version: (previous?.version ?? 0) + 1,
      value,
      lease,
    };
    this.#current.set(name, kv);
    this.#append(name, kv);
  }

  /** Deletes an existing key at `revision`, which is the current revision or the next one. */
  delete(revision: Revision, key: Uint8Array): void {
    const name = toKeyString(key);
    this.#current.delete(name);
    this.#append(name, {
      key,
      createRevision: 0,
      modRevision: revision,
      version: 0,
      value: NO_BYTES,
      lease: 0n,
    });
  }

  /** Returns the lowest revision at which a compaction reduces `historyBytes` by at least `bytes`. */
  revisionThatFrees(bytes: number): Revision {
    let position = 0;
    for (let freed = this.#eventBytes[0]!; freed < bytes; freed += this.#eventBytes[position]!)
      position++;
    return this.#events[position]!.kv.modRevision;
  }

  /**
   * Discards everything that is not needed to read or watch from `revision` on. If `revision` is in
   * the future, it becomes the current revision.
   */
  compact(revision: Revision): void {
    const start = this.#positionOf(revision);
    const end = this.#positionOf(revision + 1);
    for (let position = 0; position < end; position++) {
      const bytes = this.#eventBytes[position]!;
      if (bytes === 0) continue;
      const event = this.#events[position]!;
      this.#discardVersions(toKeyString(event.kv.key), revision);
      this.#historyBytes -= bytes;
      this.#eventBytes[position] = 0;
      // The events at the compaction revision remain, but the versions before them do not.
      if (position >= start) this.#events[position] = { ...event, prevKv: null };
    }
    this.#events.splice(0, start);
    this.#eventBytes.splice(0, start);
    this.#compactRevision = revision;
    this.#revision = Math.max(this.#revision, revision);
  }

  /** Returns the contents as they are now. Later writes do not change the result. */
  contents(): KeySpaceContents {
    const versions: KeyValue[] = [];
    this.#versions.forEachPair((_, list) => {
      if (list[0]!.modRevision < this.#compactRevision) versions.push(list[0]!);
    });
    for (const { kv } of this.#events) versions.push(kv);
    return { revision: this.#revision, compactRevision: this.#compactRevision, versions };
  }

  #append(name: KeyString, kv: KeyValue): void {
    const earlier = this.#versions.get(name);
    this.#record(kv, earlier ?? []);
    if (earlier === undefined) this.#versions.set(name, [kv]);
    else earlier.push(kv);
    this.#revision = kv.modRevision;
  }

  /** Adds the event for a new version or tombstone, and updates the sizes. */
  #record(kv: KeyValue, earlier: readonly KeyValue[]): void {
    const last = earlier.at(-1);
    const supersededBytes = last === undefined || isTombstone(last) ? 0 : sizeOf(last);
    this.#currentBytes += (isTombstone(kv) ? 0 : sizeOf(kv)) - supersededBytes;
    if (kv.modRevision < this.#compactRevision) return;
    // A transaction can write a key twice. As in etcd, `prevKv` is from before the transaction.
    const prevKv = kv.version === 1 ? null : versionAt(earlier, kv.modRevision - 1);
    this.#events.push({ type: isTombstone(kv) ? EVENT_TYPE.delete : EVENT_TYPE.put, kv, prevKv });
    const bytes = supersededBytes + (isTombstone(kv) ? sizeOf(kv) : 0);
    this.#eventBytes.push(bytes);
    this.#historyBytes += bytes;
  }

  /** Discards the versions of a key that no read at `revision` or later can see. */
  #discardVersions(name: KeyString, revision: Revision): void {
    const versions = this.#versions.get(name);
    if (versions === undefined) return;
    const end = countLeading(versions, (kv) => kv.modRevision <= revision);
    const count = end === 0 || isTombstone(versions[end - 1]!) ? end : end - 1;
    if (count === versions.length) this.#versions.delete(name);
    // Copy the rest, because an array that shrinks in place may retain its capacity.
    else if (count > 0) this.#versions.set(name, versions.slice(count));
  }

  /** Returns the position of the first event at `revision` or later. */
  #positionOf(revision: Revision): number {
    return countLeading(this.#events, ({ kv }) => kv.modRevision < revision);
  }
}

function createTree<Value>(sortedNames: KeyString[], values: Value[]): Tree<Value> {
  return bulkLoad(sortedNames, values, TREE_NODE_SIZE, compareKeyStrings);
}

function compareKeyStrings(a: KeyString, b: KeyString): number {
  if (a < b) return -1;
  return a === b ? 0 : 1;
}

function isTombstone(kv: KeyValue): boolean {
  return kv.version === 0;
}

/** Returns the version of a key that is visible at `revision`, or null if there is none. */
function versionAt(versions: readonly KeyValue[], revision: Revision): KeyValue | null {
  const count = countLeading(versions, (kv) => kv.modRevision <= revision);
  return count === 0 || isTombstone(versions[count - 1]!) ? null : versions[count - 1]!;
}

/** Counts the items that match, by binary search. They must precede all items that do not. */
function countLeading<Item>(items: readonly Item[], matches: (item: Item) => boolean): number {
  let low = 0;
  for (let high = items.length; low < high;) {
    const middle = (low + high) >>> 1;
    if (matches(items[middle]!)) low = middle + 1;
    else high = middle;
  }
  return low;
}
