/** Adapts the B+ tree of the package sorted-btree to keys, and counts ranges in it. */

import { bulkLoad } from "sorted-btree/extended/bulkLoad.js";
import type { KeyInterval, KeyString } from "../../protocol/kv/keys.ts";

const MAX_NODE_SIZE = 64;
/** The share of its keys beyond which a removal builds a new tree instead of changing the tree. */
const REBUILD_SHARE = 1 / 8;

/** A map in key order. */
export type KeyTree<Value> = ReturnType<typeof bulkLoad<KeyString, Value>>;

/** A node of the tree. The package does not publish this type, so check it after an upgrade. */
interface TreeNode {
  /** The keys of a leaf, or the highest key of each child. */
  readonly keys: readonly KeyString[];
  readonly children?: readonly TreeNode[];
  /** Returns the number of keys in the subtree, in constant time. */
  size(): number;
}

/** Builds a tree from keys in ascending order and their values, in linear time. */
export function createKeyTree<Value>(names: KeyString[], values: Value[]): KeyTree<Value> {
  return bulkLoad(names, values, MAX_NODE_SIZE, compareKeyStrings);
}

/**
 * Removes keys, and returns the tree to use from now on.
 *
 * @param isRemoved - Returns true for exactly the values of the keys in `names`.
 */
export function removeKeys<Value>(
  tree: KeyTree<Value>,
  names: KeyString[],
  isRemoved: (value: Value) => boolean,
): KeyTree<Value> {
  if (names.length <= tree.size * REBUILD_SHARE) {
    tree.deleteKeys(names);
    return tree;
  }
  const remainingNames: KeyString[] = [];
  const remainingValues: Value[] = [];
  tree.forEachPair((name, value) => {
    if (isRemoved(value)) return;
    remainingNames.push(name);
    remainingValues.push(value);
  });
  return createKeyTree(remainingNames, remainingValues);
}

/**
 * Counts the keys in an interval, in logarithmic time. The package's own count visits every leaf,
 * which is too slow for a client that lists a large prefix in pages.
 */
export function countKeys<Value>(tree: KeyTree<Value>, { start, end }: KeyInterval): number {
  const { _root: root } = tree as unknown as { _root: TreeNode };
  return start < end ? countBelow(root, end) - countBelow(root, start) : 0;
}

/** Counts the items that match, by binary search. They must precede all items that do not. */
export function countLeading<Item>(
  items: readonly Item[],
  matches: (item: Item) => boolean,
): number {
  let low = 0;
  for (let high = items.length; low < high;) {
    const middle = (low + high) >>> 1;
    if (matches(items[middle]!)) low = middle + 1;
    else high = middle;
  }
  return low;
}

function countBelow({ keys, children }: TreeNode, bound: KeyString): number {
  const position = countLeading(keys, (name) => name < bound);
  if (children === undefined) return position;
  let count = position < children.length ? countBelow(children[position]!, bound) : 0;
  for (let i = 0; i < position; i++) count += children[i]!.size();
  return count;
}

function compareKeyStrings(a: KeyString, b: KeyString): number {
  if (a < b) return -1;
  return a === b ? 0 : 1;
}
