/** The cluster's key, its file, and every key that is made of it (WIRE.md, "Keys"). */

import { isClusterName } from "../base/limits.ts";
import { printableJson } from "../base/text.ts";
import type { Entropy } from "../os/clock.ts";
import { numberIn } from "./bytes.ts";
import { derive, KEY_BYTES, type Pair, pairOf } from "./crypto.ts";

/** What a process knows of its cluster's secret. open: made of the name, it keeps damage out but
 *  not people. Every key has 32 bytes. */
export interface ClusterKey {
  readonly cluster: string;
  readonly auth: "open" | "key";
  /** Whoever has it may send and read. */
  readonly client: Uint8Array;
  /** The public half of the nodes' pair. */
  readonly nodes: Uint8Array;
  /** Whoever has it may be a node, stop nodes and change the members; null: a client's file. */
  readonly node: {
    readonly secret: Uint8Array;
    readonly key: Uint8Array;
    readonly pair: Pair;
  } | null;
  /** The one before it, understood as well while a running cluster changes its key. */
  readonly former: ClusterKey | null;
}

/** Says what is wrong with a cluster's name, or null. */
export function clusterNameProblem(cluster: string): string | null {
  const shown = printableJson(cluster.slice(0, 64));
  const rule = 'use 1 to 32 letters, digits, ".", "_" or "-", and start with a letter or digit';
  return isClusterName(cluster) ? null : `${shown} is not a valid cluster name; ${rule}`;
}

/** The key that anybody who knows the name can derive: it keeps damage and other clusters out, not
 *  people. */
export function openKey(cluster: string): ClusterKey {
  const name = new TextEncoder().encode(cluster);
  return keyOf(cluster, "open", derive(name, "open cluster"));
}

/** A fresh secret for `raft key new`. */
export function newKey(cluster: string, entropy: Entropy): ClusterKey {
  return keyOf(cluster, "key", entropy(KEY_BYTES));
}

/** The part of it with which one can send and read: its holder can be no node and stop none. */
export function clientKey(key: ClusterKey): ClusterKey {
  return { ...key, node: null, former: null };
}

/** A new key for a cluster that runs: whoever has this understands both. As long as the former one
 *  is that of an open cluster, the cluster is open. */
export function withFormer(key: ClusterKey, former: ClusterKey): ClusterKey {
  return { ...key, auth: former.auth, former };
}

/** All that is understood, the one that is tried first in front. */
export function keysOf(key: ClusterKey): readonly ClusterKey[] {
  return key.former === null ? [key] : [key, key.former];
}

export function keyOf(cluster: string, auth: ClusterKey["auth"], secret: Uint8Array): ClusterKey {
  const pair = pairOf(derive(secret, "nodes"));
  const node = { secret, key: derive(secret, "node"), pair };
  const client = derive(secret, "client");
  return { cluster, auth, client, nodes: pair.publicKey, node, former: null };
}

/** Four bytes: in beacons they tell "same name, other key" apart. While a key is changed it is that
 *  of the former one, which everybody has. */
export function keyTagOf(key: ClusterKey): number {
  return tagOf((key.former ?? key).client);
}

/** Whether a beacon's tag is that of a key that is understood here. */
export function hasKeyTag(key: ClusterKey, tag: number): boolean {
  return keysOf(key).some(({ client }) => tagOf(client) === tag);
}

/** Derived once: a node compares all beacons that it has heard with them at every check. */
const tags = new WeakMap<Uint8Array, number>();

function tagOf(client: Uint8Array): number {
  const tag = tags.get(client) ?? numberIn(derive(client, "tag"));
  tags.set(client, tag);
  return tag;
}
