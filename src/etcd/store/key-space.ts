/** Holds the versions of all keys, ordered both by key and by revision. */

import { assert } from "../../base/assert.ts";
import {
  EVENT_TYPE,
  type KeyRange,
  type KeyValue,
  type LeaseId,
  type Revision,
  type WatchEvent,
} from "../../protocol/kv/messages.ts";
import { countKeys, countLeading, createKeyTree, type KeyTree, removeKeys } from "./key-tree.ts";
import {
  type KeyString,
  NO_BYTES,
  rangeContains,
  toInterval,
  toKeyString,
} from "../../protocol/kv/keys.ts";
import { OVERHEAD_BYTES } from "../../protocol/kv/limits.ts";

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

/** The fields of a key that does not exist. */
export const MISSING_KEY: KeyValue = {
  key: NO_BYTES,
  createRevision: 0,
  modRevision: 0,
  version: 0,
  value: NO_BYTES,
  lease: 0n,
};

/** Returns the size that a version or a tombstone counts toward the limits, in bytes. */
export function sizeOf({ key, value }: Pick<KeyValue, "key" | "value">): number {
  return key.length + value.length + OVERHEAD_BYTES;
}

/**
 * A multi-version map from keys to values. It validates no request, and knows leases only as IDs.
 *
 * Versions and events are immutable, so responses and snapshots can refer to them. A deletion is
 * stored as a tombstone, which is a `KeyValue` with version 0.
 */
export class KeySpace {
  #revision: Revision;
  #compactRevision: Revision;
  /** The retained versions and tombstones of each key, oldest first. No list is empty. */
  readonly #versions = new Map<KeyString, KeyValue[]>();
  /** The same lists in key order, for ranges at old revisions. */
  #retained: KeyTree<KeyValue[]>;
  /** The lists of the keys that exist now, so that a current range skips no deleted keys. */
  #existing: KeyTree<KeyValue[]>;
  /** The events from the compaction revision on, oldest first. */
  readonly #events: WatchEvent[] = [];
  /** For each event, the bytes that it has added to `historyBytes`. */
  readonly #eventBytes: number[] = [];
  #currentBytes = 0;
  #historyBytes = 0;

