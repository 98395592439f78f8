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

const HKDF_SALT = "raft wire 3";

/** Everything that is derived or proven, by one function. */
export function hkdf(secret: Uint8Array, info: Uint8Array | string, bytes = KEY_BYTES): Uint8Array {
  return new Uint8Array(hkdfSync("sha256", secret, HKDF_SALT, info, bytes));
}

/** Proves that whoever made it has the key. */
export function computeMac(key: Uint8Array, ...parts: readonly Uint8Array[]): Uint8Array {
  return hkdf(key, Buffer.concat(parts), MAC_BYTES);
}

/** An X25519 pair. */
export interface KeyPair {
  readonly privateKey: KeyObject;
  readonly publicKey: Uint8Array;
}

/** What stands before the 32 bytes of a key where a key is read. */
const PRIVATE_KEY_DER_PREFIX = Buffer.from("302e020100300506032b656e04220420", "hex");
const PUBLIC_KEY_DER_PREFIX = Buffer.from("302a300506032b656e032100", "hex");

/** 32 random bytes to a pair. */
export function keyPairFrom(bytes: Uint8Array): KeyPair {
  const der = Buffer.concat([PRIVATE_KEY_DER_PREFIX, bytes]);
  const privateKey = createPrivateKey({ key: der, format: "der", type: "pkcs8" });
  const spki = createPublicKey(privateKey).export({ format: "der", type: "spki" });
  return { privateKey, publicKey: Uint8Array.from(spki.subarray(PUBLIC_KEY_DER_PREFIX.length)) };
}

/** What only the holders of one of the two private halves know. null: a public key that leaves no
 *  secret. */
export function sharedSecret(
  { privateKey }: KeyPair,
  remotePublicKey: Uint8Array,
): Uint8Array | null {
  const key = Buffer.concat([PUBLIC_KEY_DER_PREFIX, remotePublicKey]);
  try {
    const publicKey = createPublicKey({ key, format: "der", type: "spki" });
    return diffieHellman({ privateKey, publicKey });
  } catch {
    return null;
  }
}

/** What the opener says is sealed with the first, what the asked one says with the other. */
export type SessionKeys = readonly [KeyObject, KeyObject];

/** `sharedSecrets`: of the opener's pair with the asked one's, and with the nodes'. */
export function deriveSessionKeys(
  roleKey: Uint8Array,
  sharedSecrets: readonly Uint8Array[],
  transcript: readonly Uint8Array[],
): SessionKeys {
  const secret = Buffer.concat([...sharedSecrets, roleKey]);
  const keys = hkdf(secret, Buffer.concat(transcript), 2 * KEY_BYTES);
  return [createSecretKey(keys.subarray(0, KEY_BYTES)), createSecretKey(keys.subarray(KEY_BYTES))];
}
