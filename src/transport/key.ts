/** The cluster's key, its file, and every key that is made of it (WIRE.md, "Keys"). */

import { isClusterName } from "../base/limits.ts";
import { printableJson } from "../base/text.ts";
import type { Entropy } from "../os/clock.ts";
import { readUint32 } from "./bytes.ts";
import { hkdf, KEY_BYTES, type KeyPair, keyPairFrom } from "./crypto.ts";

/** What a process knows of its cluster's secret. open: made of the name, it keeps damage out but
 *  not people. Every key has 32 bytes. */
export interface ClusterKey {
  readonly cluster: string;
  readonly auth: "open" | "key";
  /** Whoever has it may send and read. */
  readonly client: Uint8Array;
  /** The public half of the nodes' pair. */
  readonly staticPublicKey: Uint8Array;
  /** Whoever has it may be a node, stop nodes and change the members; null: a client's file. */
  readonly node: {
    readonly secret: Uint8Array;
    readonly key: Uint8Array;
    readonly staticKeyPair: KeyPair;
  } | null;
  /** The one before it, understood as well while a running cluster changes its key. */
  readonly previous: ClusterKey | null;
}

/** Says what is wrong with a cluster's name, or null. */
export function validateClusterName(cluster: string): string | null {
  const shown = printableJson(cluster.slice(0, 64));
  const rule = 'use 1 to 32 letters, digits, ".", "_" or "-", and start with a letter or digit';
  return isClusterName(cluster) ? null : `${shown} is not a valid cluster name; ${rule}`;
}

/** The key that anybody who knows the name can derive: it keeps damage and other clusters out, not
 *  people. */
export function unauthenticatedKey(cluster: string): ClusterKey {
  const name = new TextEncoder().encode(cluster);
  return keyFromSecret(cluster, "open", hkdf(name, "open cluster"));
}

/** A fresh secret for `raft key new`. */
export function generateKey(cluster: string, entropy: Entropy): ClusterKey {
  return keyFromSecret(cluster, "key", entropy(KEY_BYTES));
}

/** The part of it with which one can send and read: its holder can be no node and stop none. */
export function toClientKey(key: ClusterKey): ClusterKey {
  return { ...key, node: null, previous: null };
}

/** A new key for a cluster that runs: whoever has this understands both. As long as the former one
 *  is that of an open cluster, the cluster is open. */
export function withPreviousKey(key: ClusterKey, previous: ClusterKey): ClusterKey {
  return { ...key, auth: previous.auth, previous };
}

/** All that is understood, the one that is tried first in front. */
export function acceptedKeys(key: ClusterKey): readonly ClusterKey[] {
  return key.previous === null ? [key] : [key, key.previous];
}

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

/** Four bytes: in beacons they tell "same name, other key" apart. While a key is changed it is that
 *  of the former one, which everybody has. */
export function keyTagOf(key: ClusterKey): number {
  return tagOf((key.previous ?? key).client);
}

/** Whether a beacon's tag is that of a key that is understood here. */
export function hasKeyTag(key: ClusterKey, tag: number): boolean {
  return acceptedKeys(key).some(({ client }) => tagOf(client) === tag);
}

/** Derived once: a node compares all beacons that it has heard with them at every check. */
const tagCache = new WeakMap<Uint8Array, number>();

function tagOf(client: Uint8Array): number {
  const tag = tagCache.get(client) ?? readUint32(hkdf(client, "tag"));
  tagCache.set(client, tag);
  return tag;
}
