/**
 * Orders the keys of a store, in a B+ tree of two levels: a list of leaves.
 *
 * It differs from a general ordered map in two ways. Each leaf counts its keys that exist now, so
 * one index serves both current and past revisions. And each key refers to its leaf, so a command
 * can delete or discard a million keys without searching for any of them.
 */

import { partitionPoint } from "../../base/lists.ts";
import type { KeyInterval, KeyString } from "../../protocol/kv/keys.ts";
import type { KeyValue } from "../../protocol/kv/messages.ts";
import { KeyHistory, type Leaf } from "./key-history.ts";

/** The number of keys beyond which a leaf is split. Neighbors with half as many are merged. */
const MAX_LEAF_KEYS = 256;

/** The keys to consider: those that exist now, or also the deleted keys that have a history. */
export type KeySelection = "existing" | "retained";

/** The histories of all retained keys, in key order. */
export class KeyIndex {
  #leaves: Leaf[] = [{ start: "", keys: [], oldest: [], existingCount: 0 }];

  /** Returns the history of a key, or null if the key is not retained. */
  get(name: KeyString): KeyHistory | null {
    const leaf = this.#leaves[this.#leafPositionOf(name)]!;
    const history = leaf.keys[positionIn(leaf, name)];
    return history?.name === name ? history : null;
  }

  /** Returns the history of a key, after adding an empty one if the key is not retained. */
  getOrAdd(name: KeyString, key: Uint8Array): KeyHistory {
    const leafPosition = this.#leafPositionOf(name);
    const leaf = this.#leaves[leafPosition]!;
    const position = positionIn(leaf, name);
    if (leaf.keys[position]?.name === name) return leaf.keys[position];
    const history = new KeyHistory(name, key, leaf);
    leaf.keys.splice(position, 0, history);
    leaf.oldest.splice(position, 0, null);
    if (leaf.keys.length > MAX_LEAF_KEYS) {
      const moved = leaf.keys.splice(MAX_LEAF_KEYS / 2);
      leaf.oldest.length = leaf.keys.length;
      const next: Leaf = { start: moved[0]!.name, keys: [], oldest: [], existingCount: 0 };
      for (const each of moved) each.moveTo(next);
      this.#leaves.splice(leafPosition + 1, 0, next);
    }
    return history;
  }

  /** Removes the empty histories from the given leaves, and merges small neighboring leaves. */
  removeEmpty(leaves: ReadonlySet<Leaf>): void {
    if (leaves.size === 0) return;
    for (const leaf of leaves) {
      leaf.keys = leaf.keys.filter((_, position) => leaf.oldest[position] !== null);
      leaf.oldest = leaf.oldest.filter((kv) => kv !== null);
    }
    const remaining: Leaf[] = [];
    for (const leaf of this.#leaves) {
      const previous = remaining.at(-1);
      if (previous === undefined || previous.keys.length + leaf.keys.length > MAX_LEAF_KEYS / 2)
        remaining.push(leaf);
      else for (const history of leaf.keys) history.moveTo(previous);
    }
    this.#leaves = remaining;
  }

  /**
   * Iterates over the selected keys in an interval, in one array for each leaf. The caller may
   * delete keys meanwhile, but must not add or remove any.
   */
  *batches(
    interval: KeyInterval,
    selection: KeySelection,
    isDescending = false,
  ): Generator<KeyHistory[]> {
    const first = this.#leafPositionOf(interval.start);
    const last = this.#leafPositionOf(interval.end);
    for (let step = 0; step <= last - first; step++) {
      const leaf = this.#leaves[isDescending ? last - step : first + step]!;
      if (countOf(leaf, selection) === 0) continue;
      const batch = select(leaf, interval, selection);
      yield isDescending ? batch.toReversed() : batch;
    }
  }

  /** Counts the selected keys in an interval. It examines only the keys of the two outer leaves. */
  count(interval: KeyInterval, selection: KeySelection): number {
    const first = this.#leafPositionOf(interval.start);
    const last = this.#leafPositionOf(interval.end);
    let count = 0;
    for (let position = first; position <= last; position++) {
      const leaf = this.#leaves[position]!;
      const isOuter = position === first || position === last;
      count += isOuter ? select(leaf, interval, selection).length : countOf(leaf, selection);
    }
    return count;
  }

  /** Returns the oldest retained version of each key, in key order and in one array per leaf. */
  oldestVersions(): KeyValue[][] {
    return this.#leaves.map(({ oldest }) => oldest.slice() as KeyValue[]);
  }

  #leafPositionOf(name: KeyString): number {
    return partitionPoint(this.#leaves, ({ start }) => start <= name) - 1;
  }
}

function positionIn({ keys }: Leaf, name: KeyString): number {
  return partitionPoint(keys, (history) => history.name < name);
}

function countOf(leaf: Leaf, selection: KeySelection): number {
  return selection === "existing" ? leaf.existingCount : leaf.keys.length;
}

function select(leaf: Leaf, { start, end }: KeyInterval, selection: KeySelection): KeyHistory[] {
  const keys = leaf.keys.slice(
    start <= leaf.start ? 0 : positionIn(leaf, start),
    positionIn(leaf, end),
  );
  if (countOf(leaf, selection) === leaf.keys.length) return keys;
  return keys.filter((history) => history.current !== null);
}
