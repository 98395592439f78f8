/** Holds the versions of all keys, ordered both by key and by revision. */

import { assert } from "../../base/assert.ts";
import { partitionPoint } from "../../base/lists.ts";
import type {
  KeyRange,
  KeyValue,
  LeaseId,
  Revision,
  WatchEvent,
} from "../../protocol/kv/messages.ts";
import { DeletedRanges } from "./deleted-ranges.ts";
import { isTombstone, KeyHistory, type Leaf, tombstoneOf } from "./key-history.ts";
import { KeyIndex } from "./key-index.ts";
import { LeaseKeys } from "./lease-keys.ts";
import { eventOf, keysOf, locate, RevisionEvents, type Write } from "./writes.ts";
import { type KeyString, NO_BYTES, toInterval, toKeyString } from "../../protocol/kv/keys.ts";
import { OVERHEAD_BYTES } from "../../protocol/kv/limits.ts";

/** Everything that is needed to rebuild a `KeySpace`. */
export interface KeySpaceContents {
  readonly revision: Revision;
  readonly compactRevision: Revision;
  /**
   * The versions from before `compactRevision` that are still visible at it, followed by all later
   * versions and tombstones in the order in which they were written. They can be iterated
   * repeatedly.
   */
  readonly versions: Iterable<KeyValue>;
}

/** As in etcd, an empty store has revision 1, and can be compacted at revision 0. */
const EMPTY: KeySpaceContents = { revision: 1, compactRevision: -1, versions: [] };

/** The fields of a key that does not exist. */
export const MISSING_KEY: KeyValue = tombstoneOf(NO_BYTES, 0);

/** The leaf of a key that is not in the index, because only the event of its deletion remains. */
const NO_LEAF: Leaf = { start: "", keys: [], oldest: [], existingCount: 0 };

/** Returns the size that a version or a tombstone counts toward the limits, in bytes. */
export function sizeOf({ key, value }: Pick<KeyValue, "key" | "value">): number {
  return key.length + value.length + OVERHEAD_BYTES;
}

/**
 * A multi-version map from keys to values. It validates no request, and knows leases only as IDs.
 *
 * Versions and events are immutable, so responses and snapshots can refer to them. A deletion is
 * reported as a tombstone, which is a `KeyValue` with version 0.
 */
export class KeySpace {
  /** The deletions up to the compaction revision. A store may replace it from its snapshot. */
  deletedRanges: DeletedRanges;
  #revision: Revision;
  #compactRevision: Revision;
  readonly #index = new KeyIndex();
  readonly #leaseKeys = new LeaseKeys();
  /** The writes from the compaction revision on, oldest first. */
  readonly #writes: Write[] = [];
  #size = 0;
  #processedKeys = 0;
  #currentBytes = 0;
  #historyBytes = 0;

  constructor({ revision, compactRevision, versions }: KeySpaceContents = EMPTY) {
    this.#revision = revision;
    this.#compactRevision = compactRevision;
    this.deletedRanges = new DeletedRanges({ since: compactRevision, ranges: [] });
    for (const kv of versions) this.load(kv);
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
    return this.#size;
  }

  /** The number of keys that this object has deleted or compacted so far, as a measure of work. */
  get processedKeys(): number {
    return this.#processedKeys;
  }

  /** The size of the current versions, in bytes. */
  get currentBytes(): number {
    return this.#currentBytes;
  }

  /** The size of what was superseded or deleted after the compaction revision, with tombstones. */
  get historyBytes(): number {
    return this.#historyBytes;
  }

  /** Returns a key's version now or at a retained revision, or null if the key does not exist. */
  get(name: KeyString, revision = Infinity): KeyValue | null {
    return this.#index.get(name)?.at(revision) ?? null;
  }

