/** Compares secrets, such as bearer tokens. */

import { createHash, timingSafeEqual } from "node:crypto";

/** Reports whether two secrets are equal, in a time that reveals nothing about either. */
export function isSameSecret(a: string, b: string): boolean {
  return timingSafeEqual(digestOf(a), digestOf(b));
}

/** Hashes a secret, because a constant-time comparison requires two inputs of equal length. */
function digestOf(text: string): Uint8Array {
  return createHash("sha256").update(text).digest();
}
