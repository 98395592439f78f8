/** Compares keys and values in byte order, and interprets key ranges. */

import type { KeyRange } from "./messages.ts";

/** The byte array of length 0. */
export const NO_BYTES: Uint8Array = new Uint8Array(0);

/**
 * A key as a string with one character per byte. Such strings sort in byte order, the runtime
 * compares them faster than byte arrays, and a `Map` compares them by value.
 */
export type KeyString = string;

/** A string that sorts after every key, because its character is not a byte. */
export const AFTER_ALL_KEYS = "\u0100";
/** The most arguments that are passed to a function at once. More could overflow the stack. */
const MAX_ARGUMENTS = 4_096;

/** The keys from `start` up to, but not including, `end`. It is empty unless `start < end`. */
export interface KeyInterval {
  readonly start: KeyString;
  readonly end: KeyString;
}

/** Converts a key to its {@link KeyString}. */
export function toKeyString(key: Uint8Array): KeyString {
  if (key.length <= MAX_ARGUMENTS) return Reflect.apply(String.fromCharCode, null, key) as string;
  let text = "";
  for (let offset = 0; offset < key.length; offset += MAX_ARGUMENTS)
    text += toKeyString(key.subarray(offset, offset + MAX_ARGUMENTS));
  return text;
}

/** Converts a {@link KeyString} back to its key. */
export function fromKeyString(name: KeyString): Uint8Array {
  const key = new Uint8Array(name.length);
  for (let i = 0; i < key.length; i++) key[i] = name.charCodeAt(i);
  return key;
}

/** Returns the interval of the keys that a range selects. */
export function toInterval({ key, rangeEnd }: KeyRange): KeyInterval {
  const start = toKeyString(key);
  if (rangeEnd.length === 0) return { start, end: `${start}\0` };
  return { start, end: isUnbounded(rangeEnd) ? AFTER_ALL_KEYS : toKeyString(rangeEnd) };
}

/** Returns the range that selects the keys of an interval. Its end must not be "" or "\0". */
export function fromInterval({ start, end }: KeyInterval): KeyRange {
  return {
    key: fromKeyString(start),
    rangeEnd: fromKeyString(end === AFTER_ALL_KEYS ? "\0" : end),
  };
}

/** Returns true if a range selects `key`. */
export function rangeContains(range: KeyRange, key: Uint8Array): boolean {
  const order = compareBytes(key, range.key);
  if (range.rangeEnd.length === 0) return order === 0;
  return order >= 0 && (isUnbounded(range.rangeEnd) || compareBytes(key, range.rangeEnd) < 0);
}

/** Returns true if a key starts with one of the prefixes. */
export function hasAnyPrefix(key: Uint8Array, prefixes: readonly KeyString[]): boolean {
  return prefixes.some((prefix) => toKeyString(key.subarray(0, prefix.length)) === prefix);
}

/**
 * Returns true if every key that a range can select starts with one of the prefixes. A range may
 * span adjacent prefixes, such as "a" and "b". An empty range counts as its `key`.
 */
export function isWithinPrefixes(range: KeyRange, prefixes: readonly KeyString[]): boolean {
  if (range.rangeEnd.length === 0) return hasAnyPrefix(range.key, prefixes);
  const { start, end } = toInterval(range);
  for (let from = start; ;) {
    const prefix = prefixes.find((each) => from.startsWith(each));
    if (prefix === undefined) return false;
    from = endOfPrefix(prefix);
    if (from >= end) return true;
  }
}

/** Returns the first key after all that start with `prefix`, or `AFTER_ALL_KEYS`. */
function endOfPrefix(prefix: KeyString): KeyString {
  const stem = prefix.replace(/\xff+$/, "");
  if (stem === "") return AFTER_ALL_KEYS;
  return stem.slice(0, -1) + String.fromCharCode(stem.charCodeAt(stem.length - 1) + 1);
}

/** Returns the keys of the contenders for a lock or an election, which have the prefix `name/`. */
export function contenderRange(name: Uint8Array): KeyRange {
  // The range ends at `name0`, because "0" is the character after "/".
  return { key: withSuffix(name, "/"), rangeEnd: withSuffix(name, "0") };
}

/** Returns a new key that consists of `key` and `suffix`. */
export function withSuffix(key: Uint8Array, suffix: KeyString): Uint8Array {
  const result = new Uint8Array(key.length + suffix.length);
  result.set(key);
  result.set(fromKeyString(suffix), key.length);
  return result;
}

/** Returns true if `rangeEnd` is the single zero byte that stands for no upper bound. */
export function isUnbounded(rangeEnd: Uint8Array): boolean {
  return rangeEnd.length === 1 && rangeEnd[0] === 0;
}

/** Returns a negative number if `a` sorts before `b`, 0 if they are equal, or a positive number. */
export function compareBytes(a: Uint8Array, b: Uint8Array): number {
  const length = Math.min(a.length, b.length);
  for (let i = 0; i < length; i++) if (a[i] !== b[i]) return a[i]! - b[i]!;
  return a.length - b.length;
}

/** Returns the number of leading bytes that two keys share. */
export function commonPrefixLength(a: KeyString, b: KeyString): number {
  let length = 0;
  while (length < a.length && a[length] === b[length]) length++;
  return length;
}