  /** Iterates over the keys in a range as they were at a retained revision, in key order. */
  *scan(range: KeyRange, revision = this.#revision, isDescending = false): Generator<KeyValue> {
    if (range.rangeEnd.length === 0) {
      const kv = this.get(toKeyString(range.key), revision);
      if (kv !== null) yield kv;
      return;
    }
    const selection = revision === this.#revision ? "existing" : "retained";
    for (const batch of this.#index.batches(toInterval(range), selection, isDescending))
      for (const history of batch) {
        const kv = history.at(revision);
        if (kv !== null) yield kv;
      }
  }

  /** Counts the keys that were in a range at a retained revision. */
  count(range: KeyRange, revision: Revision): number {
    const interval = toInterval(range);
    if (revision === this.#revision) return this.#index.count(interval, "existing");
    // Either undo the later writes or visit the keys, whichever takes fewer steps.
    const firstLater = this.#positionOf(revision + 1);
    let count = 0;
    if (this.#writes.length - firstLater < this.countRetained(range)) {
      for (const write of this.#writes.slice(firstLater)) {
        if (write.kv !== null && write.kv.version > 1) continue;
        const { from, to } = locate(keysOf(write), interval);
        count += write.kv === null ? to - from : from - to;
      }
      return this.#index.count(interval, "existing") + count;
    }
    for (const batch of this.#index.batches(interval, "retained"))
      for (const history of batch) if (history.at(revision) !== null) count++;
    return count;
  }

  /** Counts the keys in a range that exist at any retained revision. */
  countRetained(range: KeyRange): number {
    return this.#index.count(toInterval(range), "retained");
  }

  /** Returns the keys that are attached to a lease, in byte order. */
  attachedTo(id: LeaseId): Uint8Array[] {
    return [...this.#leaseKeys.batches(id, this.#index)].flat().map(({ key }) => key);
  }

  /**
   * Iterates over the events from a revision on. A compaction invalidates the iterator.
   *
   * @param skip - The number of events of that revision to leave out.
   */
  *eventsFrom(revision: Revision, skip = 0): Generator<WatchEvent> {
    let remaining = skip;
    for (let position = this.#positionOf(revision); position < this.#writes.length; position++) {
      const write = this.#writes[position]!;
      const keys = keysOf(write);
      const first = write.revision === revision ? Math.min(remaining, keys.length) : 0;
      remaining -= first;
      for (let i = first; i < keys.length; i++) yield eventOf(write, keys[i]!);
    }
  }

  /** Returns the events of one retained revision. */
  eventsAt(revision: Revision): RevisionEvents {
    return new RevisionEvents(
      this.#writes.slice(this.#positionOf(revision), this.#positionOf(revision + 1)),
    );
  }

  /** Returns the events of the current revision if that is later than `revision`, or else none. */
  latestEventsAfter(revision: Revision): RevisionEvents {
    if (this.#revision <= revision) return new RevisionEvents([]);
    const previous = this.#writes.findLastIndex((write) => write.revision < this.#revision);
    return new RevisionEvents(this.#writes.slice(previous + 1));
  }

  /** Writes a version of a key at `revision`, which is the current revision or the next one. */
  put(revision: Revision, key: Uint8Array, value: Uint8Array, lease: LeaseId): void {
    const history = this.#index.getOrAdd(toKeyString(key), key);
    const previous = history.current;
    const kv: KeyValue = {
      key: history.key,
      createRevision: previous?.createRevision ?? revision,
      modRevision: revision,
      version: (previous?.version ?? 0) + 1,
      value,
      lease,
    };
    this.#writes.push(this.#put(history, kv));
    this.#advanceTo(revision);
  }

  /**
   * Deletes the keys in a range, or those of a lease, and returns their number.
   *
   * @param revision - The current revision or the next one.
   */
  delete(revision: Revision, keys: KeyRange | LeaseId): number {
    const batches =
      typeof keys === "bigint"
        ? this.#leaseKeys.batches(keys, this.#index)
        : this.#index.batches(toInterval(keys), "existing");
    const target: KeyHistory[] = [];
    let historyBytes = 0;
    for (const batch of batches) {
      historyBytes += this.#delete(batch, revision);
      target.push(...batch);
    }
    if (target.length === 0) return 0;
    this.#writes.push({ revision, historyBytes, kv: null, target });
    this.#advanceTo(revision);
    return target.length;
  }

  /**
   * Adds a version or tombstone from a snapshot or an import, without changing the revision. The
   * calls must have the order of `KeySpaceContents.versions`.
   */
  load(kv: KeyValue): void {
    const name = toKeyString(kv.key);
    const revision = kv.modRevision;
    let write: Write;
    if (isTombstone(kv)) {
      const history = this.#index.get(name) ?? new KeyHistory(name, kv.key, NO_LEAF);
      const historyBytes = history.current === null ? 0 : this.#delete([history], revision);
      write = { revision, historyBytes, kv: null, target: [history] };
    } else write = this.#put(this.#index.getOrAdd(name, kv.key), kv);
    if (revision >= this.#compactRevision) this.#writes.push(write);
    if (revision <= this.#compactRevision && write.historyBytes > 0) this.#freeHistory([write]);
  }

  /** Returns the lowest revision at which a compaction frees at least `bytes` of history. */
  revisionThatFrees(bytes: number): Revision {
    let freed = 0;
    return this.#writes.find(({ historyBytes }) => (freed += historyBytes) >= bytes)!.revision;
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
    const compacted = this.#writes.slice(0, this.#positionOf(revision + 1));
    // A compaction beyond the current revision skips revisions after a restore or recovery. The
    // previous cluster may have deleted any key in those, so forget what is known about deletions.
    if (revision > this.#revision)
      this.deletedRanges = new DeletedRanges({ since: revision, ranges: [] });
    else this.deletedRanges.addWrites(compacted);
    this.#compactRevision = revision;
    this.#revision = Math.max(this.#revision, revision);
    // The writes at the compaction revision remain, but the versions before them do not.
    this.#freeHistory(compacted);
    this.#writes.splice(0, this.#positionOf(revision));
  }

  /**
   * Returns the contents as they are now. Later commands do not change the result, so the caller
   * can iterate over it in steps. The call copies only one reference for each key and each write.
   */
  contents(): KeySpaceContents {
    const { revision, compactRevision } = this;
    const oldest = this.#index.oldestVersions();
    const writes = this.#writes.slice();
    function* versions(): Generator<KeyValue> {
      for (const batch of oldest)
        for (const kv of batch) if (kv.modRevision < compactRevision) yield kv;
      for (const write of writes) {
        if (write.kv === null)
          for (const { key } of write.target) yield tombstoneOf(key, write.revision);
        else yield write.kv;
      }
    }
    return { revision, compactRevision, versions: { [Symbol.iterator]: versions } };
  }

  #advanceTo(revision: Revision): void {
    assert(
      revision === this.#revision || revision === this.#revision + 1,
      () => `a write has revision ${revision}, but the store is at ${this.#revision}`,
    );
    this.#revision = revision;
  }

  /** Makes `kv` the current version of its key, and updates the sizes. */
  #put(history: KeyHistory, kv: KeyValue): Write {
    const historyBytes = history.currentBytes;
    if (history.current === null) this.#size++;
    this.#leaseKeys.detach(history);
    history.put(kv, sizeOf(kv));
    this.#leaseKeys.attach(history);
    this.#currentBytes += history.currentBytes - historyBytes;
    this.#historyBytes += historyBytes;
    return { revision: kv.modRevision, historyBytes, kv, target: history };
  }

  /** Deletes existing keys, updates the sizes, and returns the growth of the history in bytes. */
  #delete(keys: readonly KeyHistory[], revision: Revision): number {
    let versionBytes = 0;
    let tombstoneBytes = 0;
    for (const history of keys) {
      versionBytes += history.currentBytes;
      tombstoneBytes += history.key.length + OVERHEAD_BYTES;
    }
    for (const history of keys) {
      this.#leaseKeys.detach(history);
      history.delete(revision);
    }
    this.#size -= keys.length;
    this.#processedKeys += keys.length;
    this.#currentBytes -= versionBytes;
    this.#historyBytes += versionBytes + tombstoneBytes;
    return versionBytes + tombstoneBytes;
  }

  /** Discards the versions that writes up to the compaction revision have superseded or deleted. */
  #freeHistory(writes: readonly Write[]): void {
    const leaves = new Set<Leaf>();
    for (const write of writes) {
      if (write.historyBytes === 0) continue;
      this.#historyBytes -= write.historyBytes;
      write.historyBytes = 0;
      for (const history of keysOf(write)) {
        this.#processedKeys++;
        history.compact(this.#compactRevision);
        if (!history.isEmpty) continue;
        leaves.add(history.leaf);
        history.leaf = NO_LEAF;
      }
    }
    this.#index.removeEmpty(leaves);
  }

  /** Returns the position of the first write at `revision` or later. */
  #positionOf(revision: Revision): number {
    return partitionPoint(this.#writes, (write) => write.revision < revision);
  }
}
