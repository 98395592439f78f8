/**
 * The only module that obtains random bytes from the operating system. All other code receives an
 * `Entropy` function, so that a simulation can substitute a seeded generator.
 */

import { randomBytes } from "node:crypto";

/** A function that returns `count` random bytes. */
export type Entropy = (count: number) => Uint8Array;

/** Returns cryptographically secure random bytes from the operating system. */
export const systemEntropy: Entropy = (count) => new Uint8Array(randomBytes(count));

/** Returns a random 16-byte ID as 32 hex digits, such as a boot ID or a client ID. */
export function randomId(entropy: Entropy): string {
  return entropy(16).toHex();
}

/**
 * Returns a random integer below 2^53, for a lease, an import or an attempt to write a snapshot.
 * That is enough, because it only has to differ from those that the store uses at about one time.
 */
export function randomSenderId(entropy: Entropy): number {
  const bytes = entropy(8);
  const view = new DataView(bytes.buffer, bytes.byteOffset);
  return (view.getUint32(0) >>> 11) * 2 ** 32 + view.getUint32(4);
}
