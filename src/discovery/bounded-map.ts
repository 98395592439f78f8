/** Split from a larger file. */

/** In a table of more than `sizeMax` rows the one that was set first makes room. */
export function dropOldest(table: Map<string, unknown>, sizeMax: number): void {
  if (table.size > sizeMax) table.delete(table.keys().next().value!);
}
