/** Provides reproducible random bytes for keys and handshakes in tests. */

import { seededRandom } from "../../../src/base/random.ts";
import type { Entropy } from "../../../src/base/os/entropy.ts";

/** Returns a deterministic source of random bytes. The same seed always produces the same bytes. */
export function seededEntropy(seed: number): Entropy {
  const next = seededRandom(seed);
  return (count) => Uint8Array.from({ length: count }, () => Math.floor(next() * 256));
}
