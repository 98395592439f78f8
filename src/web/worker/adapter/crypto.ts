/**
 * Replaces `node:crypto`, as far as the nodes use it: SHA-256, HKDF, X25519 and AES-256-GCM. The
 * browser's own Web Crypto API is asynchronous, so the nodes cannot call it.
 *
 * The results equal those of `node:crypto` byte for byte. All keys come from a simulation's public
 * seed, so this file protects no secret, and must not be used for one.
 */

import { gcm } from "@noble/ciphers/aes.js";
import { bytesToHex, concatBytes } from "@noble/ciphers/utils.js";
import { x25519 } from "@noble/curves/ed25519.js";
import { hkdf } from "@noble/hashes/hkdf.js";
import { sha256 } from "@noble/hashes/sha2.js";

export { equalBytes as timingSafeEqual } from "@noble/ciphers/utils.js";

const KEY_BYTES = 32;
const TAG_BYTES = 16;
const EMPTY: Uint8Array = new Uint8Array(0);

/** The DER header of an X25519 public key in the SPKI format (RFC 8410). */
const SPKI_PREFIX = Buffer.from("302a300506032b656e032100", "hex");

/**
 * The results of X25519, by their inputs. Each takes milliseconds to compute, and the playground
 * repeats the same handshakes whenever the user acts.
 */
const curveResults = new Map<string, Uint8Array>();
const MAX_CURVE_RESULTS = 20_000;

type Data = Uint8Array | string;

/** An X25519 key in the DER format, which ends with the raw key. */
interface EncodedKey {
  readonly key: Uint8Array;
}

interface PublicKey {
  readonly bytes: Uint8Array;
  readonly export: () => Uint8Array;
}

/** Fails, because a run that used real randomness could not be repeated. */
export function randomBytes(): never {
  throw new Error("a simulation must take its random bytes from its seed");
}

/** Starts a SHA-256 hash. */
export function createHash(algorithm: string): Hash {
  expectAlgorithm(algorithm, "sha256");
  return new Hash();
}

/** Derives `length` bytes with HKDF-SHA256. */
export function hkdfSync(
  algorithm: string,
  secret: Uint8Array,
  salt: Data,
  info: Data,
  length: number,
): Uint8Array {
  expectAlgorithm(algorithm, "sha256");
  return hkdf(sha256, secret, bytesOf(salt), bytesOf(info), length);
}

/** Returns an AES key, which is a copy of its bytes. */
export function createSecretKey(bytes: Uint8Array): Uint8Array {
  return new Uint8Array(bytes);
}

/** Decodes an X25519 private key. */
export function createPrivateKey(encoded: EncodedKey): Uint8Array {
  return rawKeyOf(encoded);
}

/** Decodes an X25519 public key, or computes it from a private key. */
export function createPublicKey(source: EncodedKey | Uint8Array): PublicKey {
  const bytes = "key" in source ? rawKeyOf(source) : publicKeyOf(source);
  return { bytes, export: () => Buffer.concat([SPKI_PREFIX, bytes]) };
}

/**
 * Computes an X25519 shared secret.
 *
 * @throws {Error} If the public key has a low order.
 */
export function diffieHellman(keys: { privateKey: Uint8Array; publicKey: PublicKey }): Uint8Array {
  const { privateKey, publicKey } = keys;
  // Both sides of a handshake run in this worker, and they compute the same secret.
  const pair = [publicKeyOf(privateKey), publicKey.bytes].map(bytesToHex).toSorted().join();
  return cached(pair, () => x25519.getSharedSecret(privateKey, publicKey.bytes));
}

/** Starts to encrypt one message with AES-256-GCM. */
export function createCipheriv(algorithm: string, key: Uint8Array, nonce: Uint8Array): Cipher {
  expectAlgorithm(algorithm, "aes-256-gcm");
  return new Cipher(key, nonce);
}

/** Starts to decrypt one message with AES-256-GCM. */
export function createDecipheriv(algorithm: string, key: Uint8Array, nonce: Uint8Array): Decipher {
  expectAlgorithm(algorithm, "aes-256-gcm");
  return new Decipher(key, nonce);
}

class Hash {
  readonly #state = sha256.create();

  update(data: Data): this {
    this.#state.update(bytesOf(data));
    return this;
  }

  digest(encoding?: "hex"): Buffer | string {
    const digest = Buffer.from(this.#state.digest());
    return encoding === undefined ? digest : digest.toString(encoding);
  }
}

/** The inputs of one AES-GCM message. Unlike in Node.js, `update` must get it in one piece. */
class GcmMessage {
  readonly #key: Uint8Array;
  readonly #nonce: Uint8Array;
  #associatedData = EMPTY;
  #hasStarted = false;

  constructor(key: Uint8Array, nonce: Uint8Array) {
    this.#key = key;
    this.#nonce = new Uint8Array(nonce);
  }

  setAAD(bytes: Uint8Array): void {
    this.#associatedData = bytes;
  }

  protected start(): ReturnType<typeof gcm> {
    if (this.#hasStarted) throw new Error("the browser adapter needs a message in one piece");
    this.#hasStarted = true;
    return gcm(this.#key, this.#nonce, this.#associatedData);
  }
}

class Cipher extends GcmMessage {
  #tag = EMPTY;

  update(plaintext: Uint8Array): Uint8Array {
    const sealed = this.start().encrypt(plaintext);
    // Copy the tag, because the transport frees the ciphertext's memory before it asks for the tag.
    this.#tag = sealed.slice(-TAG_BYTES);
    return sealed.subarray(0, -TAG_BYTES);
  }

  final(): Uint8Array {
    return EMPTY;
  }

  getAuthTag(): Uint8Array {
    return this.#tag;
  }
}

class Decipher extends GcmMessage {
  #tag = EMPTY;
  #isAuthentic = false;

  setAuthTag(tag: Uint8Array): void {
    this.#tag = tag;
  }

  update(ciphertext: Uint8Array): Uint8Array {
    const cipher = this.start();
    try {
      const plaintext = cipher.decrypt(concatBytes(ciphertext, this.#tag));
      this.#isAuthentic = true;
      return plaintext;
    } catch {
      // As in Node.js, only `final` reports a wrong tag.
      return new Uint8Array(ciphertext.length);
    }
  }

  final(): Uint8Array {
    if (!this.#isAuthentic) throw new Error("the message is not authentic");
    return EMPTY;
  }
}

function publicKeyOf(privateKey: Uint8Array): Uint8Array {
  return cached(bytesToHex(privateKey), () => x25519.getPublicKey(privateKey));
}

function cached(input: string, compute: () => Uint8Array): Uint8Array {
  const result = curveResults.get(input) ?? compute();
  if (curveResults.size >= MAX_CURVE_RESULTS) curveResults.clear();
  curveResults.set(input, result);
  return result.slice();
}

function rawKeyOf({ key }: EncodedKey): Uint8Array {
  return new Uint8Array(key.subarray(-KEY_BYTES));
}

function bytesOf(data: Data): Uint8Array {
  return typeof data === "string" ? Buffer.from(data) : data;
}

function expectAlgorithm(requested: string, supported: string): void {
  if (requested !== supported) throw new Error(`the browser adapter lacks ${requested}`);
}
