/** Purpose. */

import { randomBytes } from "node:crypto";

/** `count` unpredictable bytes. */
export type Entropy = (count: number) => Uint8Array;

export const systemEntropy: Entropy = (count) => new Uint8Array(randomBytes(count));

/** 16 fresh bytes as 32 hex digits: an incarnation, a boot id, a client id. */
export function randomId(entropy: Entropy): string {
  return Array.from(entropy(16), (byte) => byte.toString(16).padStart(2, "0")).join("");
}
