/** Holds the retained versions of one key. */

import { partitionPoint } from "../../base/lists.ts";
import { type KeyString, NO_BYTES } from "../../protocol/kv/keys.ts";
import type { KeyValue, Revision } from "../../protocol/kv/messages.ts";

/** A group of adjacent keys in the `KeyIndex`. */
export interface Leaf {
  /** The lowest key that belongs to this leaf. */
  readonly start: KeyString;
  /** The retained keys, in key order. */
  keys: KeyHistory[];
  /**
   * The oldest retained version of each key, or null if its history is empty. A snapshot copies
   * these arrays, which is many times faster than visiting each key.
   */
  oldest: (KeyValue | null)[];
  /** The number of keys in this leaf that are not deleted. */
  existingCount: number;
}

/**
 * The versions and deletions of a key. A store has millions of these objects and can delete all
 * keys in one command, so a key with one version needs no array, and a deletion allocates nothing.
 */
export class KeyHistory {
  readonly name: KeyString;
  readonly key: Uint8Array;
  leaf: Leaf;
  /** The size of the current version in bytes, or 0 if there is none. */
  currentBytes = 0;
  /** The list in `LeaseKeys` that has this key, or null if the key has no lease. */
  leaseList: KeyHistory[] | null = null;
  /** The position of this key in `leaseList`. */
  leasePosition = 0;
  /** The versions and tombstones before `#newest`, oldest first, or null if there are none. */
  #older: KeyValue[] | null = null;
  /** The newest version, which may have been deleted, or null if the history is empty. */
  #newest: KeyValue | null = null;
  /** The revision that has deleted `#newest`, or 0. */
  #deletedAt: Revision = 0;

  constructor(name: KeyString, key: Uint8Array, leaf: Leaf) {
    this.name = name;
    this.key = key;
    this.leaf = leaf;
  }

  /** True if no version is retained. */
  get isEmpty(): boolean {
    return this.#newest === null;
  }

  /** The current version, or null if the key does not exist. */
  get current(): KeyValue | null {
    return this.#deletedAt === 0 ? this.#newest : null;
  }

  /** Returns the version that is visible at `revision`, or null if there is none. */
  at(revision: Revision): KeyValue | null {
    if (this.#newest === null || this.#isDeletedAt(revision)) return null;
    if (this.#newest.modRevision <= revision) return this.#newest;
    const kv = this.#older?.[countUpTo(this.#older, revision) - 1];
    return kv === undefined || isTombstone(kv) ? null : kv;
  }

  /** Makes `kv`, which has a size of `bytes`, the current version. */
  put(kv: KeyValue, bytes: number): void {
    if (this.current === null) this.leaf.existingCount++;
    if (this.#newest !== null) {
      (this.#older ??= []).push(this.#newest);
      if (this.#deletedAt !== 0) this.#older.push(tombstoneOf(this.key, this.#deletedAt));
    }
    this.#newest = kv;
    this.#deletedAt = 0;
    this.currentBytes = bytes;
    if (this.#older === null) this.#updateOldest();
  }

  /** Deletes the current version, which must exist. */
  delete(revision: Revision): void {
    this.leaf.existingCount--;
    this.#deletedAt = revision;
    this.currentBytes = 0;
  }

  /** Discards the versions that no read at `revision` or later can see. */
  compact(revision: Revision): void {
    const older = this.#older;
    // A compaction calls this method for each write of the key, so later calls must be cheap.
    if (this.#newest === null) return;
    if (this.#isDeletedAt(revision)) this.#newest = this.#older = null;
    else if (older === null || (older[1] ?? this.#newest).modRevision > revision) return;
    else if (this.#newest.modRevision <= revision) this.#older = null;
    else {
      const end = countUpTo(older, revision);
      older.splice(0, isTombstone(older[end - 1]!) ? end : end - 1);
      if (older.length === 0) this.#older = null;
    }
    this.#updateOldest();
  }

  /** Appends the key to another leaf. The caller removes it from the lists of its previous leaf. */
  moveTo(leaf: Leaf): void {
    if (this.current !== null) {
      this.leaf.existingCount--;
      leaf.existingCount++;
    }
    leaf.keys.push(this);
    leaf.oldest.push(this.#oldest);
    this.leaf = leaf;
  }

  get #oldest(): KeyValue | null {
    return this.#older?.[0] ?? this.#newest;
  }

  #updateOldest(): void {
    this.leaf.oldest[this.leaf.keys.indexOf(this)] = this.#oldest;
  }

  #isDeletedAt(revision: Revision): boolean {
    return this.#deletedAt !== 0 && this.#deletedAt <= revision;
  }
}

/** Returns the `KeyValue` that stands for the deletion of a key. */
export function tombstoneOf(key: Uint8Array, modRevision: Revision): KeyValue {
  return { key, createRevision: 0, modRevision, version: 0, value: NO_BYTES, lease: 0n };
}

/** Returns true if `kv` stands for a deletion. */
export function isTombstone(kv: KeyValue): boolean {
  return kv.version === 0;
}

function countUpTo(versions: readonly KeyValue[], revision: Revision): number {
  return partitionPoint(versions, (kv) => kv.modRevision <= revision);
}
