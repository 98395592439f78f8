/** Split from a larger file. */

import {
  createPrivateKey,
  createPublicKey,
  createSecretKey,
  diffieHellman,
  hkdfSync,
  type KeyObject,
} from "node:crypto";

/** Bytes of every secret and of every derived key. */
export const KEY_BYTES = 32;
export const MAC_BYTES = 16;

const SALT = "raft wire 3";

/** Everything that is derived or proven, by one function. */
export function derive(
  secret: Uint8Array,
  info: Uint8Array | string,
  bytes = KEY_BYTES,
): Uint8Array {
  return new Uint8Array(hkdfSync("sha256", secret, SALT, info, bytes));
}

/** Proves that whoever made it has the key. */
export function macOf(key: Uint8Array, ...parts: readonly Uint8Array[]): Uint8Array {
  return derive(key, Buffer.concat(parts), MAC_BYTES);
}

/** An X25519 pair. */
export interface Pair {
  readonly privateKey: KeyObject;
  readonly publicKey: Uint8Array;
}

/** What stands before the 32 bytes of a key where a key is read. */
const PRIVATE_DER = Buffer.from("302e020100300506032b656e04220420", "hex");
const PUBLIC_DER = Buffer.from("302a300506032b656e032100", "hex");

/** 32 random bytes to a pair. */
export function pairOf(bytes: Uint8Array): Pair {
  const der = Buffer.concat([PRIVATE_DER, bytes]);
  const privateKey = createPrivateKey({ key: der, format: "der", type: "pkcs8" });
  const spki = createPublicKey(privateKey).export({ format: "der", type: "spki" });
  return { privateKey, publicKey: Uint8Array.from(spki.subarray(PUBLIC_DER.length)) };
}

/** What only the holders of one of the two private halves know. null: a public key that leaves no
 *  secret. */
export function sharedSecret({ privateKey }: Pair, other: Uint8Array): Uint8Array | null {
  const key = Buffer.concat([PUBLIC_DER, other]);
  try {
    const publicKey = createPublicKey({ key, format: "der", type: "spki" });
    return diffieHellman({ privateKey, publicKey });
  } catch {
    return null;
  }
}

/** What the opener says is sealed with the first, what the asked one says with the other. */
export type ConnectionKeys = readonly [KeyObject, KeyObject];

/** `shared`: of the opener's pair with the asked one's, and with the nodes'. */
export function connectionKeys(
  roleKey: Uint8Array,
  shared: readonly Uint8Array[],
  transcript: readonly Uint8Array[],
): ConnectionKeys {
  const secret = Buffer.concat([...shared, roleKey]);
  const keys = derive(secret, Buffer.concat(transcript), 2 * KEY_BYTES);
  return [createSecretKey(keys.subarray(0, KEY_BYTES)), createSecretKey(keys.subarray(KEY_BYTES))];
}
