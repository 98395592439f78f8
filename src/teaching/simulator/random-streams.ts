/**
 * Derives independent random number streams from the seed of a run. Each source of randomness has
 * its own stream, so that a change in how one stream is used does not affect the others.
 */

import { type Random, seededRandom } from "../../base/random.ts";
import type { Entropy } from "../../base/os/entropy.ts";

/**
 * Creates a random number stream. The same `seed` and `name` always produce the same numbers, so
 * renaming a stream changes every run that uses it.
 */
export function createRandomStream(seed: number, name: string): Random {
  let hash = 0x811c9dc5 ^ seed;
  for (let at = 0; at < name.length; at++) {
    hash = Math.imul(hash ^ name.charCodeAt(at), 0x01000193);
    hash ^= hash >>> 15;
  }
  return seededRandom(Math.imul(hash ^ (hash >>> 13), 0x5bd1e995) ^ seed);
}

/** Returns a source of random bytes for the production code that draws from `random`. */
export function entropyOf(random: Random): Entropy {
  return (length) => Uint8Array.from({ length }, () => Math.floor(random() * 256));
}

/** Returns a random integer between `from` and `to`, both inclusive. */
export function between(random: Random, from: number, to: number): number {
  return from + Math.floor(random() * (to - from + 1));
}

/**
 * Returns a random item of `list`.
 *
 * @throws If the list is empty.
 */
export function pick<T>(random: Random, list: readonly T[]): T {
  const chosen = list[Math.floor(random() * list.length)];
  if (chosen === undefined) throw new Error("cannot pick from an empty list");
  return chosen;
}

/** Returns a copy of `list` in random order. */
export function shuffled<T>(random: Random, list: readonly T[]): readonly T[] {
  const keyed = list.map((item) => ({ item, at: random() }));
  return keyed.toSorted((a, b) => a.at - b.at).map(({ item }) => item);
}
