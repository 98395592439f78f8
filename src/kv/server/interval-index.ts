/** Finds the intervals that contain a key, without examining every interval. */

import { commonPrefixLength, type KeyInterval, type KeyString } from "../../formats/kv/keys.ts";
import type { RevisionEvents } from "../store/writes.ts";

/** The most events of a revision whose keys are looked up one by one. */
const MAX_SEARCHED_EVENTS = 256;

/**
 * A set of nonempty intervals, grouped by the longest prefix that all keys of an interval share.
 * Only a group whose prefix is a prefix of a key can contain that key. A search therefore takes one
 * lookup for each length of prefix in use, and one for the intervals that have a single key.
 */
export class IntervalIndex<Item extends KeyInterval> {
  readonly #items = new Set<Item>();
  /** The intervals that contain a single key, by that key. */
  readonly #byKey = new Map<KeyString, Set<Item>>();
  /** The other intervals, by the length of their prefix and then by the prefix. */
  readonly #byPrefix = new Map<number, Map<KeyString, Set<Item>>>();

  /** The number of items. */
  get size(): number {
    return this.#items.size;
  }

  /** Adds an item. Several items may have the same interval. */
  add(item: Item): void {
    this.#items.add(item);
    if (isSingleKey(item)) return addTo(this.#byKey, item.start, item);
    const prefix = sharedPrefixOf(item);
    addTo(this.#byPrefix.getOrInsert(prefix.length, new Map()), prefix, item);
  }

  /** Removes an item that has been added. */
  delete(item: Item): void {
    this.#items.delete(item);
    if (isSingleKey(item)) return deleteFrom(this.#byKey, item.start, item);
    const prefix = sharedPrefixOf(item);
    const groups = this.#byPrefix.get(prefix.length)!;
    deleteFrom(groups, prefix, item);
    if (groups.size === 0) this.#byPrefix.delete(prefix.length);
  }

  /** Reports whether an item has been added, and not removed. */
  has(item: Item): boolean {
    return this.#items.has(item);
  }

  /** Returns all items. */
  all(): Item[] {
    return [...this.#items];
  }

  /**
   * Returns the items whose intervals contain the key of any event.
   *
   * @param onMiss - See {@link forEachContaining}.
   */
  concernedBy(events: RevisionEvents, onMiss?: (item: Item) => void): Iterable<Item> {
    // After a large deletion, a search for each item takes fewer steps than one for each event.
    // It is also the only one whose steps do not grow with the number of matches.
    if (this.#items.size * events.writeCount < events.length || events.length > MAX_SEARCHED_EVENTS)
      return [...this.#items].filter((item) => events.touches(item));
    const items = new Set<Item>();
    for (const name of events.names())
      this.forEachContaining(name, (item) => items.add(item), onMiss);
    return items;
  }

  /**
   * Calls `visit` with each item whose interval contains `key`. It must not change the index.
   *
   * @param onMiss - Called with each other item that the search examines. It may delete that item.
   */
  forEachContaining(
    key: KeyString,
    visit: (item: Item) => void,
    onMiss?: (item: Item) => void,
  ): void {
    this.#byKey.get(key)?.forEach((item) => visit(item));
    for (const [length, groups] of this.#byPrefix) {
      const group = length <= key.length ? groups.get(key.slice(0, length)) : undefined;
      if (group === undefined) continue;
      for (const item of group)
        if (item.start <= key && key < item.end) visit(item);
        else onMiss?.(item);
    }
  }
}

function isSingleKey({ start, end }: KeyInterval): boolean {
  return end === `${start}\0`;
}

function sharedPrefixOf({ start, end }: KeyInterval): KeyString {
  const length = commonPrefixLength(start, end);
  // The keys from "job1" up to "job2" also share the character in which the two bounds differ.
  const endsAtNextCharacter =
    end.length === length + 1 && end.charCodeAt(length) === start.charCodeAt(length) + 1;
  return start.slice(0, endsAtNextCharacter ? length + 1 : length);
}

function addTo<Item>(groups: Map<KeyString, Set<Item>>, name: KeyString, item: Item): void {
  groups.getOrInsert(name, new Set()).add(item);
}

function deleteFrom<Item>(groups: Map<KeyString, Set<Item>>, name: KeyString, item: Item): void {
  const group = groups.get(name)!;
  group.delete(item);
  if (group.size === 0) groups.delete(name);
}
