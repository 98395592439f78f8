/** Defines `LargeMap`, for collections that can have millions of entries. */

/**
 * The most entries that one `Map` gets. In an executable that Bun 1.5.0 has compiled ahead of time,
 * the lookups in a `Map` of bigints slow to a halt as it nears 4.2 million entries.
 */
const MAX_PART_SIZE = 2 ** 21;

/** A map in the order of insertion, which starts a further `Map` whenever the last is full. */
export class LargeMap<Key, Value extends object | number> {
  /** Oldest first. Each key is in at most one of them. */
  readonly #parts: Map<Key, Value>[] = [new Map<Key, Value>()];
  readonly #maxPartSize: number;

  constructor(maxPartSize = MAX_PART_SIZE) {
    this.#maxPartSize = maxPartSize;
  }

  /** The number of entries. */
  get size(): number {
    return this.#parts.reduce((sum, part) => sum + part.size, 0);
  }

  /** Returns the value of a key, or undefined if it has none. */
  get(key: Key): Value | undefined {
    for (const part of this.#parts) {
      const value = part.get(key);
      if (value !== undefined) return value;
    }
    return undefined;
  }

  /** Adds an entry at the end, or replaces the value of an existing one. */
  set(key: Key, value: Value): void {
    const parts = this.#parts;
    if (parts.at(-1)!.size === this.#maxPartSize) parts.push(new Map());
    // An existing key stays in its part, so that it keeps its order. A new key goes into the last.
    let position = 0;
    while (position < parts.length - 1 && !parts[position]!.has(key)) position++;
    parts[position]!.set(key, value);
  }

  /** Removes the entry of a key, if it has one. */
  delete(key: Key): void {
    const parts = this.#parts;
    const position = parts.findIndex((part) => part.delete(key));
    if (parts.length > 1 && parts[position]?.size === 0) parts.splice(position, 1);
  }

  /** Calls `visit` for each value, in the order in which their keys were added. */
  forEach(visit: (value: Value) => void): void {
    for (const part of this.#parts) for (const value of part.values()) visit(value);
  }

  /** Returns the values in the order in which their keys were added. */
  toArray(): Value[] {
    // Allocate the array once, because one that grows leaves twice its size as garbage.
    // oxlint-disable-next-line unicorn/no-new-array -- The argument is the length.
    const values = new Array<Value>(this.size);
    let position = 0;
    this.forEach((value) => (values[position++] = value));
    return values;
  }
}
