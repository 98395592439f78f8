/** Split from a larger file. */

/** In a table of more than `maxSize` rows the one that was set first makes room. */
export function evictOldest(map: Map<string, unknown>, maxSize: number): void {
  if (map.size > maxSize) map.delete(map.keys().next().value!);
}
