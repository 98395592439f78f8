/** Generates the random IDs of replicas and of attempts to write a snapshot. */

import type { Entropy } from "../../os/entropy.ts";
import { readU32 } from "../../protocol/bytes.ts";

/**
 * Returns a random integer below 2^53. That is enough, because an ID only has to differ from those
 * that the same state machine uses at about the same time.
 */
export function randomSenderId(entropy: Entropy): number {
  const bytes = entropy(8);
  return (readU32(bytes, 0) >>> 11) * 2 ** 32 + readU32(bytes, 4);
}
