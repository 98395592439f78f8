/** Holds some adjacent entries of the `KeyIndex`, in typed arrays. */

import type { Revision } from "../../protocol/kv/messages.ts";
import type { Address } from "./records.ts";

/** The keys to consider: those that exist now, or also the deleted keys that have a history. */
export type KeySelection = "existing" | "retained";

/** A list of entries with a fixed capacity. Each entry is one position in the three arrays. */
export class Leaf {
  /** The record of each version. */
  readonly addresses: Uint32Array;
  /** The revision that has superseded or deleted each version, or Infinity if it is current. */
  readonly ends: Float64Array;
  /** 1 for the newest version of its key, even if it is deleted, and otherwise 0. */
  readonly #isNewest: Uint8Array;
  /** The number of entries. */
  length = 0;
  #existingKeys = 0;
  #retainedKeys = 0;
  /** The lowest of the `ends`. A compaction before that revision skips the leaf. */
  #firstEnd: Revision = Infinity;

  constructor(capacity: number) {
    this.addresses = new Uint32Array(capacity);
    this.ends = new Float64Array(capacity);
    this.#isNewest = new Uint8Array(capacity);
  }

  /** Returns true if an entry is the newest version of a selected key. */
  isSelected(position: number, selection: KeySelection): boolean {
    if (selection === "existing") return this.ends[position] === Infinity;
    return this.#isNewest[position] === 1;
  }

  /** Counts the selected entries from `from` up to `to`. For the whole leaf, it examines none. */
  count(selection: KeySelection, from: number, to: number): number {
    if (to - from === this.length)
      return selection === "existing" ? this.#existingKeys : this.#retainedKeys;
    let count = 0;
    for (let position = from; position < to; position++)
      if (this.isSelected(position, selection)) count++;
    return count;
  }

  /** Inserts a current version. The leaf must not be full. */
  insert(position: number, address: Address): void {
    if (position < this.length) {
      this.addresses.copyWithin(position + 1, position, this.length);
      this.ends.copyWithin(position + 1, position, this.length);
      this.#isNewest.copyWithin(position + 1, position, this.length);
    }
    this.#set(position, address, Infinity, 1);
  }

  /** Ends a current version at `revision`. */
  end(position: number, revision: Revision): void {
    this.ends[position] = revision;
    this.#existingKeys--;
    this.#firstEnd = Math.min(this.#firstEnd, revision);
  }

  /** Records that the newest version of a key, which may be deleted, is followed by another. */
  supersede(position: number, revision: Revision): void {
    if (this.isSelected(position, "existing")) this.end(position, revision);
    this.#isNewest[position] = 0;
    this.#retainedKeys--;
  }

  /** Moves the entries from `start` on to the end of another leaf, which must have room. */
  moveTail(start: number, target: Leaf): void {
    for (let position = start; position < this.length; position++) this.#copyTo(target, position);
    this.#clear();
    for (let position = 0; position < start; position++) this.#copyTo(this, position);
  }

  /** Removes the entries that have ended at `revision` or before. */
  removeEnded(revision: Revision, onRemoved: (address: Address) => void): void {
    if (this.#firstEnd > revision) return;
    const { length } = this;
    this.#clear();
    for (let position = 0; position < length; position++) {
      if (this.ends[position]! <= revision) onRemoved(this.addresses[position]!);
      else this.#copyTo(this, position);
    }
  }

  /** Resets the length and the counts. The arrays are unchanged, so entries can be copied back. */
  #clear(): void {
    this.length = this.#existingKeys = this.#retainedKeys = 0;
    this.#firstEnd = Infinity;
  }

  /** Appends an entry to `target`. */
  #copyTo(target: Leaf, position: number): void {
    const address = this.addresses[position]!;
    target.#set(target.length, address, this.ends[position]!, this.#isNewest[position]!);
  }

  /** Writes a new entry into an unused position, and counts it. */
  #set(position: number, address: Address, end: Revision, isNewest: number): void {
    this.addresses[position] = address;
    this.ends[position] = end;
    this.#isNewest[position] = isNewest;
    this.length++;
    this.#retainedKeys += isNewest;
    if (end === Infinity) this.#existingKeys++;
    else if (end < this.#firstEnd) this.#firstEnd = end;
  }
}
