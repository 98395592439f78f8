/** Functions that format and search lists. */

import type { NodeId } from "./types.ts";

/** Formats items as an English list: "1", "1 and 3" or "1, 2 and 3". */
export function formatList(
  items: readonly (string | number)[],
  conjunction: "and" | "or" = "and",
): string {
  if (items.length <= 1) return items.join("");
  return `${items.slice(0, -1).join(", ")} ${conjunction} ${items.at(-1) ?? ""}`;
}

/** Formats node IDs for a message: "node 3" or "nodes 2 and 3". */
export function formatNodes(ids: readonly NodeId[], conjunction: "and" | "or" = "and"): string {
  return ids.length === 1 ? `node ${ids[0] ?? ""}` : `nodes ${formatList(ids, conjunction)}`;
}

/**
 * Returns the index of the first item for which `isBefore` is false, using binary search. All items
 * for which `isBefore` is true must be at the start of the list.
 */
export function partitionPoint<T>(list: readonly T[], isBefore: (item: T) => boolean): number {
  return partitionRange(0, list.length, (position) => isBefore(list[position]!));
}

/** Like `partitionPoint`, but searches the integers from `from` up to, but not including, `to`. */
export function partitionRange(
  from: number,
  to: number,
  isBefore: (position: number) => boolean,
): number {
  let low = from;
  let high = to;
  while (low < high) {
    const middle = low + ((high - low) >>> 1);
    if (isBefore(middle)) low = middle + 1;
    else high = middle;
  }
  return low;
}
