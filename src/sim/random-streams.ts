/** Chance under one seed: a stream of its own for each concern, so that a change in one leaves the
 *  others as they were; and the fingerprint of a run. */

import { type Random, seededRandom } from "../base/random.ts";
import type { Entropy } from "../os/entropy.ts";

/** The stream of a concern: the same (seed, name) gives the same numbers for ever. */
export function createRandomStream(seed: number, name: string): Random {
  let hash = 0x811c9dc5 ^ seed;
  for (let at = 0; at < name.length; at++) {
    hash = Math.imul(hash ^ name.charCodeAt(at), 0x01000193);
    hash ^= hash >>> 15;
  }
  return seededRandom(Math.imul(hash ^ (hash >>> 13), 0x5bd1e995) ^ seed);
}

/** Entropy for production code, drawn from a stream. */
export function entropyOf(random: Random): Entropy {
  return (length) => Uint8Array.from({ length }, () => Math.floor(random() * 256));
}

/** A whole number in [from, to]. */
export function between(random: Random, from: number, to: number): number {
  return from + Math.floor(random() * (to - from + 1));
}

/** One of a list that is not empty. */
export function pick<T>(random: Random, list: readonly T[]): T {
  const chosen = list[Math.floor(random() * list.length)];
  if (chosen === undefined) throw new Error("nothing to pick from");
  return chosen;
}

/** The same items in an order of chance. */
export function shuffled<T>(random: Random, list: readonly T[]): readonly T[] {
  const keyed = list.map((item) => ({ item, at: random() }));
  return keyed.toSorted((a, b) => a.at - b.at).map(({ item }) => item);
}
