/** The cluster key and the long-term keys that are derived from it (WIRE.md, "Keys"). */

import { isClusterName } from "../../base/limits.ts";
import { printableJson } from "../../base/text.ts";
import type { Entropy } from "../../base/os/entropy.ts";
import { readU32 } from "../../formats/bytes.ts";
import { NO_KEY_FINGERPRINT } from "../../formats/status-report.ts";
import { hkdf, KEY_BYTES, type KeyPair, keyPairFrom } from "./crypto.ts";

/** The long-term keys that a process has for its cluster. Every key is 32 bytes long. */
export interface ClusterKey {
  /** The name of the cluster. */
  readonly cluster: string;
  /**
   * `"key"` if the secret is random. `"none"` if the cluster is unauthenticated: the secret is then
   * derived from the cluster name, which protects against corruption but not against attackers.
   */
  readonly auth: "none" | "key";
  /**
   * The client key, which allows a process to append and read entries, and to change any key of
   * the store, including that of a lock which another client holds.
   */
  readonly client: Uint8Array;
  /** The public key of the static X25519 key pair that all nodes share. */
  readonly staticPublicKey: Uint8Array;
  /**
   * The secrets that allow a process to act as a node, stop nodes and change the membership. Null
   * if the key came from a client key file.
   */
  readonly node: {
    /** The cluster secret, from which all other keys are derived. */
    readonly secret: Uint8Array;
    /** The node key, which is the pre-shared key in the handshakes of nodes and administrators. */
    readonly key: Uint8Array;
    /** @internal */
    readonly staticKeyPair: KeyPair;
  } | null;
  /**
   * The previous cluster key, which is also accepted during a key rotation. Null at other times.
   */
  readonly previous: ClusterKey | null;
}

/**
 * Returns a message that explains why `cluster` is not a valid cluster name, or null if it is
 * valid.
 */
export function validateClusterName(cluster: string): string | null {
  const shown = printableJson(cluster.slice(0, 64));
  const rule = 'use 1 to 32 letters, digits, ".", "_" or "-", and start with a letter or digit';
  return isClusterName(cluster) ? null : `${shown} is not a valid cluster name; ${rule}`;
}

/**
 * Derives the key of an unauthenticated cluster from its name. This key rejects corrupt datagrams
 * and other clusters, but any attacker who knows the name can derive it.
 */
export function unauthenticatedKey(cluster: string): ClusterKey {
  const name = new TextEncoder().encode(cluster);
  return keyFromSecret(cluster, "none", hkdf(name, "open cluster"));
}

/** Generates a cluster key from a new random secret. */
export function generateKey(cluster: string, entropy: Entropy): ClusterKey {
  return keyFromSecret(cluster, "key", entropy(KEY_BYTES));
}

/**
 * Returns the subset of `key` that allows appends, reads and the use of the store, but not acting
 * as a node or administering the cluster.
 */
export function toClientKey(key: ClusterKey): ClusterKey {
  return { ...key, node: null, previous: null };
}

/**
 * Returns a key that accepts both `key` and `previous`, for rotating the key of a running cluster.
 * If `previous` is an unauthenticated key, the result is unauthenticated too.
 */
export function withPreviousKey(key: ClusterKey, previous: ClusterKey): ClusterKey {
  return { ...key, auth: previous.auth, previous };
}

/** Returns the key with which a rotation ends, which no longer accepts the previous key. */
export function withoutPreviousKey(key: ClusterKey): ClusterKey {
  return key.previous === null ? key : { ...key, auth: "key", previous: null };
}

/** Reports whether two keys stem from the same secret. It ignores their previous keys. */
export function hasSameSecret(a: ClusterKey, b: ClusterKey | null): boolean {
  return b !== null && a.client.every((byte, index) => byte === b.client[index]);
}

/** Reports whether two keys give the same rights, and have the same previous key or none. */
export function isSameKey(a: ClusterKey | null, b: ClusterKey | null): boolean {
  if (a === null || b === null) return a === b;
  const isSameRole = (a.node === null) === (b.node === null);
  return isSameRole && hasSameSecret(a, b) && isSameKey(a.previous, b.previous);
}

/**
 * Reports whether a key is a secret, unlike the one that anyone can derive from the cluster name.
 */
export function isSecretKey(key: ClusterKey): boolean {
  return key.auth === "key" || key.previous !== null;
}

/**
 * Returns the eight hexadecimal digits by which users tell keys apart, or "none" for the key of an
 * unauthenticated cluster. It ignores the previous key, and reveals nothing that a beacon does not.
 */
export function fingerprintOf(key: ClusterKey): string {
  if (!isSecretKey(key)) return NO_KEY_FINGERPRINT;
  return formatKeyTag(tagOf(key.client));
}

/** Returns the fingerprint of the key to which the key tag of a beacon belongs. */
export function formatKeyTag(tag: number): string {
  return tag.toString(16).padStart(8, "0");
}

/** Returns the keys that a process accepts in a handshake, in the order in which it tries them. */
export function acceptedKeys(key: ClusterKey): readonly ClusterKey[] {
  return key.previous === null ? [key] : [key, key.previous];
}

/** Derives all long-term keys from a 32-byte cluster secret. */
export function keyFromSecret(
  cluster: string,
  auth: ClusterKey["auth"],
  secret: Uint8Array,
): ClusterKey {
  const pair = keyPairFrom(hkdf(secret, "nodes"));
  const node = { secret, key: hkdf(secret, "node"), staticKeyPair: pair };
  const client = hkdf(secret, "client");
  return { cluster, auth, client, staticPublicKey: pair.publicKey, node, previous: null };
}

/**
 * Returns the 32-bit key tag for beacons, which distinguishes clusters that have the same name but
 * different keys. During a key rotation it is the tag of the previous key, because every node has
 * that key.
 */
export function keyTagOf(key: ClusterKey): number {
  return tagOf((key.previous ?? key).client);
}

/** Reports whether the key tag from a beacon belongs to `key` or to its previous key. */
export function hasKeyTag(key: ClusterKey, tag: number): boolean {
  return acceptedKeys(key).some(({ client }) => tagOf(client) === tag);
}

/**
 * The key tag of each client key. Tags are cached because a node compares them with every stored
 * beacon each time it checks for problems.
 */
const tagCache = new WeakMap<Uint8Array, number>();

function tagOf(client: Uint8Array): number {
  const tag = tagCache.get(client) ?? readU32(hkdf(client, "tag"), 0);
  tagCache.set(client, tag);
  return tag;
}
