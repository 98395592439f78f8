/** The cryptographic primitives of the handshake: HKDF-SHA256 and X25519 (WIRE.md, "Notation"). */

import {
  createPrivateKey,
  createPublicKey,
  createSecretKey,
  diffieHellman,
  hkdfSync,
  type KeyObject,
} from "node:crypto";

/** The size of every secret, derived key and public key. */
export const KEY_BYTES = 32;
/** The size of a MAC and of a cookie. */
export const MAC_BYTES = 16;

/**
 * The salt of every key derivation. It must not change, and does not follow `WIRE_VERSION`, because
 * client key files and certificates are derived with it.
 */
const HKDF_SALT = "raft wire 3";

/**
 * Derives `bytes` bytes from `secret` with HKDF-SHA256. All keys and MACs come from this function.
 */
export function hkdf(secret: Uint8Array, info: Uint8Array | string, bytes = KEY_BYTES): Uint8Array {
  return new Uint8Array(hkdfSync("sha256", secret, HKDF_SALT, info, bytes));
}

/** Computes a 16-byte MAC over the concatenation of `parts`, by passing it to HKDF as `info`. */
export function computeMac(key: Uint8Array, ...parts: readonly Uint8Array[]): Uint8Array {
  return hkdf(key, Buffer.concat(parts), MAC_BYTES);
}

/** An X25519 key pair. The public key is in its raw 32-byte form. */
export interface KeyPair {
  readonly privateKey: KeyObject;
  readonly publicKey: Uint8Array;
}

/**
 * The DER headers that turn a raw 32-byte X25519 key into the PKCS #8 and SPKI formats, which
 * `node:crypto` requires.
 */
const PRIVATE_KEY_DER_PREFIX = Buffer.from("302e020100300506032b656e04220420", "hex");
const PUBLIC_KEY_DER_PREFIX = Buffer.from("302a300506032b656e032100", "hex");

/** Creates the X25519 key pair whose private key is the given 32 random bytes. */
export function keyPairFrom(bytes: Uint8Array): KeyPair {
  const der = Buffer.concat([PRIVATE_KEY_DER_PREFIX, bytes]);
  const privateKey = createPrivateKey({ key: der, format: "der", type: "pkcs8" });
  const spki = createPublicKey(privateKey).export({ format: "der", type: "spki" });
  return { privateKey, publicKey: Uint8Array.from(spki.subarray(PUBLIC_KEY_DER_PREFIX.length)) };
}

/**
 * Computes the X25519 shared secret of a local key pair and a remote public key.
 *
 * @returns Null if the public key is invalid, for example a low-order point that would make the
 *   secret all zeros.
 */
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

/** The two AES-256-GCM keys of a session: the initiator's sending key, then the responder's. */
export type SessionKeys = readonly [KeyObject, KeyObject];

/**
 * Derives the keys of a session (WIRE.md, "Keys").
 *
 * @param roleKey - The pre-shared key: the node key or the client key.
 * @param sharedSecrets - The Diffie-Hellman results of the initiator's ephemeral key with the
 *   responder's ephemeral key (`ee`) and with the nodes' static key (`es`).
 * @param transcript - The responder's ephemeral public key, the cookie, and the initiator's session
 *   index and ephemeral public key.
 */
export function deriveSessionKeys(
  roleKey: Uint8Array,
  sharedSecrets: readonly Uint8Array[],
  transcript: readonly Uint8Array[],
): SessionKeys {
  const secret = Buffer.concat([...sharedSecrets, roleKey]);
  const keys = hkdf(secret, Buffer.concat(transcript), 2 * KEY_BYTES);
  return [createSecretKey(keys.subarray(0, KEY_BYTES)), createSecretKey(keys.subarray(KEY_BYTES))];
}