  constructor({ revision, compactRevision, versions }: KeySpaceContents = EMPTY) {
    this.#revision = revision;
    this.#compactRevision = compactRevision;
    for (const kv of versions) this.#append(toKeyString(kv.key), kv);
    // Sorting the keys once is several times faster than inserting each into the trees.
    const names = [...this.#versions.keys()].sort();
    const lists = names.map((name) => this.#versions.get(name)!);
    const exists = lists.map((list) => latestOf(list) !== null);
    this.#retained = createKeyTree(names, lists);
    this.#existing = createKeyTree(
      names.filter((_, position) => exists[position]),
      lists.filter((_, position) => exists[position]),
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

  /** The number of keys that exist now. */
  get size(): number {
    return this.#existing.size;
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
    return latestOf(this.#versions.get(name) ?? []);
  }

  /** Iterates over the keys in a range as they were at a retained revision, in key order. */
  *scan(range: KeyRange, revision = this.#revision, isDescending = false): Generator<KeyValue> {
    if (range.rangeEnd.length === 0) {
      const kv = versionAt(this.#versions.get(toKeyString(range.key)) ?? [], revision);
      if (kv !== null) yield kv;
      return;
    }
    const { start, end } = toInterval(range);
    const tree = revision === this.#revision ? this.#existing : this.#retained;
    const entries = isDescending ? tree.entriesReversed(end, undefined, true) : tree.entries(start);
    for (const [name, versions] of entries) {
      if (name < start || name >= end) return;
      const kv = versionAt(versions, revision);
      if (kv !== null) yield kv;
    }
  }

  /** Counts the keys that were in a range at a retained revision. */
  count(range: KeyRange, revision: Revision): number {
    const interval = toInterval(range);
    const currentCount = countKeys(this.#existing, interval);
    if (revision === this.#revision) return currentCount;
    // Either undo the later events or visit the keys, whichever takes fewer steps.
    const laterEventCount = this.#events.length - this.#positionOf(revision + 1);
    let count = 0;
    if (laterEventCount < countKeys(this.#retained, interval)) {
      for (const { kv } of this.eventsFrom(revision + 1))
        if (kv.version <= 1 && rangeContains(range, kv.key)) count += isTombstone(kv) ? 1 : -1;
      return currentCount + count;
    }
    this.#retained.forRange(interval.start, interval.end, false, (_, versions) => {
      if (versionAt(versions, revision) !== null) count++;
    });
    return count;
  }

  /** Counts the keys in a range that exist at any retained revision. */
  countRetained(range: KeyRange): number {
    return countKeys(this.#retained, toInterval(range));
  }

  /** Iterates over the events from a revision on. A compaction invalidates the iterator. */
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
    const versions = this.#append(name, kv);
    if (versions.length === 1) this.#retained.set(name, versions);
    if (previous === null) this.#existing.set(name, versions);
    this.#advanceTo(revision);
  }

  /** Deletes current versions at `revision`, which is the current revision or the next one. */
  delete(revision: Revision, kvs: readonly KeyValue[]): void {
    if (kvs.length === 0) return;
    const names = kvs.map(({ key }) => toKeyString(key));
    for (const [position, { key }] of kvs.entries())
      this.#append(names[position]!, { ...MISSING_KEY, key, modRevision: revision });
    this.#existing = removeKeys(this.#existing, names, (list) => latestOf(list) === null);
    this.#advanceTo(revision);
  }

  /** Returns the lowest revision at which a compaction frees at least `bytes` of history. */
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
    assert(
      revision >= this.#compactRevision,
      () => `a compaction at revision ${revision} follows one at ${this.#compactRevision}`,
    );
    const start = this.#positionOf(revision);
    const end = this.#positionOf(revision + 1);
    const removed: KeyString[] = [];
    for (let position = 0; position < end; position++) {
      const bytes = this.#eventBytes[position]!;
      if (bytes === 0) continue;
      const event = this.#events[position]!;
      const name = toKeyString(event.kv.key);
      if (this.#discardVersions(name, revision)) removed.push(name);
      this.#historyBytes -= bytes;
      this.#eventBytes[position] = 0;
      // The events at the compaction revision remain, but the versions before them do not.
      if (position >= start)
        this.#events[position] = { type: event.type, kv: event.kv, prevKv: null };
    }
    this.#retained = removeKeys(this.#retained, removed, (list) => list.length === 0);
    this.#events.splice(0, start);
    this.#eventBytes.splice(0, start);
    this.#compactRevision = revision;
    this.#revision = Math.max(this.#revision, revision);
  }

  /** Returns the contents as they are now. Later writes do not change the result. */
  contents(): KeySpaceContents {
    const versions: KeyValue[] = [];
    this.#retained.forEachPair((_, list) => {
      if (list[0]!.modRevision < this.#compactRevision) versions.push(list[0]!);
    });
    for (const { kv } of this.#events) versions.push(kv);
    return { revision: this.#revision, compactRevision: this.#compactRevision, versions };
  }

  #advanceTo(revision: Revision): void {
    assert(
      revision === this.#revision || revision === this.#revision + 1,
      () => `a write has revision ${revision}, but the store is at ${this.#revision}`,
    );
    this.#revision = revision;
  }

  /** Appends a version or tombstone to the list of its key, and returns that list. */
  #append(name: KeyString, kv: KeyValue): KeyValue[] {
    let versions = this.#versions.get(name);
    this.#record(kv, versions ?? []);
    if (versions === undefined) this.#versions.set(name, (versions = [kv]));
    else versions.push(kv);
    return versions;
  }

  /** Adds the event for a new version or tombstone, and updates the sizes. */
  #record(kv: KeyValue, earlier: readonly KeyValue[]): void {
    const superseded = latestOf(earlier);
    const supersededBytes = superseded === null ? 0 : sizeOf(superseded);
    this.#currentBytes += (isTombstone(kv) ? 0 : sizeOf(kv)) - supersededBytes;
    if (kv.modRevision < this.#compactRevision) return;
    // A transaction can write a key twice. As in etcd, `prevKv` is from before the transaction.
    const prevKv = kv.version === 1 ? null : versionAt(earlier, kv.modRevision - 1);
    this.#events.push({ type: isTombstone(kv) ? EVENT_TYPE.delete : EVENT_TYPE.put, kv, prevKv });
    const bytes = supersededBytes + (isTombstone(kv) ? sizeOf(kv) : 0);
    this.#eventBytes.push(bytes);
    this.#historyBytes += bytes;
  }

  /**
   * Discards the versions of a key that no read at `revision` or later can see. Returns true if it
   * has discarded the last one.
   */
  #discardVersions(name: KeyString, revision: Revision): boolean {
    const versions = this.#versions.get(name);
    if (versions === undefined) return false;
    const end = countLeading(versions, (kv) => kv.modRevision <= revision);
    const count = end === 0 || isTombstone(versions[end - 1]!) ? end : end - 1;
    if (count < versions.length) {
      if (count > 0) versions.splice(0, count);
      return false;
    }
    versions.length = 0;
    return this.#versions.delete(name);
  }

  /** Returns the position of the first event at `revision` or later. */
  #positionOf(revision: Revision): number {
    return countLeading(this.#events, ({ kv }) => kv.modRevision < revision);
  }
}

function isTombstone(kv: KeyValue): boolean {
  return kv.version === 0;
}

/** Returns the version of a key that is visible at `revision`, or null if there is none. */
function versionAt(versions: readonly KeyValue[], revision: Revision): KeyValue | null {
  const count = countLeading(versions, (kv) => kv.modRevision <= revision);
  return count === 0 || isTombstone(versions[count - 1]!) ? null : versions[count - 1]!;
}

/** Returns the current version of a key, or null if there is none. */
function latestOf(versions: readonly KeyValue[]): KeyValue | null {
  if (versions.length === 0) return null;
  const last = versions[versions.length - 1]!;
  return isTombstone(last) ? null : last;
}
