/** Limits the size of the maps that unauthenticated datagrams can add entries to. */

/** Deletes the entry that was inserted first, if `map` has more than `maxSize` entries. */
export function evictOldest(map: Map<string, unknown>, maxSize: number): void {
  if (map.size > maxSize) map.delete(map.keys().next().value!);
}
